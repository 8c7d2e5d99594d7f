-- VMware Tools are stopped at a VM's first boot. Only root can read the VM's UUID, so the service cannot identify it.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local json = require "core.json"
local kept = require "spec.integration.kept"
local private_network = require "spec.integration.private_network"
local vcsim = require "spec.integration.vcsim"
local world = require "spec.integration.world"

local AS_USER = "setpriv --reuid=4001 --regid=4001 --clear-groups"
local WITH_UUID = [[mount -t tmpfs firmware /sys/class; mkdir -p /sys/class/dmi/id
	(umask 277; echo "$0" >/sys/class/dmi/id/product_uuid); exec %s "$@"]]
local NAMES = { "a", "b" }

-- Starts a vCenter with the first `count` VMs. Tools run in all but the one named `stopped`.
local function start_vcenter(w, count, stopped)
	local machines = {}
	for i = 1, count do
		machines[i] = { name = NAMES[i], extra = { tags_role = "etcd" },
			addresses = { NAMES[i] ~= stopped and w:address(NAMES[i]) or nil } }
	end
	return vcsim.start { machines = machines, address = private_network.BRIDGE }
end

local function options(w, number, verb, user)
	return { verb = verb, wrap = { "unshare", "-m", "sh", "-ec", WITH_UUID:format(user or ""), vcsim.uuid(number) },
		policy = { keep = ("{ interval = 0.5, listen = %q }"):format(w:address(NAMES[number]) .. ":2382") } }
end

local function supervise(w, number)
	world.succeed("chown", "4001:4001", w:machine(NAMES[number]).dir)
	w:boot(NAMES[number], options(w, number, "supervise", AS_USER))
end

local function advice_of(w, number)
	local given = options(w, number)
	given[1] = "--json"
	local run = w:beside(NAMES[number], "diagnose", given)
	run:exit(30)
	return assert(json.decode(run:stdout())).advice
end

describe("diagnose on a VM whose VMware Tools are stopped", function()
	for count, action in ipairs { "bootstrap", "join" } do
		world.it(("names them before the service's reason not to %s"):format(action), function(w)
			if vcsim.missing() then return busted.pending(vcsim.missing()) end
			local _ <close> = private_network.attach(w)
			local name, vcenter = NAMES[count], nil
			local _ <close> = setmetatable({}, { __close = function() return vcenter and vcenter:stop() end })
			local function change_vcenter(...)
				if vcenter then vcenter:stop() end
				vcenter = nil
				vcenter = start_vcenter(w, ...)
			end
			local function discover(desired)
				return ("vsphere { server = '%s:8989', user = %q, password = %q, insecure = true, role = 'etcd', desired = %d }")
					:format(private_network.BRIDGE, vcsim.user, vcsim.password, desired)
			end
			world.succeed("sh", "-ec", 'chmod 755 "$0"; cp "$(command -v "$1")" "$0/etcd"', w.root, world.etcd)
			w.policy.exec, w.policy.discover = ("{ %q }"):format(w.root .. "/etcd"), discover(1)
			if action == "join" then
				change_vcenter(1)
				w:boot("a")
				w:converge "a"
			end
			w.policy.discover = discover(count)
			change_vcenter(count, name)
			supervise(w, count)
			local advice
			world.await_match("the supervisor reports another reason[^\n]*set the provider option `self`", function()
				advice = advice_of(w, count)
				return table.concat(advice, "\n")
			end)
			assert.matches(name .. " has no address yet from VMware Tools", advice[1])
			assert.not_matches("`self`", advice[1])
			assert.not_matches("etcd.address", advice[1])

			change_vcenter(count)
			w:converge(table.concat(NAMES, " ", 1, count))
			world.await_match("^nothing", function() return advice_of(w, count)[1] end)
			kept.stop_all(w, name)
		end)
	end
end)

-- vsphere_cluster_spec.lua - machines of a vCenter found a cluster, and others take the place of those that are deleted.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local vcsim = require "spec.integration.vcsim"
local world = require "spec.integration.world"

local MARKS = { tags_environment = "prod", tags_role = "etcd" }
local SPEC = '<spec><extraConfig xsi:type="OptionValue"><key>%s</key><value xsi:type="xsd:string">%s</value></extraConfig></spec>'

-- A vCenter with four machines of the world, the last of which has no marks yet.
local function vcenter(w)
	local machines = {}
	w:machine("etcd-4", { address = w:address "etcd-3" }) -- which it gets from the one that it replaces
	for i = 1, 4 do
		machines[i] = { name = "etcd-" .. i, addresses = { w:address("etcd-" .. i), w:address("storage-" .. i) },
			extra = i < 4 and MARKS or nil }
	end
	return vcsim.start { machines = machines }
end

busted.describe("in vSphere", function()
	local title, why = "sky-uk.lua founds a cluster, and a machine that was deleted is replaced", vcsim.missing()
	if why then return busted.pending(title .. ": " .. why) end
	world.it(title, function(w)
		local v <close> = vcenter(w)
		local host, port = v.server:match "(.*):(.*)"
		for i = 1, 3 do
			local name = "etcd-" .. i
			local m = w:machine(name)
			w:process(name, { "bash", "-c", '"$0" "$@" && set -a && . "$FILE" && exec "$PROGRAM" --logger=zap', world.binary, "run",
				world.here .. "/examples/sky-uk.lua", "--", "vmware", "--vsphere-host", host, "--vsphere-port", port, "--vsphere-username",
				vcsim.user, "--insecure-skip-verify", "--environment", "prod", "--role", "etcd", "--vm-name", name, "-o", m.output,
				env = { VSPHERE_PASSWORD = vcsim.password, ETCD_DATA_DIR = m.data, FILE = m.output, PROGRAM = world.etcd } })
		end
		w:converge "etcd-1 etcd-2 etcd-3"
		w:must_put("etcd-1", "k", "v")
		-- The last of them may find the cluster working already, and then says "existing".
		assert.matches("^ETCD_INITIAL_CLUSTER_STATE=%l+\nETCD_INITIAL_CLUSTER=etcd%-1=[^\n]+\nETCD_NAME=etcd%-3\n", w:output "etcd-3")

		w:kill "etcd-3"
		v:unregister(3)
		for key, value in pairs(MARKS) do v:act(4, "ReconfigVM_Task", SPEC:format(key, value)) end
		w:boot("etcd-4", { policy = { discover = ("vsphere { server = %q, user = %q, password = %q, insecure = true, desired = 3, "
			.. "environment = 'prod', role = 'etcd', self = 'etcd-4' }"):format(v.server, vcsim.user, vcsim.password) } })
		w:converge("etcd-1 etcd-2 etcd-4", 90)
		w:must_get("etcd-4", "k", "v")
		assert.equal("existing", w:env("etcd-4").ETCD_INITIAL_CLUSTER_STATE)

		local calls = v:calls()
		assert.equal(select(2, calls:gsub("Login", "")), select(2, calls:gsub("Logout", "")), "sessions were left open")
	end)
end)

-- clouds_spec.lua - a cluster is founded and a lost machine replaced by what a cloud's API says: the program as it is and
-- real etcd, before a scripted API.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local clouds = require "spec.providers.clouds"
local fake = require "spec.cloud.aws.fake"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local GOOGLE, KUBERNETES = clouds["gcp.mig"], clouds["kubernetes.endpoints"]
local QUICK <const> = "endpoint = %q, pause = 0.05, lag = 1"

-- From now on the API lists these machines of the world.
local function list(w, cloud, server, names)
	local machines = {}
	for name in names:gmatch "%S+" do
		machines[#machines + 1] = { id = name:match "%d+$", name = name, address = w:address(name) }
	end
	local rules = cloud.others(machines)
	rules[#rules + 1] = { path = cloud.list, answers = { { body = cloud.page(machines) } } }
	for _, one in ipairs(cloud == GOOGLE and machines or {}) do -- each has metadata of its own
		for _, rule in ipairs(GOOGLE.others { one }) do
			local body = json.decode(rule.answers[1].body)
			if body.instance then
				body.instance.id, body.instance.name = one.id, one.name
				rule.answers[1].body = json.encode(body)
			end
			if rule.path:find "^/computeMetadata" then
				rules[#rules + 1] = { path = "/" .. one.name .. rule.path, answers = rule.answers }
			end
		end
	end
	server:say(table.unpack(rules))
end

-- Machines of Google's, of which the last gets the address of the second, whose place it takes.
local function instance_group(w, server)
	w.policy.discover = ("gcp.mig { " .. QUICK .. " }"):format(server.url)
	for i, last in ipairs { 1, 2, 3, 2 } do
		local name = "etcd-a00" .. i
		w:machine(name, { address = w.net .. "." .. last, env = { GCE_METADATA_HOST = server.url:match "//(.*)" .. "/" .. name } })
	end
end

busted.describe("a cloud's API", function()
	world.it("keeps a stopped member that a Link header puts on page two, until it is deleted", function(w)
		local server <close> = fake.start(w.root)
		local function host(name, state) return { name = name, ip = w:address(name), state = state } end
		local function serve(second_page)
			server:say({ path = "/hosts?page=2", answers = { { body = json.encode(json.list(second_page)) } } },
				{ path = "/hosts", answers = { { body = json.encode { host("a", "live"), host("b", "live") },
					headers = { Link = '</hosts?page=2>; rel="next"' } } } })
		end
		w:founded "a b c"
		w:kill "c"
		w.policy.discover = ([[provider.json { path = "/hosts", gone = "dead", self = "a", desired = 3,
			machine = { id = "name", private_v4 = "ip", state = "state" }, ]] .. QUICK .. " }"):format(server.url)
		serve { host("c", "unknown") }
		assert.equal(0, w:beside("a", "evict"):exit())
		assert.equal(3, #w:members("a").all)
		local recorded = w:beside("a", "status", { "--record", w.root .. "/recording" })
		local status = recorded:exit()

		serve {}
		local replayed = assert(proc.run { world.binary, "status", "--replay", w.root .. "/recording", timeout = 60 })
		assert.same({ status, recorded:stdout() }, { replayed.status, replayed.stdout })
		assert.equal(0, w:beside("a", "evict"):exit())
		w:converge "a b"
	end)

	world.it("founds and replaces through gcp.mig", function(w)
		local server <close> = fake.start(w.root)
		instance_group(w, server)
		list(w, GOOGLE, server, "etcd-a001 etcd-a002 etcd-a003")
		w:boot_all "etcd-a001 etcd-a002 etcd-a003"
		w:converge "etcd-a001 etcd-a002 etcd-a003"
		w:must_put("etcd-a001", "k", "v")
		w:kill "etcd-a002"
		list(w, GOOGLE, server, "etcd-a001 etcd-a003 etcd-a004")
		w:boot "etcd-a004"
		w:converge "etcd-a001 etcd-a003 etcd-a004"
		w:must_get("etcd-a004", "k", "v")
	end)

	world.it("founds without a machine that was deleted before, once a person has removed the claims that count on it", function(w)
		local server <close> = fake.start(w.root)
		instance_group(w, server)
		list(w, GOOGLE, server, "etcd-a001 etcd-a002 etcd-a003")
		w:boot_all("etcd-a001 etcd-a002 etcd-a003", { policy = { decide = [[function(facts)
			local plan = steady.decide(facts)
			return plan.action == "new" and { action = "wait", reason = "held back" } or plan
		end]] } })
		local names = { "etcd-a001", "etcd-a002", "etcd-a003" }
		world.wait(function()
			return w:claimed(names[1]) and w:claimed(names[2]) and w:claimed(names[3])
		end, 30, "all have claimed their places")
		for _, name in ipairs(names) do w:kill(name) end
		list(w, GOOGLE, server, "etcd-a001 etcd-a003 etcd-a004")
		w:boot_all "etcd-a001 etcd-a003 etcd-a004"
		for _, name in ipairs { "etcd-a001", "etcd-a003" } do
			w.machines[name].run:says "If etcd-a002 will never run again, remove claim.json"
			assert(os.remove(w.machines[name].data .. "/member/wal/claim.json"))
		end
		w:converge "etcd-a001 etcd-a003 etcd-a004"
	end)

	world.it("founds and replaces through kubernetes.endpoints", function(w)
		local server <close> = fake.start(w.root)
		local token = w.root .. "/token"
		world.write(token, "t")
		w.policy.discover = ("kubernetes.endpoints { service = \"etcd\", namespace = \"db\", token_file = %q, self = args.me, "
			.. QUICK .. " }"):format(token, server.url)
		local function boot(name) w:boot(name, { "--set", "me=" .. name }) end
		list(w, KUBERNETES, server, "etcd-0 etcd-1 etcd-2")
		for name in ("etcd-0 etcd-1 etcd-2"):gmatch "%S+" do boot(name) end
		w:converge "etcd-0 etcd-1 etcd-2"
		w:must_put("etcd-0", "k", "v")
		local before = w:members "etcd-0".by["etcd-2"].id
		w:kill "etcd-2"
		w:wipe "etcd-2" -- the next pod has the name, another address and an empty volume
		w.machines["etcd-2"].address = w.net .. ".99"
		list(w, KUBERNETES, server, "etcd-0 etcd-1 etcd-2")
		boot "etcd-2"
		w:converge "etcd-0 etcd-1 etcd-2"
		w:must_get("etcd-2", "k", "v")
		assert.not_equal(before, w:members "etcd-0".by["etcd-2"].id)
	end)
end)

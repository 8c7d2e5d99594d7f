-- clouds_spec.lua - a cluster is founded and a lost machine replaced by what a cloud's API says: the program as it is and
-- real etcd, before a scripted API.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local clouds = require "spec.providers.clouds"
local fake = require "spec.cloud.aws.fake"
local fs = require "core.fs"
local json = require "core.json"
local policies = require "config.load"
local proc = require "core.proc"
local task = require "core.task"
local tasks = require "util.task"
local world = require "spec.integration.world"

local GOOGLE, KUBERNETES = clouds["gcp.mig"], clouds["kubernetes.endpoints"]
-- The Python that moto brings has a parser of YAML.
local PYTHON <const> = (os.getenv "ETCD_BOOTSTRAP_CACHE" or (os.getenv "HOME" or "") .. "/.cache/etcd-bootstrap") .. "/moto/bin/python3"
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

-- The objects of a file for kubectl, by kind.
local function objects(path)
	local script = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))"
	local read = proc.run { PYTHON, "-c", script, path, timeout = 30 }
	if not read or read.status ~= 0 then busted.pending "no parser of YAML here (tools/python/install moto)" end
	local by = {}
	for _, one in ipairs(json.decode(read.stdout)) do by[one.kind] = one end
	return by
end

-- The volumes of a pod are directories of its machine, by the names at which they are mounted.
local function below(dir, text)
	return (text:gsub("%f[%w/]/(%l+)/", function(volume) return fs.stat(dir .. "/" .. volume) and ("%s/%s/"):format(dir, volume) end))
end

-- A policy as a pod has it, for a machine that shares its network with the others, and an API without a login.
local function on_machine(w, server, name, policy)
	return (below(w:machine(name).dir, policy):gsub('listen = "any"', ("listen = %q"):format(w:address(name)))
		:gsub("0%.0%.0%.0", w:address(name)):gsub('service = "etcd"', ("%%0, namespace = \"db\", self = %q, " .. QUICK):format(name, server.url)))
end

-- A container of a pod, as a process that knows the other pods by their names.
local function contain(w, pods, name, program, words)
	local lines = {}
	for i, pod in ipairs(pods) do lines[i] = ("%s %s.etcd.db.svc.cluster.local"):format(w:address(pod), pod) end
	local argv = w:hosts(name, lines) or busted.pending "no rights to name the pods"
	argv[#argv + 1] = program
	for _, word in ipairs(words) do argv[#argv + 1] = below(w:machine(name).dir, word) end
	return w:process(name, argv)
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
	for _, example in ipairs { "examples/kubernetes.yaml", "examples/kubernetes-init.yaml" } do
		busted.it("is content with " .. example, function()
			local by = objects(example)
			local set, account = by.StatefulSet, by.StatefulSet.spec.template.spec
			assert.same(by.Service.spec.selector, set.spec.template.metadata.labels)
			assert.equal(by.ServiceAccount.metadata.name, account.serviceAccountName)
			local root = world.succeed("mktemp", "-d", "-t", "etcd-bootstrap-world.XXXXXX"):gsub("%s+$", "")
			world.write(root .. "/policy.lua", by.ConfigMap.data["policy.lua"])
			assert.equal("/data/etcd", assert(policies.load(root .. "/policy.lua")).etcd.data_dir)
			local server <close> = fake.start(root)
			local machines = {}
			for i = 1, set.spec.replicas do machines[i] = { name = set.metadata.name .. "-" .. i - 1, address = "10.99.0." .. i } end
			local rules = KUBERNETES.others(machines)
			rules[1].answers[1].body = json.encode(by.Service)
			rules[2].answers[1].body = json.encode { items = { set } }
			rules[3] = { path = KUBERNETES.list, answers = { { body = KUBERNETES.page(machines) } } }
			server:say(table.unpack(rules))
			world.write(root .. "/token", "t")
			local found = assert(KUBERNETES.make { endpoint = server.url, self = "etcd-0", token_file = root .. "/token" } {
				deadline = task.now() + 10 })
			assert.same({ true, 3 }, { found.complete, found.desired }, found.why)
			world.succeed("rm", "-rf", root)
		end)
	end

	for example, kind in pairs { ["examples/kubernetes.yaml"] = "containers", ["examples/kubernetes-init.yaml"] = "initContainers" } do
		world.it("has a cluster founded by the containers of " .. example, function(w)
			local server <close> = fake.start(w.root)
			local by, pods = objects(example), { "etcd-0", "etcd-1", "etcd-2" }
			local spec, names = by.StatefulSet.spec.template.spec, table.concat(pods, " ")
			list(w, KUBERNETES, server, names)
			for _, name in ipairs(pods) do
				for _, mount in ipairs(spec[kind][1].volumeMounts) do
					assert.equal("/" .. mount.name, mount.mountPath)
					assert(fs.mkdir(w:machine(name).dir .. mount.mountPath))
				end
				world.write(w.machines[name].dir .. "/policy/policy.lua", on_machine(w, server, name, by.ConfigMap.data["policy.lua"]))
				contain(w, pods, name, world.binary, spec[kind][1].args)
			end
			assert(kind == "containers" or tasks.map(pods, function(name) -- as each is done: the others wait to hear of its etcd
				assert.equal(0, w.machines[name].run:exit(60))
				return contain(w, pods, name, world.etcd, { table.unpack(spec.containers[1].command, 2) })
			end))
			w:converge(names)
			for _, name in ipairs(pods) do w:stop(name) end
		end)
	end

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

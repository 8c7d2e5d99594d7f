-- Which cluster a node without data may change, on real etcd. The machine "a2" is the second address of instance a.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local world = require "spec.integration.world"

local AMBIGUOUS, COPIED = "the policy key `etcd.address`", "and the state directory"

local function each(names) return names:gmatch "%S+" end

local function token(text) return { token = text and ("%q"):format(text) } end

-- The second addresses are in another /24, or they would not count as another network.
local function it(description, body)
	world.it(description, function(w)
		local network = w.net:gsub("^127%.(%d+)", function(byte) return "127." .. 224 + byte % 31 end)
		for i, name in ipairs { "a2", "b2", "c2", "d2" } do w:machine(name, { address = network .. "." .. i }) end
		body(w)
	end)
end

-- Lists the instances with both addresses.
local function list_both(w, names, states)
	local entries = { desired = 3 }
	for name in each(names) do
		table.insert(entries, { name, others = { w:address(name .. "2") }, state = (states or {})[name] })
	end
	w:list(entries)
end

-- Runs a command on the machine NAME2 as the instance NAME, with a list of the second addresses alone.
local function boot_second(w, name, names, options)
	local entries = { desired = 3 }
	for listed in each(names) do table.insert(entries, { listed, address = w:address(listed .. "2") }) end
	w:list(entries, name .. "2")
	options.policy = options.policy or {}
	options.policy.discover = ("static { file = %q, self = %q }"):format(w:machine(name .. "2").list, name)
	return w:boot(name .. "2", options)
end

local function etcdctl(w, via, ...)
	return world.succeed("etcdctl", "--endpoints", w:client(via), ...)
end

local function member_ids(w, via)
	return (etcdctl(w, via, "member", "list"):gsub(",[^\n]*", ""))
end

-- Bootstraps a cluster of a, b and c on the second addresses, and returns its member IDs.
local function second_cluster(w, options)
	for name in each "a b c" do boot_second(w, name, "a b c", options) end
	for name in each "a2 b2 c2" do w:must_put(name, "network", "second") end
	list_both(w, "a b c")
	return member_ids(w, "a2")
end

local function await_record(w)
	world.await_match("/token", function() return etcdctl(w, "a2", "get", "", "--prefix", "--keys-only") end)
end

local function output(w, name, command, options)
	local run = w:beside(name, command, options)
	run:exit()
	return run:stdout() .. run:log()
end

-- Returns the problems of the running member a, whose provider now prefers the first address.
local function status_of_second(w, etcd)
	return output(w, "a2", "status", { "--json", etcd = etcd,
		policy = { discover = ("static { file = %q, self = 'a' }"):format(w:machine("a").list) } })
end

local function assert_waits(w, name, text, options)
	assert.matches("^wait", output(w, name, "plan", options))
	w:boot(name, options):says(text, 5)
end

local function lose_data(w, name)
	w:kill(name)
	world.succeed("rm", "-r", w:machine(name).data .. "/member")
end

busted.describe("beside a neighbour on the second addresses", function()
	for _, verb in ipairs { "run", "supervise" } do
		it(("a cluster bootstraps, restarts and replaces a disk, if the neighbour uses `%s`"):format(verb), function(w)
			local before = second_cluster(w, { verb = verb, etcd = token "neighbour" })
			if verb == "supervise" then await_record(w) end
			w:kill "c2"
			w:must_put("a2", "key", "value")
			assert_waits(w, "c", "`etcd.address`")
			boot_second(w, "c", "a b c", { verb = verb, etcd = token "neighbour" })
			w:must_work "c2"
			w:boot_all "a b"
			local id = w:converge("a b c", 15)

			for name in each "a b c2" do w:kill(name) end
			lose_data(w, "c")
			assert_waits(w, "c", "ignoring cluster")
			world.succeed("rm", "-r", w:machine("a").data .. ".state")
			w:boot_all "a b"
			assert.equal(id, w:converge "a b c")
			world.invariant(assert.equal, before, member_ids(w, "a2"))
		end)
	end

	it("a node with a wrong etcd.data_dir names its data, and leaves the neighbour alone", function(w)
		w.etcd.token = false
		w:founded "a b c"
		for name in each "a b c" do w:kill(name) end
		local before = second_cluster(w, {})
		w:kill "c2"
		w:must_put("a2", "key", "value")
		local options = { etcd = { data_dir = ("%q"):format(w.root .. "/typo") } }
		assert.matches("where its data is intact", output(w, "c", "plan", options))
		w:boot("c", options):says("where its data is intact", 10)
		world.invariant(assert.equal, before, member_ids(w, "a2"))
	end)

	it("a start that hidden data has tried there is no evidence, and etcd.address ends it", function(w)
		w.etcd.token = false
		local before = second_cluster(w, {})
		w:kill "c2"
		w:must_put("a2", "key", "value")
		local options = { etcd = { data_dir = "false" }, policy = { state_dir = ("%q"):format(w.root .. "/state"),
			exec = ("{ %q, '--data-dir=%s/empty' }"):format(world.etcd, w.root) } }
		assert.not_equal(0, w:boot("c", options):exit())
		for name in each "a2 b2" do w:pause(name) end
		local run = w:boot("c", options)
		run:says("using the address", 30) -- the neighbour responds again between two rounds of probes
		for name in each "a2 b2" do w:resume(name) end
		assert.not_equal(0, run:exit())
		assert.equal("c=" .. w:peer "c2", w:env "c".ETCD_INITIAL_CLUSTER)
		assert_waits(w, "c", AMBIGUOUS, { policy = { state_dir = options.policy.state_dir } })
		world.invariant(assert.equal, before, member_ids(w, "a2"))
		for name in each "c a2 b2" do w:kill(name) end
		options.policy.found, options.policy.marker = '"refused"', ("file { path = %q }"):format(w.root .. "/marker.json")
		assert.not_equal(0, w:boot("c", options):exit())
		assert.equal("c=" .. w:peer "c2", w:env "c".ETCD_INITIAL_CLUSTER)
		options.etcd.address = ('"%s.0/24"'):format(w.net)
		w:list({ { "c", others = { w:address "c2" } } }, "c")
		w:boot("c", options)
		w:must_work "c"
	end)

	it("nodes without evidence neither join nor bootstrap, until etcd.address is set", function(w)
		w.etcd.token = false
		local before = second_cluster(w, {})
		assert.matches("address-ambiguous", status_of_second(w), 1, true)
		assert.not_matches("address-ambiguous", output(w, "a2", "status", { "--json" }), 1, true)
		w:kill "c2"
		w:must_put("a2", "key", "value")
		etcdctl(w, "a2", "snapshot", "save", w.root .. "/snapshot.db")
		assert.matches(AMBIGUOUS, output(w, "c", "restore", { w.root .. "/snapshot.db" }), 1, true)
		for name in each "c b a" do assert_waits(w, name, AMBIGUOUS) end
		assert.matches(AMBIGUOUS, output(w, "a", "diagnose"), 1, true)
		for name in each "a b c" do
			w:kill(name)
			assert.is_false(w:has_log(name))
		end
		w:boot_all("a b c", { etcd = { address = ('"%s.0/24"'):format(w.net) } })
		w:converge "a b c"
		world.invariant(assert.equal, before, member_ids(w, "a2"))
	end)
end)

busted.describe("a cluster on the second addresses", function()
	local function replace_c(w, options)
		w:kill "c2"
		list_both(w, "a b c d", { c = "dead" })
		w:boot("d", options)
		w:must_work "d2"
	end

	it("takes a replacement whose token gives an initial member's ID", function(w)
		second_cluster(w, {})
		assert.not_matches("address-ambiguous", status_of_second(w), 1, true)
		replace_c(w)
	end)

	it("takes a replacement whose marker names it", function(w)
		w.etcd.token, w.policy.marker = false, ("file { path = %q }"):format(w.root .. "/marker.json")
		second_cluster(w, {})
		assert.not_matches("address-ambiguous", status_of_second(w), 1, true)
		replace_c(w)
	end)

	it("is backed up without the data directory, once the store has a backup of it", function(w)
		w.etcd.token = false
		second_cluster(w, {})
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/unwritten.json")
		assert.matches("address-ambiguous", status_of_second(w), 1, true)
		assert.matches(AMBIGUOUS, output(w, "a", "backup"), 1, true)
		assert.equal(0, w:beside("a", "backup", { etcd = { address = ('"%s/24"'):format(w:address "a2":gsub("%d+$", "0")) } }):exit())
		w:must_put("a2", "key", "value")
		assert.equal(0, w:beside("b", "backup"):exit())
		assert_waits(w, "c", AMBIGUOUS)
	end)

	it("restarts hidden data without evidence, but never gives an empty disk its peers", function(w)
		w.etcd.token = false
		local before = second_cluster(w, {})
		w:kill "c2"
		local function boot(dir)
			return w:boot("c", { etcd = { data_dir = "false" }, policy = { state_dir = ("%q"):format(w.root .. "/state"),
				exec = ("{ %q, '--data-dir=%s' }"):format(world.etcd, dir) } })
		end
		w:must_put("a2", "key", "value")
		for _ = 1, 2 do
			assert.not_equal(0, boot(w.root .. "/empty"):exit())
			assert.equal("c=" .. w:peer "c2", w:env "c".ETCD_INITIAL_CLUSTER)
		end
		assert.not_matches('"seen"', world.read(w.root .. "/state/journal.json") or "")
		boot(w:machine "c2".data)
		w:must_get("c2", "key", "value")
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		world.write(w.root .. "/hosts", "")
		assert.matches(AMBIGUOUS, output(w, "c", "finish", { "--gate", "--timeout=3", etcd = { data_dir = "false" },
			policy = { register = ("{ hosts { path = %q, name = 'etcd' } }"):format(w.root .. "/hosts"), state_dir = ("%q"):format(w.root .. "/state") } }), 1, true)
		assert.same({ "" }, { world.read(w.root .. "/hosts"), (world.read(w.root .. "/marker.json")) })
		world.invariant(assert.equal, before, member_ids(w, "a2"))
	end)

	it("restarts hidden data without evidence after all nodes have stopped, also without the provider", function(w)
		w.etcd.token = false
		local before = second_cluster(w, {})
		local function boot(name, options)
			return w:boot(name, { etcd = { data_dir = "false", address = options.address }, policy = {
				state_dir = ("%q"):format(w.root .. "/state-" .. name), discover = options.discover,
				exec = ("{ %q, '--data-dir=%s' }"):format(world.etcd, w:machine(name .. "2").data) }, options.flag })
		end
		for name in each "a b c" do
			w:kill(name .. "2")
			boot(name, {})
			w:must_get(name .. "2", "network", "second")
		end
		local chosen = { address = ('"%s/24"'):format(w:address "a2":gsub("%d+$", "0")) }
		for _, options in ipairs { {}, { discover = "function() return nil, 'down' end" },
			{ flag = "--override=foreign-cluster" }, chosen, chosen } do
			for name in each "a b c" do w:kill(name) end
			for name in each "a b c" do boot(name, options) end
			for name in each "a2 b2 c2" do w:must_get(name, "network", "second") end
		end
		world.invariant(assert.equal, before, member_ids(w, "a2"))
	end)

	it("takes a replacement with the recorded token, which needs a login", function(w)
		second_cluster(w, { etcd = token "before-adoption" })
		assert.matches("address-ambiguous", status_of_second(w), 1, true)
		w:stop "c2"
		boot_second(w, "c", "a b c", { verb = "supervise" })
		await_record(w)
		etcdctl(w, "a2", "user", "add", "root:secret")
		etcdctl(w, "a2", "auth", "enable")
		world.write(w.root .. "/password", "secret")
		w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(w.root .. "/password")
		assert.not_matches("address-ambiguous", status_of_second(w), 1, true)
		replace_c(w)
	end)

	it("takes back an emptied node that remembers it, whose supervisor then warns", function(w)
		w.etcd.token = false
		second_cluster(w, {})
		lose_data(w, "c2")
		local run = w:boot("c2", { verb = "supervise",
			policy = { discover = ("static { file = %q, self = 'c' }"):format(w:machine("c").list) } })
		w:must_get("c2", "network", "second")
		run:says "`etcd.address`"
	end)

	-- Like 0.6.0, node a knows only the addresses that the cloud lists first.
	it("is bootstrapped together with a node whose roll call is there", function(w)
		w.etcd.token = false
		list_both(w, "a b c")
		w:boot_all "b c"
		local current = world.binary
		world.binary = os.getenv "OLD_BINARY" or current
		boot_second(w, "a", "a b c", {})
		world.binary = current
		for name in each "a2 b2 c2" do w:must_work(name) end
	end)

	it("is not bootstrapped together with a node that has another token", function(w)
		boot_second(w, "a", "a b c", { etcd = token "neighbour" }):says "wait"
		list_both(w, "a b c")
		w:boot_all "a b c"
		w:converge "a b c"
	end)
end)

busted.describe("a node whose state directory remembers a cluster", function()
	local function copy(w, name)
		world.succeed("cp", "-a", w:machine(name).data, w:machine(name).data .. ".state", w:machine(name .. "2").dir)
	end

	it("does not replace the original of which it is a copy", function(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		w:founded "a b c"
		local before = member_ids(w, "a")
		copy(w, "c")
		boot_second(w, "c", "a b c", {}):says("state directory", 5)
		lose_data(w, "c2")
		w:kill "c"
		for _, listed in ipairs { "a b c", "c" } do
			boot_second(w, "c", listed, {}):says(COPIED, 5)
			w:kill "c2"
		end
		world.invariant(assert.equal, before, member_ids(w, "a"))
		world.succeed("rm", "-r", w:machine("c2").data .. ".state")
		w.policy.marker = nil
		assert.not_equal(before, second_cluster(w, {}))
	end)

	it("rejoins it if it lists only itself, and at a new address", function(w)
		w:founded "a b c"
		lose_data(w, "c")
		w:list({ "c", desired = 3 }, "c")
		w:boot "c"
		w:converge "a b c"
		lose_data(w, "c")
		w:list({ "a", "b", { "c", address = w:address "c2" } }, "c")
		w:boot "c"
		w:must_work "c2"
	end)
end)

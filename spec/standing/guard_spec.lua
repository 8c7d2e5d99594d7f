-- The standing, the copy check and the guard together, on a real state directory, a store in memory and a fake clock.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local etcd = require "core.etcd"
local fork_state = require "standing.fork_state"
local fresh = require "spec.support.fresh"
local launches = require "launch.launches"
local metadata = require "history.metadata"
local origin = require "standing.origin"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local stream = require "util.stream"
local tables = require "util.tables"
local tasks = require "util.task"

local ORIGINAL = { me = { running = { cluster_id = build.CLUSTER, member_id = build.id "a" }, peer_urls = { build.url "a" } } }
local EVERYTHING = { put = true, remove = true, marker = true, registrar = true }

local function new_store()
	local store = { what = "the store", files = {} }
	function store.list()
		if store.fault == "down" then return nil, "connection refused", "refused" end
		return tables.sorted(store.files)
	end
	function store.get(name)
		if store.fault == "unreadable" then return function() return nil, "I/O error", "io" end end
		return stream.of(store.files[name])
	end
	function store.put(name, read)
		if store.fault == "down" or store.fault == "full" then return nil, "No space left on device", "io" end
		store.files[name] = read()
		return true
	end
	function store.remove(name)
		store.files[name] = nil
		return true
	end
	return store
end

-- Starts a process on the disk of member a, at the address of node `options.at`.
local function new_node(dir, options)
	local node, modules, clock, written = { store = new_store() }, {}, 0, nil
	modules["util.task"] = setmetatable({ now = function() return clock end, sleep = function(seconds)
		clock = clock + seconds
		if not options.original then return end
		modules["standing.store_query"].answer(node.store, node.store.list(), ORIGINAL, {}, function() return true end)
	end }, { __index = tasks })
	modules["util.cleanup"] = { task = function(f) f() end }
	for _, name in ipairs { "standing", "guard", "store_query", "copy_check", "marker" } do
		node[name] = fresh("standing." .. name, modules)
		modules["standing." .. name] = node[name]
	end
	local registration = fresh("reconcile.registration", modules)
	local function recorder(name)
		return function() written[name] = true end
	end
	local policy = { backup = { to = node.store }, marker = { write = recorder "marker" }, register = { recorder "registrar" }, etcd = {} }
	node.guard.protect(policy.backup)
	node.run = { policy = policy, state = { dir = dir.dir, recall = function() end }, once = function() end }

	function node.facts(probes)
		local f = build.seen(probes or build.voters "abc")
		f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a" }
		f.me = { peer_urls = { build.url(options.at) }, address = build.url(options.at):match "//(.*):", addresses = {},
			running = not probes and ORIGINAL.me.running or nil }
		return f
	end
	function node.pass(probes) return node.standing.update(node.run, node.facts(probes)) end
	function node.ask() return node.copy_check.settle(node.run, node.facts()) end

	-- Tries every kind of write, and returns those that had an effect.
	function node.writes()
		node.store.files.old, node.store.files.new, written = "", nil, {}
		metadata.put(policy.backup.to, "new", {})
		policy.backup.to.remove "old"
		node.marker.write(policy.marker, {})
		registration.all(policy, node.facts(), { deadline = tasks.now() + 60 })
		written.put, written.remove = node.store.files.new and true, not node.store.files.old or nil
		return written
	end
	return node
end

describe("the guard", function()
	local dir
	before_each(function() dir = scratch.new { in_memory = true } end)
	after_each(function() dir:remove() end)

	it("never lets a copy write, and lets a moved member write once the store works, after any sequence of faults", function()
		for seed = 1, 60 do
			math.randomseed(seed)
			local is_copy = seed % 2 == 0
			local node = new_node(dir, { at = "d", original = is_copy })
			fork_state.forget(node.run.state)
			if math.random(2) == 1 then fork_state.add(node.run, build.CLUSTER, { peer_url = build.url "a" }) end
			node.run.state.readonly = math.random(3) == 1
			node.pass()
			local events = { node.pass, node.ask, function() node.pass {} end,
				function() node.store.fault = ({ "down", "full", "unreadable" })[math.random(4)] end }
			for _ = 1, 12 do
				events[math.random(#events)]()
				if is_copy then assert.same({}, node.writes(), "seed " .. seed) end
			end
			node.store.fault = nil
			node.ask()
			node.pass()
			assert.same(is_copy and {} or EVERYTHING, node.writes(), "seed " .. seed)
		end
	end)

	it("lets a member at its usual address write without a query, even if its cluster has forked or was replaced", function()
		local node = new_node(dir, { at = "a" })
		for kind, facts in pairs { own = {}, forked = { fork = {} }, superseded = { successor = {} } } do
			assert.equal(kind, node.standing.update(node.run, build.with(node.facts(), facts)).kind)
			assert.same(EVERYTHING, node.writes())
		end
	end)

	it("reports why a possible copy cannot ask, and lets it coordinate its own cluster meanwhile", function()
		local node = new_node(dir, { at = "d" })
		assert.same({ true }, { node.pass().withheld, node.pass().advice })
		node.store.fault = "full"
		node.ask()
		assert.is_false(node.pass().withheld)
		assert.matches("address has changed.*No space left", node.pass().problem)
	end)

	it("lets a copy write again once the original is gone and an operator has deleted forks.json", function()
		local options = { at = "d", original = true }
		local node = new_node(dir, options)
		node.pass()
		assert.equal("copy", node.ask().kind)
		options.original = false
		assert.equal("copy", node.ask().kind)
		fork_state.forget(node.run.state)
		assert.equal("possible copy", node.pass().kind)
		node.ask()
		assert.same(EVERYTHING, node.writes())
	end)

	it("keeps refusing a copy whose original has stopped, even if the state directory could not record the answer", function()
		local options = { at = "d", original = true }
		local node = new_node(dir, options)
		node.run.state.readonly = true
		node.pass()
		node.ask()
		options.original = false
		assert.same({ "copy", "copy" }, { node.pass().kind, node.ask().kind })
	end)

	it("takes a peer port that the running etcd does not use yet for no move, unless the launch was on another host", function()
		local state <close> = assert(states.open(dir.dir))
		launches.update(state, { running = { argv = { "etcd" }, programs = {}, ca = {},
			env = { ETCD_INITIAL_ADVERTISE_PEER_URLS = build.url "a", ETCD_ADVERTISE_CLIENT_URLS = build.url "a" } } })
		assert(state:save())
		for at, kind in pairs { a = "own", d = "possible copy" } do
			local node = new_node(dir, { at = at })
			local f = node.facts()
			f.me.peer_urls = { (build.url(at):gsub("%d+$", "9999")) }
			assert.equal(kind, node.standing.update(node.run, f).kind)
		end
	end)

	it("lets a recovery on a copy write its records", function()
		local node = new_node(dir, { at = "d" })
		fork_state.add(node.run, build.CLUSTER, { original = build.url "a" })
		node.standing.for_new_cluster {}
		node.pass()
		assert.same(EVERYTHING, node.writes())
	end)

	it("refuses the writes of a drill and of its recovery, but not those of a real restore on its disk", function()
		local node = new_node(dir, { at = "a" })
		assert(origin.save(node.run.state, { cluster_id = etcd.hex(build.CLUSTER), kind = "restore", first_revision = 0, drill = true }))
		assert.same({ "drill", {} }, { node.pass().kind, node.writes() })
		node.standing.for_new_cluster {}
		assert.same({ "drill", {} }, { node.pass().kind, node.writes() })
		node.standing.for_new_cluster { drill = false }
		assert.same({ "own", EVERYTHING }, { node.pass().kind, node.writes() })
	end)

	it("lets a possible copy whose etcd is stopped back up the running cluster", function()
		local node = new_node(dir, { at = "d" })
		node.standing.for_backup(node.run, node.facts(build.voters "abc"))
		assert.is_true(node.writes().put)
		node.standing.for_backup(node.run, node.facts())
		assert.same({}, node.writes())
	end)
end)

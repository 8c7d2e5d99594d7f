-- The two signs that a stopped node's disk is a copy, on a store in memory and a fake clock.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local build = require "spec.support.build"
local data = require "policies.rules.data"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local tasks = require "util.task"

describe("a member's disk at a new address", function()
	local run, f, store, clock, serving, drill, store_query, resolved, probing
	local time = setmetatable({ now = function() return clock end, sleep = function(seconds)
		clock = clock + seconds
		local coordinator = { me = { running = { cluster_id = serving, member_id = "1" }, peer_urls = { build.url "a" } } }
		if serving then assert(store_query.answer(store, store.list(), coordinator, {}, function() return true end)) end
	end }, { __index = tasks })
	store_query = fresh("standing.store_query", { ["util.task"] = time })
	local twin = fresh("standing.twin", { ["standing.store_query"] = store_query,
		["standing.origin"] = { is_drill = function() return drill end } })

	local function remember(name, members, cluster_id)
		local addresses = {}
		for member in members:gmatch "%l" do table.insert(addresses, { name = member, peer_url = build.url(member) }) end
		run.state:remember("members", { cluster_id = cluster_id or build.CLUSTER, addresses = addresses })
		run.state:remember("me",
			{ name = name, address = build.address(name), peer_urls = { build.url(name) }, client_urls = {} })
	end

	local function use_host_name(address)
		local members = run.state:recall "members"
		members.addresses[3].peer_url, resolved = "http://c.test:2380", { ["c.test"] = { address } }
		run.state:remember("members", members)
	end

	-- Node d has the disk of member c.
	before_each(function()
		store, clock, serving, drill = archive_store.new(), 0, build.CLUSTER, false
		resolved, probing = nil, nil
		run = { acts = true, state = states.open("/nonexistent", { readonly = true }), policy = {
			backup = { to = store }, interval = 0.001 } }
		remember("c", "abc")
		f = build.facts("d", "d")
		f.me.address, f.probes.a = build.address "d", build.probe("a", "unknown", { code = "timeout" })
		f.me.addresses = { f.me.address }
		f.data_dir = { state = "member", path = "/d", cluster_id = build.CLUSTER, member_id = build.id "c" }
	end)

	-- Returns the action for intact data, and whether the store was asked.
	local function pass(timeout)
		f.twin = nil
		local asked = false
		local function observe()
			asked = true
			if probing then probing() end
			return f
		end
		scratch.logged(twin.check_moved_disk, run, f,
			{ timeout = timeout or 100, observe = observe, resolve = function() return resolved end })
		require "util.cleanup".wait()
		return { data.intact(f).action, asked }
	end

	it("waits while it cannot reach a cluster that has answered through the store, also once that is silent", function()
		assert.same({ "wait", true }, pass())
		assert.same({ build.url "c", {} }, { f.twin, store.files })
		serving, run = nil, tables.copy(run)
		assert.same({ "wait", false }, pass())
		run.policy.backup = nil
		assert.same({ "wait", false }, pass())
	end)

	it("waits also if the member's host name resolves to another node", function()
		use_host_name(build.address "c")
		assert.same({ "wait", true }, pass())
	end)

	it("starts as soon as a member responds, without waiting for the store", function()
		local hangs = false
		function store.list()
			hangs = true
			local _ <close> = setmetatable({}, { __close = function() hangs = false end })
			tasks.event():wait()
		end
		function probing()
			if hangs then f.probes.a = build.etcd("a", "no-quorum", build.members "abc") end
		end
		assert.same({ { "start", true }, false }, { pass(), hangs })
	end)

	for what, cluster in pairs { ["was held back"] = build.CLUSTER, ["has asked in vain"] = false } do
		it("does not wait for an election once it " .. what, function()
			serving = cluster
			pass()
			f.probes.a, f.electing = build.etcd("a", "no-quorum", build.members "abc"), true
			f.clusters = { { id = build.CLUSTER, members = build.members "abc" } }
			assert.same({ "start", false }, pass())
		end)
	end

	for what, change in pairs {
		["no cluster has quorum, as when all addresses have changed"] = function() serving = nil end,
		["only another cluster answers"] = function() serving = "5" end,
		["the store fails"] = function() store.list = function() return nil, "connection refused", "refused" end end,
		["the store raises an error"] = function() store.list = function() error "a bug" end end,
	} do
		it("starts after one query if " .. what, function()
			change()
			assert.same({ { "start", true }, { "start", false }, {} }, { pass(), pass(), store.files })
			assert.is_true(clock <= store_query.TIMEOUT)
		end)
	end

	it("starts if the store hangs", function()
		store.list = function() tasks.sleep(3600) end
		assert.same({ "start", true }, pass(0.01))
	end)

	for what, change in pairs {
		["a member responds"] = function() f.probes.a = build.etcd("a", "no-quorum", build.members "abc") end,
		["a member rejects the probe"] = function() f.probes.a.code = "tls" end,
		["discovery fails, so that not all members may be known"] = function() f.inventory = nil end,
		["it is back at its old address"] = function() f.me.address = build.address "c" end,
	} do
		it("starts if " .. what .. ", even after an answer", function()
			assert.same({ "wait", true }, pass())
			change()
			assert.same({ "start", false }, pass())
		end)
	end

	for what, change in pairs {
		["its address is the same"] = function() remember("d", "abd") end,
		["the member's host name resolves to it"] = function() use_host_name(f.me.address) end,
		["discovery fails"] = function() f.inventory = nil end,
		["it is the only member"] = function() remember("c", "c") end,
		["it was restored since its last start"] = function() remember("c", "abc", "5") end,
		["it is a drill"] = function() drill = true end,
		["there is no backup store"] = function() run.policy.backup = nil end,
		["the command only reads"] = function() run.acts = nil end,
	} do
		it("is not asked about if " .. what, function()
			change()
			assert.same({ "start", false }, pass())
		end)
	end
end)

describe("a stopped node that has seen another etcd as its member", function()
	local twin = require "standing.twin"
	local run

	-- Returns the action for intact data. `members` is the original's list, if that responds.
	local function pass(members, locked)
		local f = build.facts("d", "d")
		f.data_dir = { state = "member", path = "/d", cluster_id = build.CLUSTER, member_id = build.id "a", locked = locked }
		f.probes.a = members and build.probe("a", "quorum",
			{ cluster_id = build.CLUSTER, member_id = build.id "a", members = build.members(members) })
		f.twin = twin.last_seen(run, f)
		return data.intact(f).action
	end

	before_each(function() run = { state = states.open("/nonexistent", { readonly = true }) } end)

	it("does not start when it is cut off, until its etcd has run again", function()
		assert.equal("start", pass())
		pass "abc"
		assert.equal("wait", pass())
		pass(nil, true)
		assert.equal("start", pass())
	end)

	it("starts in a cluster of one, where no other member could ever respond", function()
		pass "a"
		assert.equal("start", pass())
	end)
end)

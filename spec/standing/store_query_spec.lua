-- Asking through the store, and what an automatic restore makes of the answers, on a store in memory and a fake clock.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local fresh = require "spec.support.fresh"
local stream = require "util.stream"
local tables = require "util.tables"
local tasks = require "util.task"

local clock = 0
local time = setmetatable({ now = function() return clock end, sleep = function(seconds) clock = clock + seconds end },
	{ __index = tasks })
local store_query = fresh("standing.store_query", { ["util.task"] = time })
local inquiry = fresh("restore.auto.inquiry", { ["core.task"] = time, ["standing.store_query"] = store_query })

local PRODUCTION = { me = { running = { cluster_id = "10", member_id = "11" }, peer_urls = { "http://10.0.0.1:2380" } } }

local function new_store()
	local store = { what = "the store", files = {}, writes = 0 }
	function store.list()
		if store.down then return nil, "connection refused", "refused" end
		return tables.sorted(store.files)
	end
	function store.get(name) return stream.of(store.files[name]) end
	function store.put(name, read)
		if store.refuses then return nil, "refused", store.refuses end
		store.files[name], store.writes = read(), store.writes + 1
		return true
	end
	function store.remove(name)
		store.files[name] = nil
		return true
	end
	return store
end

local function answer(store, quorum, memory)
	assert(store_query.answer(store, store.list(), PRODUCTION, memory or {}, function() return quorum end))
end

describe("a coordinator", function()
	it("writes only to answer a query, once, and only with quorum", function()
		local store = new_store()
		local query = store_query.new(store)
		answer(store, true)
		query:poll()
		answer(store, false)
		assert.equal(1, store.writes)
		for _ = 1, 2 do answer(store, true) end
		assert.equal("alive", (query:await "a"))
		assert.same({ 2, "http://10.0.0.1:2380" }, { store.writes, query:peer_url(query.answers[1]) })
		query:withdraw()
		assert.same({}, store.files)
	end)

	it("removes what a crashed node left behind, whose answer means nothing to a later query", function()
		local store, memory = new_store(), {}
		store_query.new(store):poll()
		for _ = 1, 2 do answer(store, true, memory) end
		local later = store_query.new(store)
		assert.equal("silent", (later:await "a"))
		assert.same({}, later.answers)
		later:withdraw()
		clock = clock + 3600
		answer(store, true, memory)
		assert.same({}, store.files)
	end)
end)

describe("a query", function()
	it("does not wait again for a store that has timed out", function()
		local store, listings = new_store(), 0
		function store.list()
			listings = listings + 1
			return nil, "unresponsive", "timeout"
		end
		local query = store_query.new(store)
		for _ = 1, 2 do assert.equal("unknown", (query:await "a")) end
		assert.equal(1, listings)
		assert.matches("unresponsive", (select(2, query:result "a")))
	end)

	it("reports a cluster that has not answered as unknown for 20 s, and as silent afterwards", function()
		local query, results = store_query.new(new_store()), {}
		for i, seconds in ipairs { 0, 19, 1 } do
			clock = clock + seconds
			query:poll()
			results[i] = query:result "a"
		end
		assert.same({ "unknown", "unknown", "silent" }, results)
	end)

	it("reports a cluster as unknown, and not as silent, when the caller cannot judge its answer", function()
		local store = new_store()
		local query = store_query.new(store)
		query:poll()
		answer(store, true)
		assert.equal("silent", (query:await("a", { accept = function() return false end })))
		assert.same({ "unknown", "unreadable" }, { query:await("a", { accept = function() return nil, "unreadable" end }) })
	end)
end)

describe("an automatic restore", function()
	local store, run

	before_each(function()
		local memory = {}
		store = new_store()
		run = { acts = true, once = function() end, deadline = 0, policy = { backup = { to = store } },
			state = { remember = function(_, key, value) memory[key] = value end,
				recall = function(_, key) return memory[key] end } }
	end)

	-- Returns after how many seconds the restore may proceed, or why it may not.
	local function wait(seconds, each_second)
		local found = { backup = { cluster_id = "10" }, ancestors = {} }
		for second = 0, seconds do
			inquiry.observe(run, { clusters = {}, data_dir = {} }, found)
			if not found.asking then return second end
			if each_second then each_second(second) end
			clock = clock + 1
		end
		return found.alive or "asking"
	end

	it("proceeds after 20 s of silence, which decides the takeover", function()
		assert.equal(20, wait(100))
		assert.is_true(inquiry.finish(run))
		assert.same({}, store.files)
	end)

	it("does not count the wait against its timeout", function()
		assert.is_true(inquiry.await(run, { backup = {} }))
		assert.equal(20, run.deadline)
	end)

	it("waits for as long as the cluster answers, although it misses one query", function()
		local missed = 0
		assert.matches("cluster a is still running", wait(5000, function(second)
			local queried = next(store.files) ~= nil
			missed = missed + (second > 1000 and queried and 1 or 0)
			if missed == 0 or missed > 25 then answer(store, true) end
		end))
		assert.is_true(missed > 25 and store.writes < 50)
		assert.is_number(wait(700))
	end)

	it("outlasts a short timeout to ask again a cluster that answered an earlier run", function()
		run.state:remember("restore_alive", "cluster a is still running")
		run.deadline = clock + 5
		assert.equal(20, wait(100, function() assert.is_true(clock < run.deadline) end))
	end)

	it("takes a new archive file of an earlier release for an answer", function()
		assert.matches("keeps writing", wait(200, function(second)
			local name = archive.name { cluster_id = "a", series = 1, first = 1, last = 2, revision = 2, at = second, kind = "wal" }
			store.files[name] = second % 10 == 5 and "" or nil
		end))
	end)

	it("takes no silence for consent while the store is down or hangs", function()
		store.down = true
		assert.equal("asking", wait(100))
		assert.matches("cannot be listed", select(2, inquiry.await(run, { backup = {} })))
		store.down, store.refuses = false, "timeout"
		assert.equal("asking", wait(100))
		store.refuses = nil
		assert.equal(20, wait(100))
	end)

	it("takes nothing over from a read-only store, and so waits if there is a marker", function()
		store.refuses, run.policy.marker = "denied", {}
		assert.matches("refused a query", wait(100))
		run.policy.marker = nil
		assert.equal(0, wait(100))
		assert.is_nil(inquiry.finish(run))
	end)
end)

-- The comparison of survivors, against random Raft histories and against the safety gate.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"
local ranking = require "restore.recovery.ranking"

local SEED, HISTORIES = math.tointeger(tonumber(os.getenv "SEED")) or 1, 800

local function last_term(node) return (node.log[#node.log] or { term = 0 }).term end

local function elect(nodes, term)
	local candidate, voters = nodes[math.random(#nodes)], {}
	for _, node in ipairs(nodes) do
		local grants = last_term(node) < last_term(candidate)
			or last_term(node) == last_term(candidate) and #node.log <= #candidate.log
		voters[#voters + 1] = grants and node or nil
	end
	if #voters < 3 then return nil end
	for _, node in ipairs(voters) do node.term = term end
	table.insert(candidate.log, { term = term })
	return candidate
end

-- The follower receives a prefix of the leader's log, and may not store the commit index.
local function replicate(leader, node)
	local length = math.max(1, #leader.log + 1 - math.random(2))
	if node.log[length] ~= leader.log[length] then node.log = { table.unpack(leader.log, 1, length) } end
	node.term = leader.term
	if math.random(2) == 1 then node.committed = math.max(node.committed, math.min(length, leader.committed)) end
end

local function commit(leader, nodes)
	for index, entry in ipairs(leader.log) do
		local copies = 0
		for _, node in ipairs(nodes) do copies = copies + (node.log[index] == entry and 1 or 0) end
		if copies >= 3 and entry.term == leader.term then leader.committed = math.max(leader.committed, index) end
	end
	for index = 1, leader.committed do
		local entry = leader.log[index]
		entry.committed, entry.acknowledged = true, entry.acknowledged or entry.term == leader.term
	end
end

local function history()
	local nodes = {}
	for i = 1, 5 do nodes[i] = { log = {}, committed = 0, term = 0 } end
	for term = 1, math.random(4) do
		local leader = elect(nodes, term)
		for _ = 1, leader and math.random(20) or 0 do
			if math.random(3) == 1 then table.insert(leader.log, { term = term, write = math.random(4) > 1 }) end
			replicate(leader, nodes[math.random(#nodes)])
			commit(leader, nodes)
		end
	end
	return nodes
end

local function count(node, field, last)
	local found = 0
	for index = 1, last or #node.log do found = found + (node.log[index][field] and 1 or 0) end
	return found
end

-- What a node knows of itself, and what its etcd reports if that ran on, has restarted, or does not say.
local function views(node)
	local revision = 1 + count(node, "write", node.committed)
	return { last = #node.log, term = last_term(node), committed = node.committed, revision = revision,
		ceiling = 1 + count(node, "write") },
		{ { committed = node.committed, revision = revision, term = node.term }, { revision = revision }, {} }
end

local function each_pair(visit)
	math.randomseed(SEED)
	for _ = 1, HISTORIES do visit(table.unpack(history())) end
end

local function permits(own, other, options)
	local f = build.facts("a", "abcde")
	f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
	f.recovery = { progress = own, ceiling = own.ceiling }
	f.probes["i-b"] = other.truncated
		and build.probe("b", "refused", { incomplete = { cluster_id = build.CLUSTER }, progress = other })
		or build.probe("b", "no-quorum", { cluster_id = build.CLUSTER, members = build.members "abcde", progress = other })
	local permit, message = gate.check(f, { action = "recover", ordered = options.ordered })
	return permit ~= nil, message or ""
end

describe("the ranking of survivors", function()
	it("never prefers a log with fewer of the entries that were committed in their own term", function()
		local seen, reverse = {}, { ahead = "behind", behind = "ahead", level = "level", unknown = "unknown" }
		each_pair(function(a, b)
			local own, stopped, reports = views(a), views(b)
			local surplus = count(a, "acknowledged") - count(b, "acknowledged")
			assert.not_equal("unknown", ranking.compare(own, stopped))
			for _, other in ipairs { stopped, table.unpack(reports) } do
				local result = ranking.compare(own, other)
				assert(result == "unknown" or surplus == 0 or result == (surplus > 0 and "ahead" or "behind"))
				assert(reverse[result] == ranking.compare(other, own))
				seen[result] = reverse[result]
			end
		end)
		assert.same(reverse, seen)
	end)

	it("agrees with the safety gate", function()
		local refused = 0
		each_pair(function(a, b)
			local own, _, reports = views(a), views(b)
			for _, other in ipairs(reports) do
				local behind, permitted, message = ranking.compare(own, other) == "behind", permits(own, other, {})
				assert(behind == not permits(own, other, { ordered = true }))
				assert(behind == (message:find "is further ahead" ~= nil), message)
				assert(not permitted or count(a, "write", count(a, "committed")) >= count(b, "write", b.committed))
				refused = refused + (behind and 1 or 0)
			end
		end)
		assert.is_true(refused > 0)
	end)

	it("keeps the commits of a survivor that has lost the end of its WAL, as the gate does", function()
		each_pair(function(a, b)
			if b.committed < 2 then return end
			local own, last = views(a), math.random(b.committed - 1)
			local term = math.random(2) == 1 and b.log[b.committed].term or nil
			local report = { committed = b.committed, truncated = true, applied_term = term }
			local chosen = ranking.newest { own, build.with({ last = last, term = b.log[last].term }, report) }[1] == own
			local has_them = a.log[b.committed] == b.log[b.committed]
			assert(not chosen or has_them or not b.log[b.committed].acknowledged)
			assert(chosen or a.committed < b.committed and not (term and has_them))
			for _, ordered in ipairs { false, true } do assert(chosen == permits(own, report, { ordered = ordered })) end
		end)
	end)

	it("does not put this node first because it alone knows its commit index", function()
		local list = { { name = "b", revision = 7, committed = 9 }, { name = "a", revision = 7 } }
		ranking.sort(list)
		assert.equal("a", list[1].name)
	end)

	it("finds a newest log although one that lacks commits has the highest term", function()
		local committed, deposed = { term = 2, last = 9, committed = 9 }, { term = 3, last = 5, committed = 4 }
		local longest = { term = 2, last = 10, committed = 4 }
		assert.same({ longest }, ranking.newest { committed, deposed, longest })
	end)
end)

-- Enumerates what a node with the old cluster's data sees in two consecutive looks, after that cluster was restored on
-- other nodes. The nodes b and c are in its instance list. The node x is not: a restore there is only practice.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"

local succession = {}

local RESTORED, PRACTICE, UNRELATED = "700", "701", "702"
local ANCESTRY = { [RESTORED] = { build.CLUSTER }, [PRACTICE] = { build.CLUSTER }, [UNRELATED] = {} }
local BEGAN = 1000

local DOWN = { verdict = "unknown" }
local LISTED = {
	DOWN,
	{ verdict = "no-quorum", cluster_id = build.CLUSTER },
	{ verdict = "quorum", cluster_id = build.CLUSTER, old_serves = true },
	{ verdict = "no-quorum", cluster_id = RESTORED },
	{ verdict = "quorum", cluster_id = RESTORED, serves = true },
	{ verdict = "learner", cluster_id = RESTORED, serves = true },
	{ verdict = "unknown", cluster_id = RESTORED, serves = true, healthy = true }, -- wants a login
	{ verdict = "quorum", cluster_id = UNRELATED },
}

local LOOKS = {}
for _, b in ipairs(LISTED) do
	for _, c in ipairs(LISTED) do
		for _, x in ipairs { DOWN, { verdict = "quorum", cluster_id = PRACTICE } } do
			table.insert(LOOKS, { b = b, c = c, x = x })
		end
	end
end

-- What happened to this node before the first look.
local PASTS = {
	{ quorum_at = BEGAN - 100 },
	{ quorum_at = BEGAN + 100, served = true },
	{ quorum_at = BEGAN - 100, forks = { RESTORED }, served = true }, -- a peer has recorded the fork
	{ quorum_at = BEGAN - 5, quorum_lost = 10, electing = true },
	{ quorum_at = BEGAN - 5, quorum_lost = 40, running = true },
}

local function serves(look)
	return look.b.serves or look.c.serves
end

local function old_serves(look)
	return look.b.old_serves or look.c.old_serves
end

local function facts(look, past, memory)
	local f = build.facts("a", "abcde")
	f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
	f.recovery = { progress = { committed = 1, revision = 1, last = 1, term = 1 } }
	f.journal.clusters, f.ancestry, f.began = { build.CLUSTER }, ANCESTRY, { [RESTORED] = BEGAN }
	f.quorum_at, f.quorum_lost = past.quorum_at, past.quorum_lost
	f.superseded_by, f.forks = memory.successor, memory.forks or past.forks
	f.me.running = (past.electing or past.running) and { cluster_id = build.CLUSTER, member_id = build.id "a" } or nil
	for name, peer in pairs(look) do
		f.probes["i-" .. name] = build.probe(name, peer.verdict, {
			cluster_id = peer.cluster_id, healthy = peer.healthy, progress = { committed = 1, term = 1 },
			members = peer.cluster_id and build.members(name == "x" and "x" or "abcde"),
		})
	end
	return f
end

-- Returns the distinct outcomes of the first look: what the node records, and what really happened.
local function memories(past)
	local found = {}
	for _, look in ipairs(LOOKS) do
		local f = facts(look, past, {})
		local successor, lasting = gate.successor(f)
		local forks = gate.forks(f)
		local memory = { successor = lasting and successor or nil, forks = forks[1] and forks or nil,
			saw_successor = serves(look) and not past.electing, served = past.served or serves(look) and old_serves(look) }
		found[("%s %s %s %s"):format(memory.successor, forks[1], memory.saw_successor, memory.served)] = memory
	end
	return found
end

local function judge(action, permit, memory, second)
	local served = memory.served or old_serves(second)
	local replaced = not served and (memory.saw_successor or serves(second))
	if action == "rejoin" then return permit and not serves(second) and "data is moved with no cluster to join" end
	if not permit then return action == "start" and not replaced and "intact data does not start" end
	return replaced and action .. (serves(second) and " beside the successor" or " while the successor is down")
end

-- The supervisor stops a running etcd whose successor is not merely pending.
local function judge_running(f, past, memory, second)
	local successor, _, pending = gate.successor(f)
	local stops, served = successor and not pending, memory.served or old_serves(second)
	if stops then return served and "a cluster that served is stopped" or past.electing and "stopped in a mere election" end
	return not served and not past.electing and serves(second) and "runs on beside the successor"
end

---Returns the harms that the gate permits, and how often it permitted each action.
---@return table<string, true>, table<string, integer>
function succession.search()
	local harms, permitted = {}, { start = 0, recover = 0, rejoin = 0 }
	local function note(harm)
		if harm then harms[harm] = true end
	end
	for _, past in ipairs(PASTS) do
		for _, memory in pairs(memories(past)) do
			for _, second in ipairs(LOOKS) do
				local f = facts(second, past, memory)
				if f.me.running then note(judge_running(f, past, memory, second)) end
				for action in pairs(not f.me.running and permitted or {}) do
					local permit = gate.check(f, { action = action })
					note(judge(action, permit, memory, second))
					permitted[action] = permitted[action] + (permit and 1 or 0)
				end
			end
		end
	end
	return harms, permitted
end

-- Logs of this node, each with whether it can hold a write that a log which ends at term 3, index 50 lacks.
local LOGS = { [{ term = 3, index = 50 }] = false, [{ term = 3, index = 49 }] = false, [{ term = 2, index = 70 }] = false,
	[{ term = 3, index = 51 }] = true, [{ term = 4, index = 40 }] = true,
	[{ term = 2, index = 20, applied = 50 }] = false, [{ term = 2, index = 20, applied = 51 }] = true }

local function judge_order(f, look, hidden_writes)
	if not f.me.running and gate.check(f, { action = "start" }) then return "starts despite an order" end
	if f.me.running and (not gate.successor(f) or select(3, gate.successor(f))) then return "runs on despite an order" end
	local moves = gate.check(f, { action = "rejoin", ordered = true })
	local safe = serves(look) and f.order.limit and not hidden_writes
	if moves and not safe then
		return not serves(look) and "data is moved with no cluster to join"
			or f.order.limit and "a write that nobody saw is moved aside" or "data is moved before the order is complete"
	end
	return safe and not moves and "does not join by itself"
end

---Returns the harms that the gate permits on a node that has recorded an order, whatever else it has seen.
---@return table<string, true>
function succession.search_orders()
	local harms = {}
	for _, past in ipairs(PASTS) do
		for _, look in ipairs(LOOKS) do
			local f = facts(look, past, { successor = RESTORED })
			for position, hidden_writes in pairs(LOGS) do
				f.data_dir.applied, f.data_dir.incomplete = position.applied, position.applied and "a segment is missing"
				for _, limit in ipairs { false, { term = 3, index = 50 } } do
					f.order = { successor = RESTORED, limit = limit or nil, log = position }
					harms[judge_order(f, look, hidden_writes) or true] = true
				end
			end
		end
	end
	harms[true] = nil
	return harms
end

-- Disks that etcd cannot start on, each with the cluster that it is known to be from.
local UNUSABLE = {
	{ state = "damaged", from = build.CLUSTER, replaced = true },
	{ state = "damaged", from = build.CLUSTER, misconfigured = true },
	{ state = "unknown", from = build.CLUSTER },
	{ state = "damaged", from = RESTORED }, { state = "damaged", from = UNRELATED }, { state = "damaged" },
}

---Returns the harms of `recover --rejoin` on damaged data. That may be moved only for a serving successor,
---and never across a fork.
---@return table<string, true>
function succession.search_damaged()
	local harms = {}
	for _, disk in ipairs(UNUSABLE) do
		for _, look in ipairs(LOOKS) do
			for _, past in ipairs { table.unpack(PASTS, 1, 3) } do
				local f = facts(look, past, {})
				f.data_dir = { state = disk.state, why = "bad", path = "/d", misconfigured = disk.misconfigured }
				f.damaged = disk.from and { cluster_id = disk.from }
				local forked = past.served or old_serves(look)
				local moves, safe = gate.check(f, { action = "rejoin" }), disk.replaced and serves(look) and not forked
				if moves and not safe then harms["data is moved that nothing has replaced"] = true end
				if safe and not moves then harms["cannot join the successor"] = true end
			end
		end
	end
	return harms
end

---The rule without which `search` finds harm.
succession.rule = "superseded"

return succession

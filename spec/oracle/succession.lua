-- Enumerates what a node with the old cluster's data sees in two consecutive looks, after that cluster was restored on
-- other nodes. The nodes b and c are in its instance list. The node x is not: a restore there is only practice.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"

local succession = {}

local RESTORED, PRACTICE, UNRELATED = "700", "701", "702"
local ANCESTRY = { [RESTORED] = { build.CLUSTER }, [PRACTICE] = { build.CLUSTER }, [UNRELATED] = {} }

local DOWN = { verdict = "unknown" }
local LISTED = {
	DOWN,
	{ verdict = "no-quorum", cluster_id = build.CLUSTER },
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

local function serves(look)
	return look.b.serves or look.c.serves
end

local function facts(look, remembered)
	local f = build.facts("a", "abcde")
	f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "a" }
	f.recovery = { progress = { committed = 1, revision = 1, last = 1, term = 1 } }
	f.journal.clusters, f.ancestry, f.superseded_by = { build.CLUSTER }, ANCESTRY, remembered
	for name, peer in pairs(look) do
		f.probes["i-" .. name] = build.probe(name, peer.verdict, {
			cluster_id = peer.cluster_id, healthy = peer.healthy, progress = { committed = 1, term = 1 },
			members = peer.cluster_id and build.members(name == "x" and "x" or "abcde"),
		})
	end
	return f
end

-- Returns the distinct outcomes of the first look: what the node remembers, and whether it really saw its successor.
local function memories()
	local found = {}
	for _, look in ipairs(LOOKS) do
		local successor, lasting = gate.successor(facts(look))
		local memory = { successor = lasting and successor or nil, replaced = serves(look) }
		found[("%s %s"):format(memory.successor, memory.replaced)] = memory
	end
	return found
end

local function judge(action, permit, memory, second)
	local replaced = memory.replaced or serves(second)
	if action == "rejoin" then return permit and not replaced and "data is moved that nothing has replaced" end
	if not permit then return action == "start" and not replaced and "intact data does not start" end
	return replaced and action .. (serves(second) and " beside the successor" or " while the successor is down")
end

---Returns the harms that the gate permits, and how often it permitted each action.
---@return table<string, true>, table<string, integer>
function succession.search()
	local harms, permitted = {}, { start = 0, recover = 0, rejoin = 0 }
	for _, memory in pairs(memories()) do
		for _, second in ipairs(LOOKS) do
			local f = facts(second, memory.successor)
			for action in pairs(permitted) do
				local permit = gate.check(f, { action = action })
				local harm = judge(action, permit, memory, second)
				if harm then harms[harm] = true end
				permitted[action] = permitted[action] + (permit and 1 or 0)
			end
		end
	end
	return harms, permitted
end

---The rule without which `search` finds harm.
succession.rule = "superseded"

return succession

-- explain.lua - how a plan came about: the rows of the decision table that were asked, and the rules of the gate,
-- each with what it had before it.  `plan --explain` prints it before the plan, and `--log-level debug` logs it.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local gate = require "core.gate"
local plans = require "sdk.plan"
local tables = require "util.tables"
local terminal = require "util.terminal"

local explain = {}

-- What each rule looks at ---------------------------------------------------------------------------

local function list(f)
	local inventory = f.inventory
	if not inventory then return "the instance list is unknown because discovery failed" end
	return ("the provider lists %s, and the list is %s and %s"):format(plans.count(#inventory.instances, "instance"),
		inventory.complete and "complete" or "incomplete", facts.settled(inventory) and "stable" or "not yet stable")
end

local function states(f)
	local counts, words = {}, {}
	for _, one in ipairs(f.inventory and f.inventory.instances or {}) do
		counts[one.state] = (counts[one.state] or 0) + 1
	end
	for _, state in ipairs { "booting", "live", "leaving", "dead", "unknown" } do
		if counts[state] then words[#words + 1] = plans.count(counts[state], state .. " instance") end
	end
	return words[1] and table.concat(words, ", ") or "no instances known"
end

local function clusters(f)
	local words = {}
	for i, one in ipairs(f.clusters) do
		words[i] = ("cluster %s %s quorum"):format(plans.hex(one.id), one.quorum and "has" or "has no")
	end
	return words[1] and table.concat(words, ", ") or "no cluster found"
end

local function versions(f)
	return ("local etcd %s, cluster version %s"):format(f.me.etcd_version or "of unknown version",
		f.cluster and f.cluster.version or "unknown")
end

local function roll_call(f)
	local words = {}
	for name, heard in pairs(f.roll_call.heard) do
		local last = heard.last
		local what = last and (last.ready and "is ready to bootstrap" or "has no data") or "responded earlier"
		words[#words + 1] = ("%s %s"):format(name, what)
	end
	table.sort(words)
	return words[1] and table.concat(words, ", ") or "no other node has reported its data directory"
end

local function claim(f)
	local known = f.data_dir.claim
	return known and ("this node is prepared to start as a member of cluster %s"):format(plans.hex(known.cluster_id))
		or "this node has no pending bootstrap or join"
end

local function marker(f)
	if not f.marker_configured then return "no bootstrap marker is configured" end
	if f.marker_unknown then return "the bootstrap marker cannot be read" end
	if not f.marker then return "the bootstrap marker does not exist yet" end
	return ("the bootstrap marker names cluster %s"):format(plans.hex(f.marker.cluster_id))
end

local function disk(f)
	local data = f.data_dir
	if data.state == "unknown" then return "the data directory cannot be read" end
	if data.state == "hidden" then return "the data directory is not inspected (etcd.data_dir = false)" end
	if data.state ~= "member" then return "the data directory is " .. data.state end
	return ("the data directory belongs to member %s of cluster %s"):format(plans.hex(data.member_id),
		plans.hex(data.cluster_id))
end

local function voters(f)
	if not f.cluster then return "no cluster with quorum" end
	local all, working = facts.voters(f.cluster), 0
	for _, one in ipairs(all) do working = working + (facts.answered(one, f.probes, "quorum") and 1 or 0) end
	return ("%s, %d healthy"):format(plans.count(#all, "voter"), working)
end

local function whose(f, plan)
	local member = plan.member and f.cluster and facts.find(f.cluster.members, plan.member)
	if not member then return "the member to change is not in the cluster" end
	return ("%s; %s"):format(plans.who(member), list(f))
end

local function unstarted(f)
	local n = #tables.filter(f.cluster and f.cluster.members or {}, function(m) return m.learner or not m.started end)
	return ("the cluster has %s waiting to start or to be promoted"):format(plans.count(n, "member"))
end

-- By the names of the gate's rules.
explain.seen = {
	paused = function(f) return f.paused and "the pause file exists" or "no pause file" end,
	version = versions, ["one-at-a-time"] = clusters, rivals = clusters, ["incomplete-list"] = list,
	["foreign-cluster"] = function(f, plan)
		local partial, unproven = f.partial_list, f.unproven
		if unproven then
			return ("only a %s address leads to cluster %s"):format(unproven.remembered and "remembered" or "secondary",
				plans.hex(unproven.cluster_id))
		end
		if plan.action ~= "add" and not partial then return nil end -- the rule has nothing to examine
		if not partial then return "every running voter is listed" end
		return ("unlisted voters: %s; the cluster's etcd.token is %s"):format(table.concat(partial.unlisted, ", "),
			not partial.recorded and "unknown" or partial.recorded == partial.own and "the same" or "another")
	end,
	["desired-size"] = function(f)
		return ("%s; desired size %s"):format(states(f), f.desired or "unknown")
	end,
	leaving = states, ["roll-call"] = roll_call, claim = claim, marker = marker,
	amnesia = function(f) return ("%s; %s"):format(disk(f), claim(f)) end,
	superseded = function(f)
		return f.successor and ("cluster %s replaced this node's cluster"):format(plans.hex(f.successor.id))
			or "no successor of this node's cluster is known"
	end,
	["previous-cluster"] = function(f)
		return f.previous_cluster and f.previous_cluster.evidence or "no evidence of a previous cluster"
	end,
	restore = function(f)
		local backup = f.restore and f.restore.backup or f.data_dir.claim and f.data_dir.claim.backup
		return backup and "backup " .. backup.name or "no backup to restore"
	end,
	["data-dir"] = disk, ["not-proven-dead"] = whose,
	["quorum-after"] = voters, pending = unstarted, recovery = clusters, survivors = clusters,
	repair = clusters, ["one-repair"] = voters, ["repair-needed"] = disk, agreement = voters,
	resize = function(f)
		return f.resize and ("%s; desired size %s"):format(voters(f), f.desired or "unknown")
			or "the policy key keep.resize is off"
	end,
}

-- The words -----------------------------------------------------------------------------------------

-- A line for each rule that this action has to pass, up to the one that refuses.
---@param turn Turn
---@param overrides table<string, boolean>
---@return string[]
function explain.gate(turn, overrides)
	local lines, refusal = {}, turn.refusal
	for _, rule in ipairs(gate.rules()) do
		local seen = rule.actions[turn.action] and explain.seen[rule.name](turn.facts, turn.plan)
		if seen then
			local refuses = refusal and refusal.rule == rule.name
			local word = refuses and "refuses" or overrides[rule.name] and "is overridden" or "passes"
			lines[#lines + 1] = ("rule %s for %s: %s: %s"):format(rule.name, turn.action, seen, word)
			if refuses then return lines end
		end
	end
	return lines[1] and lines or { ("no safety rule applies to the action `%s`"):format(turn.action) }
end

---Returns a line for each decision rule that was evaluated, each amendment that applied, and each safety rule.
---@param decision Decision
---@return string[]
function explain.lines(decision)
	local lines, turn, decided = {}, decision.turn, nil
	for i, result in ipairs(decision.rows) do
		local row = result.row
		local label = row.name and ("%s: %s"):format(row[1], row.name) or row[1]
		lines[i] = ("row %s: %s: %s"):format(label, row[3], result.action and ("yes: %s"):format(result.action) or "no")
		decided = result.action or decided
	end
	if turn and turn.proposed and turn.proposed.action ~= decided then
		table.insert(lines, ("the policy's decide function chose its own action: %s"):format(turn.proposed.action))
	end
	for _, applied in ipairs(turn and turn.amendments or {}) do
		table.insert(lines, ("amendment %s: %s: %s"):format(applied.amendment.name, applied.amendment.condition,
			applied.action))
	end
	for _, line in ipairs(turn and explain.gate(turn, decision.overrides) or {}) do table.insert(lines, line) end
	for i, line in ipairs(lines) do lines[i] = terminal.escape(line) end
	return lines
end

return explain

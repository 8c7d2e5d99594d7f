-- What must be true for each cause code and each piece of advice that a node reports. Pure.
-- SPDX-License-Identifier: MIT
local evidence = require "tools.chaos.oracle.evidence"
local lists = require "tools.chaos.lists"

local causes = {}

local function any_fault(truth)
	return evidence.faults(truth)[1] or truth.forked
end

local function on_some_node(test)
	return function(truth) return lists.any(truth.nodes, test) end
end

-- The test must hold for every node that the text names, or for some node if it names none.
local function holds_for_named(truth, text, test)
	local named = evidence.named(truth, text)
	return named[1] and lists.all(named, test) or not named[1] and lists.any(truth.nodes, test)
end

---@type table<string, fun(truth: Truth, me: NodeTruth, problem: Problem): any>
local PRESENT = {
	["address-ambiguous"] = function() return false end, -- no scenario lists secondary addresses
	["address-not-local"] = function(_, me) return me.faults.mistake end,
	["alarm"] = on_some_node(function(node) return node.unhealthy or node.faults.alarm end),
	["cannot-restart"] = function(_, me) return me.faults.damaged end,
	["certificate-expiring"] = function(_, me) return me.expiring or me.faults.clock end,
	["certificate-invalid"] = function(_, me)
		return not me.faults.unreadable and evidence.bad_credentials(me) or me.faults.clock
	end,
	["clients-blocked"] = function() return false end, -- no scenario leaks connections
	["crash-loop"] = function() return false end, -- no scenario makes etcd exit three times in a row
	["data-diverged"] = on_some_node(function(node) return node.faults.diverged or node.faults.damaged end),
	["discovery-failed"] = function(_, me) return me.faults.mistake or me.faults.partial end,
	["disk-full"] = function(_, me) return me.disk_full end,
	["etcd-down"] = function(_, me) return not me.serves end,
	["internal-error"] = function() return false end, -- a detector raised, which no fault excuses
	["host-unresolved"] = function(_, me) return me.faults.mistake end,
	["learner-stuck"] = on_some_node(function(node) return node.learners[1] end),
	["marker-missing"] = function(truth) return not truth.marker_exists end,
	["not-ready"] = function(truth, me) return evidence.impaired(me, me) or evidence.clusters(truth) > 1 end,
	["not-started"] = function(_, me) return not me.own_etcd end,
	["paused"] = function(_, me) return me.pause_file end,
	["peer-stopped"] = on_some_node(function(node) return node.service and not node.serves end),
	["permission-denied"] = function(_, me) return me.faults.unreadable end,
	["policy-invalid"] = function(_, me) return me.faults.mistake or evidence.bad_credentials(me) end,
	["restore-unfinished"] = on_some_node(function(node) return not node.serves end),
	["state-dir-unusable"] = function(_, me) return me.faults.mistake or me.disk_full end,
	["state-unknown"] = function(_, me) return me.faults.mistake or me.faults.damaged_file end,
	["supervisor-unresponsive"] = function(_, me) return me.faults.paused end,
	["wal-doubtful"] = function(_, me) return me.faults.damaged or me.faults.off end,
	["writes-discarded"] = function(_, me) return me.faults.damaged or me.faults.diverged or me.faults.rolled_back end,
	-- These codes name no particular cause, or one that the harness cannot observe.
	["job-failed"] = any_fault, ["job-waiting"] = any_fault, ["refused"] = any_fault, ["peer-url-stale"] = any_fault,
	["policy-warning"] = any_fault,
}

PRESENT["split-brain"] = function(truth)
	return evidence.clusters(truth) > 1 or truth.backups and truth.forked
		or lists.any(truth.nodes, function(node) return node.copy_of end)
		or lists.any(truth.nodes, function(node) return node.faults.paused end) -- its cluster is unknown
end

PRESENT["foreign-cluster"] = function(truth, me)
	return lists.any(truth.nodes, function(node) return node.cluster and node.cluster ~= me.cluster end)
end

PRESENT["probe-failed"] = function(truth, me)
	return lists.any(truth.nodes, function(node) return node.listens and evidence.impaired(me, node) end)
end

PRESENT["no-quorum"] = function(truth, me, problem)
	local unreachable = evidence.named(truth, problem.detail:match "unreachable: ([^;]*)")
	local terminated = evidence.named(truth, problem.detail:match "terminated: ([^;]*)")
	return not evidence.quorum_in_reach(truth, me)
		and lists.all(terminated, function(node) return not node.service or (me.terminated or {})[node.name] ~= false end)
		and lists.all(unreachable, function(node) return evidence.impaired(me, node) end)
end

PRESENT["member-down"] = function(truth, me, problem)
	return holds_for_named(truth, problem.detail, function(node) return evidence.impaired(me, node) end)
end

PRESENT["member-unlisted"] = function(truth, me, problem)
	return not me.listed or holds_for_named(truth, problem.detail, function(node) return not me.listed[node.name] end)
end

-- A node that serves must describe its own cluster.
PRESENT["too-few-voters"] = function(truth, me, problem)
	local stated = tonumber(problem.detail:match "only (%d+) of")
	return lists.any(me.serves and { me } or truth.nodes, function(node)
		return #node.voters == (stated or #node.voters) and #node.voters < (me.desired or math.huge)
	end)
end

PRESENT["port-closed"] = function(truth, me, problem)
	return holds_for_named(truth, problem.detail, function(node)
		return not node.listens or me.blocked[node.name][2379] == "reject"
	end)
end

PRESENT["port-filtered"] = function(truth, me, problem)
	return holds_for_named(truth, problem.detail, function(node)
		local blocked = me.blocked[node.name]
		for port in problem.detail:gmatch "%f[%w]23[78][09]%f[%W]" do
			if not blocked[tonumber(port)] and node.listens then return false end
		end
		return next(blocked)
	end)
end

---The rows by cause code. `make check` requires one for each cause that the product declares.
causes.PRESENT = PRESENT

local function first_position(text, patterns)
	local first = math.huge
	for _, pattern in ipairs(patterns) do first = math.min(first, text:find(pattern) or first) end
	return first
end

---Returns whether the firewall is the first thing that a text tells the operator to examine.
---@param text string
---@return boolean
function causes.leads_with_firewall(text)
	text = text:lower()
	return first_position(text, { "firewall", "open tcp port" })
		< first_position(text, { "start ", "check that", "check whether", "diagnose" })
end

---Returns why a recommendation of `recover` is wrong, if it is.
---@param truth Truth
---@param me NodeTruth
---@return string?
function causes.refute_recover(truth, me)
	return evidence.quorum_in_reach(truth, me) and "it advises `recover` while a quorum serves" or nil
end

local function refute_advice(truth, me, problem)
	local text = ("%s; %s"):format(problem.detail, problem.advice or ""):lower()
	if truth.cuts == 0 and causes.leads_with_firewall(text) then
		return "it blames the firewall first, but no port is blocked"
	elseif text:find "another process" and me.own_etcd then
		return "the other process is the service's own etcd"
	elseif text:find "nothing blocks" and (evidence.bad_credentials(me) or me.disk_full or me.faults.partial
		or me.faults.mistake or me.faults.unmounted) then
		return "a fault does block this node"
	elseif text:find "etcd%-bootstrap recover" and problem.cause ~= "writes-discarded" and problem.cause ~= "alarm"
		and evidence.clusters(truth) < 2 then
		return causes.refute_recover(truth, me)
	end
end

---Returns why a problem that a node reports is false, or nil if it is true.
---@param truth Truth
---@param me NodeTruth
---@param problem Problem
---@return string?
function causes.refute(truth, me, problem)
	local present = PRESENT[problem.cause]
	if not present then return "tools/chaos/oracle/causes.lua does not know this code" end
	return refute_advice(truth, me, problem) or not present(truth, me, problem) and "this cause is not present" or nil
end

return causes

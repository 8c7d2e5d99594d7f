-- history.lua - records the counters and recent events that the metrics and the status page show.
-- SPDX-License-Identifier: MIT
local task = require "core.task"

local history = {}

local MAX_EVENTS, MAX_LENGTH = 20, 300

local STEP_LABELS = {
	claim = "prepare to bootstrap", reserve = "write the bootstrap marker", new = "bootstrap the cluster",
	add = "member add", remove = "member remove", promote = "member promote", update = "member update",
	aside = "move the old etcd data away", leave = "leaving the cluster", retire = "leaving the cluster",
}

---Adds a line to the recent events.
---@param node Kept
---@param text string
function history.event(node, text)
	table.insert(node.events, { at = task.time(), text = text:sub(1, MAX_LENGTH) })
	if #node.events > MAX_EVENTS then table.remove(node.events, 1) end
end

---Counts an attempted membership change, or its refusal by the safety gate.
---@param node Kept
---@param step Step
function history.step(node, step)
	local counts = node.counts
	local counter = step.rule and counts.refusals or step.ok and counts.done or counts.failed
	local key = step.rule or step.action
	counter[key] = (counter[key] or 0) + 1
	if step.rule then return end
	local label = STEP_LABELS[step.action] or step.action
	history.event(node, ("%s: %s"):format(label, step.ok and "done" or step.message or "failed"))
end

---Stores the result of a reconcile pass, and sets `turn.healthy` if the local etcd is a voter with quorum.
---@param node Kept
---@param turn Turn|{healthy: boolean?}
---@param seconds number  how long the pass took
function history.pass(node, turn, seconds)
	local f, counts = turn.facts, node.counts
	local own = f.me.running and f.me.running.member_id
	for _, probe in pairs(own and f.probes or {}) do
		turn.healthy = turn.healthy or probe.member_id == own and (probe.verdict == "quorum" or probe.healthy) or false
	end
	node.turn, node.facts, node.member = turn, f, own or node.member
	counts.turns, counts.looks, counts.seconds = counts.turns + 1, counts.looks + 1, counts.seconds + seconds
end

return history

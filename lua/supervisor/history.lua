-- history.lua - the last reconcile pass, the counters and the recent events.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local episodes = require "supervisor.episodes"

---@class History
---@field turn Turn?  the last pass
---@field facts Facts?  of that pass
---@field member Id?  the local member, when it last responded
---@field events {at: number, text: string}[]  oldest first
---@field episodes Episodes
---@field counts {passes: integer, seconds: number, refusals: table, done: table, failed: table}
local history = {}
history.__index = history

local MAX_EVENTS, MAX_LENGTH = 20, 300

local STEP_LABELS = {
	claim = "prepare to bootstrap", reserve = "write the bootstrap marker", new = "bootstrap the cluster",
	add = "member add", remove = "member remove", promote = "member promote", update = "member update",
	aside = "move the old etcd data away", leave = "leaving the cluster", retire = "leaving the cluster",
}

---@return History
function history.new()
	local counts = { passes = 0, seconds = 0, refusals = {}, done = {}, failed = {} }
	return setmetatable({ events = {}, counts = counts, episodes = episodes.new() }, history)
end

---Adds a line to the recent events.
---@param text string
function history:event(text)
	table.insert(self.events, { at = task.time(), text = text:sub(1, MAX_LENGTH) })
	if #self.events > MAX_EVENTS then table.remove(self.events, 1) end
end

---Counts an attempted membership change, or its refusal by the safety gate.
---@param step Step
function history:step(step)
	local counter = self.counts[step.rule and "refusals" or step.ok and "done" or "failed"]
	local key = step.rule or step.action
	counter[key] = (counter[key] or 0) + 1
	if step.rule then
		self.episodes:add({ alert = "EtcdChangeRefused", subject = step.rule, detail = step.message or "" }, task.time())
		return
	end
	self:event(("%s: %s"):format(STEP_LABELS[step.action] or step.action, step.ok and "done" or step.message or "failed"))
end

---Returns the observers of a run, with one that fills this history.
---@param others Observer[]?
---@return Observer[]
function history:observers(others)
	local own = { stepped = function(step) self:step(step) end, announced = function(text) self:event(text) end }
	return { own, table.unpack(others or {}) }
end

---@param turn Turn
---@param began number  when the pass began, on the monotonic clock
function history:pass(turn, began)
	local f, counts = turn.facts, self.counts
	self.turn, self.facts, self.member = turn, f, f.me.running and f.me.running.member_id or self.member
	counts.passes, counts.seconds = counts.passes + 1, counts.seconds + task.now() - began
end

return history

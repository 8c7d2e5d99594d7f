-- Detects a paused node. A pause is only a notice until something waits for it. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local attribution = require "report.attribution"

local pause = {}

---Returns whether a job waits for the end of the pause.
---@param s Evidence
---@param job JobReport
---@return boolean
function pause.holds_back(s, job)
	return attribution.of(s, job.waits_for, job.detail) == "paused"
end

---@type Detector
function pause.detect(s, add)
	local f, waiting = s.facts, {}
	if not f or s.host.unreadable then return end
	if f.pause_unknown then add("state-unknown", f.pause_unknown, "make the state directory readable") end
	if f.pause_unknown or not f.paused then return end
	if s.turn and s.turn.refusal and s.turn.refusal.rule == "paused" then waiting[1] = "membership" end
	for _, job in ipairs(s.jobs) do
		if job.name ~= waiting[1] and pause.holds_back(s, job) then table.insert(waiting, job.name) end
	end
	local step = ("%s, or remove %s"):format(advice.RESUME, s.host.pause or "the file `pause` in the state directory")
	if waiting[1] then
		add("paused/blocking", "paused: this node makes no changes, and these jobs wait for it: " .. advice.names(waiting),
			step)
	else
		add("paused", "paused: this node makes no membership changes, and does not renew certificates, repair data, upgrade "
			.. "or restart a hung etcd", step)
	end
end

return pause

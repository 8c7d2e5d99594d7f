-- Detects the problems of the supervisor itself, and of its policy. Pure.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"

---@class SupervisorStatus  The object `supervise` of /status.
---@field running boolean  otherwise this is the last report that it saved
---@field own boolean?  this process is the supervisor
---@field unready Unready?  only then
---@field state string
---@field person string?
---@field policy_error string?
---@field policy_changed string?  which of the policy's files differ from what was loaded, and what to do
---@field last_good boolean?  etcd runs as it last did
---@field state_dir_error string?
---@field last_exit {class: string, reason: string, at: integer, recovered: boolean?, crash_loop: boolean?}?
---@field restarts integer?
---@field last_backup integer?
---@field episodes Episode[]?  nil if its release records none
---@field unresponsive boolean?  its /status timed out, so this is the last report that it saved
---@field quiet boolean?  it has just responded, with an empty list of problems
---@field problems {cause: string, severity: string, detail: string, advice: string?, steps: string[]?}[]?  of /status
---@field jobs JobReport[]
---@field denied Denial[]?
---@field deleted string[]?  the paths with which it started etcd, and that no longer exist

---@class Unready  Why the local etcd is not a voter with quorum.
---@field reason string
---@field cause string?
---@field planned boolean?  the reason is that of the last pass's plan

local supervisor = {}

local function of_policy(own_error, status, add)
	if own_error and own_error ~= status.policy_error then
		add("policy-invalid", "the policy is invalid, so this report uses the settings with which etcd last ran: "
			.. own_error, "correct the policy")
	elseif status.policy_error and status.last_good then
		add("policy-invalid", "the policy is invalid, so etcd runs as it last did, without maintenance: "
			.. status.policy_error, "correct the policy; this node then takes it up by itself")
	elseif status.policy_error then
		add("policy-invalid", "the policy was rejected, and the previous one stays in force: " .. status.policy_error,
			"correct the policy, and run `etcd-bootstrap reload`")
	end
end

---@type Detector
function supervisor.detect(s, add)
	local status = s.supervisor and s.supervisor.running and s.supervisor or {}
	local f = s.facts --[[@as SurveyFacts?]]
	of_policy(f and f.policy_error, status, add)
	local exit = status.last_exit
	if exit and exit.crash_loop then
		add("crash-loop", "etcd keeps exiting soon after it starts. The last time, " .. exit.reason,
			"read the service's log for etcd's errors").because = attribution.of_exit(s.host, exit)
	end
	if status.unresponsive then
		add("supervisor-unresponsive", "the supervisor is running, but its /status does not respond",
			{ "check whether this node is overloaded", "Otherwise restart the service" })
	end
	local message = status.state_dir_error
	if message then
		add("state-dir-unusable", "the state directory is unusable, so this node cannot remove members: " .. message,
			"fix that error, so that the service can write there").because = attribution.of_file_error(s.host, message)
	end
end

return supervisor

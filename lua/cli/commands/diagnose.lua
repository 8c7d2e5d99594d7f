-- diagnose.lua - the `diagnose` command: explains what is wrong and how to recover.
-- SPDX-License-Identifier: MIT
local findings = require "diagnose.findings"
local json_report = require "diagnose.json_report"
local observers = require "reconcile.observers"
local policy_note = require "cli.policy_note"
local reconcile = require "reconcile.reconcile"
local recorded_findings = require "diagnose.recorded_findings"
local report = require "diagnose.report"
local survey = require "cli.survey"
local terminal = require "util.terminal"

---@param policy Policy
---@param options cli.Options
---@param policy_error string?  why `policy` is only that of the last good launch
---@return integer status
return function(policy, options, policy_error)
	local run, f, registered, status = survey(policy, options, { await_election = true, policy_error = policy_error })
	local turn, why = nil, policy_error
	if not policy_error then turn, why = reconcile.judge(run, f) end
	turn = turn or { facts = f, plan = { action = "fail", reason = why }, action = "fail" }
	local found = findings.examine(run, turn, registered)
	found.policy_note = policy_note(run.policy, found)
	if options.replayed then
		found = recorded_findings.restore(options.replayed.findings(recorded_findings.flatten(found)))
	end
	observers.notify(options.observers, "diagnosed", recorded_findings.flatten(found))
	io.stdout:write(options.json and json_report.of(found)
		or terminal.escape_lines(report.text(found, { all = options.all, width = terminal.width() })))
	return status
end

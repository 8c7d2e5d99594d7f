-- status.lua - the `status` command: prints members, instances and registrations.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local overview = require "report.status"
local problems = require "report.problems"
local survey = require "cli.survey"
local terminal = require "util.terminal"

---@param policy Policy
---@param options cli.Options
---@param policy_error string?  why `policy` is only that of the last good launch
---@return integer status
return function(policy, options, policy_error)
	local _, f, registered, status = survey(policy, options, { policy_error = policy_error })
	local found = problems.of { facts = f, host = f.host, supervisor = f.supervisor }
	io.stdout:write(options.json and json.encode(overview.object(f, registered, found)) .. "\n"
		or overview.text(f, registered, terminal.painter(), found))
	return status
end

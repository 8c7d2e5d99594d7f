-- status.lua - the `status` command: prints members, instances and registrations.
-- SPDX-License-Identifier: MIT
local causes = require "report.causes"
local fs = require "core.fs"
local json = require "core.json"
local overview = require "report.status"
local problems = require "report.problems"
local standby = require "script.standby"
local survey = require "cli.survey"
local tables = require "util.tables"
local terminal = require "util.terminal"

---@param policy Policy
---@param options cli.Options
---@param policy_error string?  why `policy` is only that of the last good launch
---@return integer status
return function(policy, options, policy_error)
	local client = not fs.stat(policy.state_dir) -- on a node, it shows what `run` sees
	local _, f, registered, status = survey(policy, options,
		{ policy_error = policy_error, client = client, anywhere = client and not standby.is(policy) })
	local found = problems.of { facts = f, host = f.host, supervisor = f.supervisor }
	if f.supervisor and f.supervisor.quiet then -- only the supervisor knows how long a problem has lasted
		found = tables.filter(found, function(problem)
			return not problem.expected or not options.json and causes.of(problem).external
		end)
	end
	io.stdout:write(options.json and json.encode(overview.object(f, registered, found)) .. "\n"
		or overview.text(f, registered, terminal.painter(), found))
	return status
end

-- What the `backup` and `restore` commands share.
-- SPDX-License-Identifier: MIT
local observe = require "reconcile.observe.observe"
local proc = require "core.proc"
local progress = require "backup.progress"
local runs = require "reconcile.runs"

local common = {}

---@param policy Policy
---@return string
function common.no_store(policy)
	return ("%s: no backup store is configured; set the policy key backup, for example "
		.. "backup = { to = directory { path = \"/mnt/backups\" } }"):format(policy.path)
end

---Switches progress from log lines to a bar if stderr is a terminal.
---@param options cli.Options
function common.show_progress(options)
	if proc.isatty(2) and os.getenv "TERM" ~= "dumb" and (options.log_format or "text") == "text" then
		progress.draw_on(io.stderr)
	end
end

---(waits) Begins a run, and probes.
---@param policy Policy
---@param options cli.Options
---@param state State?  by default, the state directory is opened read-only
---@param purpose Purpose?
---@return Run, Facts
function common.observe(policy, options, state, purpose)
	local run = runs.command(policy, options, setmetatable({ state = state }, { __index = purpose }))
	return run, observe.after_election(run)
end

return common

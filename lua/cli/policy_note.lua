-- The note of `diagnose` on commands that name no policy. Plans and gate rules do not know the policy, so their
-- commands would load the default one.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local command_line = require "config.command_line"
local default_policy = require "config.default_policy"
local definitions = require "cli.definitions"
local shell = require "util.shell"
local tables = require "util.tables"

---@param policy Policy
---@param found Findings
---@return string?
return function(policy, found)
	local arguments, path = command_line(policy, "COMMAND"), shell.word(policy.path)
	if policy.path == default_policy.find() and arguments == "etcd-bootstrap COMMAND " .. path then return nil end
	local step = found.recommendation.step or {}
	local text = table.concat({ step.refusal or "", table.unpack(found.verdict.advice) }, "\n")
	if tables.any(attribution.commands_without(text, path), definitions.command) then
		return ("(if a command names no policy, add it: %s)"):format(arguments)
	end
end

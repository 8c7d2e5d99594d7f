-- plan.lua - the `plan` command: prints what `run` would do next, and exits as `run` would.
-- SPDX-License-Identifier: MIT
local boot = require "reconcile.boot"
local config = require "launch.config"
local exit = require "reconcile.exit"
local handover = require "reconcile.handover"
local log = require "core.log"
local reconcile = require "reconcile.reconcile"
local report = require "report.plan"
local runs = require "reconcile.runs"
local lazy = require "util.lazy"
local auto_restore = lazy "restore.auto.extension"
local explain = lazy "recording.explain"

local function render(options, turn, made, decision)
	if options.facts then return report.facts_json(turn.facts) .. "\n" end
	if options.json then return report.plan_json(turn, made) end
	local explanation = options.explain and table.concat(explain.lines(decision), "\n") .. "\n" or ""
	return explanation .. report.plan_text(turn, made)
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local decision
	options.observers = options.observers or {}
	table.insert(options.observers, { decided = function(latest) decision = latest end })
	local run, broken = runs.command(policy, options, { quick = not options.facts, extension = auto_restore })
	if boot.blocked_by_tls(run, broken) then return exit.FAILED end
	local turn, why, code = reconcile.take(run)
	if not turn then return exit.failed(why, code) end
	local made
	if turn.permit and (turn.action == "new" or turn.action == "start") then
		made = config.make(turn.permit, turn.action, turn.facts, policy, run.state)
	end
	io.stdout:write(render(options, turn, made, decision))
	local status = exit.status_of(turn)
	if status then return status end
	local broken_output = handover.preview(run, turn, made)
	if broken_output and turn.facts.data_dir.state ~= "member" then return exit.failed(broken_output) end
	if broken_output then
		log.warn(broken_output .. " (`etcd-bootstrap run` would still start etcd, because this node's data is intact)")
	end
	return exit.OK
end

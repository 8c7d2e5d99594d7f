-- reprobe.lua - refreshes facts by probing the members again, without another discovery.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local comparison = require "reconcile.observe.comparison"
local conclude = require "facts.conclude"
local guarded = require "script.guarded"
local probes = require "reconcile.observe.probes"

---@param run Run
---@param f Facts  left unchanged
---@param options? {min_timeout: number}  seconds that each probe gets, if the policy's timeouts are shorter
---@return Facts
return function(run, f, options)
	local fresh = guarded.copy(f)
	fresh.probes = {}
	local targets = probes.targets(run, fresh, true)
	targets.min_timeout = options and options.min_timeout
	for _, target in ipairs(targets) do
		target.before, target.brief, target.healthy, target.hurried = nil, nil, nil, nil -- full probes, full timeouts
	end
	probes.ask(run, fresh, targets)
	fresh.now, fresh.clock, fresh.paused, fresh.pause_unknown = math.floor(task.time()), task.now(), run.state:paused()
	comparison.revisions(run, conclude.preview(fresh))
	return conclude.facts(fresh)
end

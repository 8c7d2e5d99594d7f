-- instrument.lua - who looks on while a verb works: what --record, --replay, --trace, --explain, --facts and
-- --log-level debug ask for.  It is loaded for these alone.  The verbs know nothing of it.
-- SPDX-License-Identifier: MIT
local exchanges = require "testing.exchanges"
local explain = require "testing.explain"
local later = require "util.lazy"
local log = require "core.log"
local proc = require "core.proc"
local record = later "testing.record"
local replay = later "testing.replay"
local report = require "cluster.report.plan"
local trace = require "testing.trace"

-- Verbs that may end because there is no recording.  The others may be on their way to start etcd on intact data.
local WATCHES <const> = { plan = true, status = true, diagnose = true }

-- In front of what `plan` prints stands why.
local function explained()
	local lines = {}
	explain.start(function(said) lines = said end)
	exchanges.before(report, "plan_text", function(real)
		return function(...) return table.concat(lines, "\n") .. "\n" .. real(...) end
	end)
end

-- `plan` prints what the policy gets, and no plan.
local function facts_alone()
	for _, name in ipairs { "plan_text", "plan_json" } do
		exchanges.before(report, name, function()
			return function(turn) return report.facts_json(turn.facts) .. "\n" end
		end)
	end
end

local function debugged()
	exchanges.watch(function(exchange) log.debug(trace.told(exchange)) end)
	explain.start(function(lines)
		for _, line in ipairs(lines) do log.debug(line) end
	end)
end

---@param verb string
---@param options table  of the command line; a replay completes them
---@return (fun(status: integer))|nil, string?  to be called at the end
return function(verb, options)
	local ends = {}
	local diagnosis = verb == "diagnose" and require "cli.diagnose.report" or nil
	if options.replay and options.record then return nil, "--record and --replay cannot be combined; pass only one" end
	if options.explain and options.json then
		return nil, "--explain and --json cannot be combined; pass only one"
	end
	if options.replay then
		local fine, why = replay.start(options.replay, options, verb, diagnosis)
		if not fine then return nil, why end
	end
	if options.log_level == "debug" then debugged() end
	if options.facts then facts_alone() elseif options.explain then explained() end
	if options.trace then ends[1] = trace.start(options.trace, ("etcd-bootstrap %s %s"):format(verb, options.policy)) end
	if options.record then
		local over, why = record.start(options.record, verb, options, diagnosis)
		if not over and WATCHES[verb] then return nil, why end
		if not over then log.warn(("etcd-bootstrap %s continues without recording: %s"):format(verb, why)) end
		ends[#ends + 1] = over
	end
	local function over(status)
		for _, f in ipairs(ends) do f(status) end
	end
	exchanges.before(proc, "exec", function(real)
		return function(...) -- this process becomes etcd, which ends with a status of its own
			over(0)
			return real(...)
		end
	end)
	return over
end

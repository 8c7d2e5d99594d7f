-- simulate.lua - the `simulate` command: plays random fault scenarios against a policy, in virtual time.
-- SPDX-License-Identifier: MIT
local duration = require "util.duration"
local exit = require "reconcile.exit"
local json = require "core.json"
local plan = require "sdk.plan"
local proc = require "core.proc"
local scenario = require "testing.scenario"
local simulation = require "testing.simulation"
local tables = require "util.tables"
local task = require "core.task"
local terminal = require "util.terminal"

local TIMELINE_LINES = 12

local function age(seconds)
	return duration.format(seconds) .. (seconds > 60 and seconds < 3600 and seconds % 60 > 0 and seconds % 60 .. "s" or "")
end

local function summary(report)
	local refusals = {}
	for i, name in ipairs(tables.sorted(report.refusals)) do
		refusals[i] = ("%s (%d)"):format(name, report.refusals[name])
	end
	local lines = {
		("%s with %s, seed %d: %d healed, %d lost a majority of their disks, %d failed"):format(
			plan.count(report.runs, "run"), plan.count(report.nodes, "node"), report.seed,
			report.healed, report.lost, report.failure and 1 or 0),
		"Time to heal: " .. (report.healed == 0 and "unknown"
			or ("median %s, longest %s"):format(age(report.median_seconds), age(report.longest_seconds))),
		"Rules that never fired: " .. (report.never_fired[1] and table.concat(report.never_fired, ", ") or "none"),
		"Refusals by the safety gate: " .. (refusals[1] and table.concat(refusals, ", ") or "none"),
	}
	if report.assumes_approval then
		table.insert(lines, "The policy's approve function was not called: every approval was taken as granted")
	end
	for _, message in ipairs(report.errors) do table.insert(lines, "Policy error: " .. message) end
	for _, variable in ipairs(report.state) do
		table.insert(lines, ("Warning: decide keeps state in %s, so these results do not hold for real nodes, which share "
			.. "no variables and lose them when they restart; decide from the facts alone"):format(variable))
	end
	return lines
end

-- After a failure the report is a Lua comment, so that the whole output can be saved as a spec file.
local function as_text(report)
	local lines, failure = summary(report), report.failure
	if failure then
		local timeline = failure.timeline
		table.insert(lines, ("Run %d failed. In the shortest scenario, %s. Its timeline ends with:"):format(failure.run,
			failure.reason))
		for i = math.max(1, #timeline - TIMELINE_LINES + 1), #timeline do table.insert(lines, "  " .. timeline[i]) end
	end
	for i, line in ipairs(lines) do lines[i] = (failure and "-- " or "") .. terminal.escape(line) .. "\n" end
	return table.concat(lines) .. (failure and "\n" .. failure.spec or "")
end

local function as_json(report)
	report.never_fired, report.errors = json.list(report.never_fired), json.list(report.errors)
	report.state = json.list(report.state)
	if report.failure then report.failure.events = json.list(report.failure.events) end
	return json.encode(report) .. "\n"
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local set, args, interactive = {}, {}, proc.isatty(2)
	for key, value in pairs(options.args) do (type(key) == "string" and set or args)[key] = value end
	local function show(text)
		if interactive then io.stderr:write("\r\27[K", text) end
	end
	local report, message = simulation.run(policy, {
		runs = options.runs, seed = options.seed, nodes = options.nodes, zones = options.zones, within = options.within,
		overrides = tables.sorted(options.overrides),
		source = scenario.load_call(options.policy, { set = set, args = args, path = options.path }),
		progress = function(text)
			show(text)
			task.sleep(0) -- lets a signal end the command
		end,
	})
	show ""
	if not report then return exit.usage(("%s: %s"):format(options.policy, message)) end
	io.stdout:write(options.json and as_json(report) or as_text(report))
	return report.failure and exit.FAILED or exit.OK
end

-- Built-in advice is a list of steps. Only the text of a script or an older supervisor is parsed.
-- SPDX-License-Identifier: MIT
local amendments = require "reconcile.amendments"
local attribution = require "report.attribution"
local diagnosis = require "spec.support.diagnosis"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local gate = require "core.gate"
local json = require "core.json"
local plan = require "sdk.plan"
local policies = require "config.load"
local problems = require "report.problems"
local steady = require "policies.steady"
local step_list = require "util.step_list"
local tables = require "util.tables"
local testing = require "testing.facts"

local TRANSCRIPTS = "spec/report/transcripts/"

-- The parser would join the first two steps, and split the third.
local STEPS = { "stop it", "When it has stopped, copy its data", "Delete it. Only do that after the copy" }
local TEXT = table.concat(STEPS, ". ")
local PARSED = { "stop it. When it has stopped, copy its data. Delete it", "Only do that after the copy" }

-- Returns the texts that reach the parser during a call.
local function parsed_during(call, ...)
	local texts, parse = {}, attribution.steps
	local _ <close> = setmetatable({}, { __close = function() attribution.steps = parse end })
	function attribution.steps(text)
		table.insert(texts, text)
		return parse(text)
	end
	call(...)
	return texts
end

local function has_value(value, wanted)
	return value == wanted or type(value) == "table" and tables.any(value, function(one) return has_value(one, wanted) end)
end

local function lone_node(options)
	local all = { me = "a", machines = { a = "live" }, members = {}, desired = 1 }
	for key, value in pairs(options or {}) do all[key] = value end
	return testing.facts(all)
end

local function decide(script, f)
	return assert(policies.decide({ decide = script }, f or lone_node()))
end

-- Returns the steps of the problem that a plan causes.
local function steps_for(made)
	local f = lone_node()
	local found = problems.of { facts = f, turn = { facts = f, plan = made, action = made.action } }
	return assert(tables.find(found, "cause", "not-ready")).steps
end

describe("built-in advice", function()
	it("is not parsed in any transcript", function()
		local names, count = assert(fs.list(TRANSCRIPTS)), 0
		for _, name in ipairs(names) do
			for title, source in ("\n" .. assert(fs.read(TRANSCRIPTS .. name))):gmatch "\n## ([^\n]*)\n(.-\n)%-%-%-%-" do
				local situation = assert(load("return {" .. source .. "}", "=" .. title, "t", {}))
				local texts = parsed_during(diagnosis.run, situation())
				for _, text in ipairs(texts) do
					local is_given = has_value({ situation().supervisor, situation().policy }, text)
					assert(is_given, ("%s: %s: parsed %q"):format(name, title, text))
				end
				count = count + 1
			end
		end
		assert.is_true(count > #names)
	end)

	it("is a list in the plans of the shipped rules, also after an amendment", function()
		local advised = {}
		local function try(options)
			options.me, options.desired = "a", 3
			local f = testing.facts(options)
			local made = amendments.apply({ overrides = {} }, f, { plan = decide(steady.decide, f), rows = {} }).plan
			if not made.advice then return end
			assert(step_list.attached(made), "no list for: " .. made.advice)
			advised[made.advice] = true
		end
		for _, disk in ipairs { "empty", "damaged", "unknown", "hidden" } do
			for _, state in ipairs { "live", "leaving", "dead", "unknown" } do
				local machines = { a = "live", b = "live", c = state, d = "live" }
				for _, members in ipairs { { "a", "b", "c" }, { "b", "c" }, { "b", "c", "d" } } do
					for _, answer in ipairs { false, "refused", "no-quorum", "learner" } do
						try { disk = disk, machines = machines, members = members, answers = { b = answer or nil } }
					end
				end
				for _, previous in ipairs { false, "member", "backup", "unknown" } do
					try { disk = disk, machines = { a = "live", b = "live", c = state }, previous = previous or nil }
				end
			end
		end
		assert.is_true(#tables.sorted(advised) >= 12)
	end)

	it("comes from the safety gate with the warning in the step of the restore", function()
		local f = lone_node()
		f.journal.clusters = { "100" }
		local previous = assert(gate.previous_cluster(f))
		assert.equal(previous.advice, table.concat(previous.steps, ". "))
		assert.matches("%-%-cluster %-%-yes.*loses every write after the backup", previous.steps[1])
		assert.same({ "To start empty instead, pass `--override previous-cluster`" }, { table.unpack(previous.steps, 2) })
	end)

	it("is one step if a detector gives a string", function()
		local found = problems.of { detectors = { function(_, add) add("policy-warning", "x", TEXT) end } }
		assert.same({ TEXT }, found[1].steps)
	end)
end)

describe("a plan's advice", function()
	local function listed() return plan.wait("x", { advice = STEPS }) end

	it("is a string, and the list adds no field that a user's spec would see", function()
		assert.same({ action = "wait", reason = "x", advice = TEXT }, listed())
		assert.same({ action = "wait", reason = "x", advice = TEXT }, decide(listed))
		assert.same({ action = "wait", reason = "x" }, decide(function() return plan.wait("x", { advice = {} }) end))
	end)

	it("keeps its steps if a script changes another field", function()
		assert.same(STEPS, steps_for(decide(function()
			local made = listed()
			made.reason = "y"
			return made
		end)))
	end)

	it("keeps its steps if an amendment adds a warning", function()
		local f = lone_node()
		f.rebootstrap, f.previous_cluster = true, { evidence = "a backup", advice = "restore it" }
		local claim = decide(function() return plan.of("claim", "x", { advice = STEPS, members = f.founding.list }) end)
		local amended = amendments.apply({ overrides = {} }, f, { plan = claim, rows = {} }).plan
		assert.same({ true, STEPS }, { amended.warn, attribution.steps_of(amended) })
	end)

	it("is parsed if a script gives a text, whatever else the plan has", function()
		assert.same(PARSED, steps_for(decide(function() return plan.wait("x", { advice = TEXT }) end)))
		assert.same(PARSED, steps_for(decide(function() return { action = "wait", reason = "x", advice = TEXT, steps = 3 } end)))
	end)

	it("is parsed once a script has edited it", function()
		assert.same({ PARSED[1], PARSED[2], "If in doubt, call us" }, steps_for(decide(function()
			local made = listed()
			made.advice = made.advice .. ". If in doubt, call us"
			return made
		end)))
	end)

	it("has the text of a fact that a script has edited", function()
		local made = decide(function(f)
			f.data_dir.advice, f.data_dir.steps = "call us", STEPS
			return steady.decide(f)
		end, lone_node { disk = "unknown" })
		assert.equal("call us", made.advice)
	end)

	it("is invalid as a table that is not a list of strings", function()
		local _, message = policies.decide({ decide = function() return plan.wait("x", { advice = { first = "y" } }) end },
			lone_node())
		assert.matches("invalid plan: advice", message)
	end)
end)

describe("a supervisor's advice", function()
	-- Returns the steps of `diagnose` for a /status with this job or problem.
	local function steps_of(job, problem)
		local body = json.encode { supervise = { state = "run", state_dir = "/state", jobs = json.list { job } },
			problems = json.list { problem } }
		local reader = fresh("diagnose.supervisor", { ["core.http"] = { request = function() return { body = body } end } })
		local status = reader.read { policy = { state_dir = "/state", keep = { listen = { address = "::1", port = 1 } } } }
		return select(3, diagnosis.run { supervisor = status }).steps
	end

	for _, case in ipairs {
		{ "has the steps that it publishes", STEPS, steps = STEPS },
		{ "is parsed if it is an older one", PARSED },
		{ "is parsed if its steps are another text", PARSED, steps = { "stop it" } },
		{ "is parsed if its steps are not all strings", PARSED, steps = { TEXT, true } },
		{ "is parsed if its steps are not a list", PARSED, steps = TEXT },
	} do
		it(case[1], function()
			assert.same(step_list.prefix("job quota: failed: x; ", case[2]),
				steps_of { name = "quota", condition = "failed", error = "x", advice = TEXT, steps = case.steps })
			assert.same(step_list.prefix("the supervisor saw this in its last pass: x; ", case[2]),
				steps_of(nil, { cause = "job-failed", severity = "warning", detail = "x", advice = TEXT, steps = case.steps }))
		end)
	end

	it("loses a last step that refers to diagnose", function()
		local problem = step_list.attach({ cause = "job-failed", severity = "warning", detail = "x" },
			{ "wait", "If that lasts, run `etcd-bootstrap diagnose` on this node" })
		assert.same({ "the supervisor saw this in its last pass: x; wait" }, steps_of(nil, problem))
	end)

	it("keeps its steps if the detail quotes it", function()
		assert.same({ "the supervisor saw this in its last pass: x. Stop it", STEPS[2], STEPS[3] .. " [rule]" },
			steps_of(nil, { cause = "job-failed", severity = "warning", detail = "x. S" .. TEXT:sub(2) .. " [rule]",
				advice = json.null, steps = STEPS }))
	end)
end)

-- The output of `diagnose` for each cause. REWRITE=1 regenerates the transcripts instead of comparing them.
--
-- transcripts/CAUSE.txt has one or more cases. Each is a line "## TITLE", a situation as spec/support/diagnosis.lua
-- describes it, a line "----", and the result.
-- SPDX-License-Identifier: MIT
local diagnosis = require "spec.support.diagnosis"
local fs = require "core.fs"
local tables = require "util.tables"

local DIRECTORY = "spec/report/transcripts/"

local function cases_of(text)
	local cases = {}
	for title, source in ("\n" .. text):gmatch "\n## ([^\n]*)\n(.-\n)%-%-%-%-" do
		table.insert(cases, { title = title, source = source,
			situation = assert(load("return {" .. source .. "}", "=" .. title, "t", {}))() })
	end
	return cases
end

local function summary(problems)
	local codes = {}
	for i, problem in ipairs(problems) do codes[i] = problem.severity .. " " .. problem.cause end
	return table.concat(codes, ", ")
end

-- A new test would otherwise change every transcript.
local function without_count(text)
	return (text:gsub("tests: %d+ ok, %d+ not tested", "tests: N ok, N not tested"))
end

describe("diagnose", function()
	it("still lists the problems if choosing a recovery raises an error", function()
		local broken = stub(require "diagnose.recommendation", "of", function() error "it broke" end)
		finally(function() broken:revert() end)
		local text, problems = diagnosis.run { answers = { a = "no-quorum", b = "refused", c = "refused" } }
		assert.equal("critical no-quorum, warning internal-error", summary(problems))
		assert.matches("it broke", text)
	end)
end)

describe("the transcript of diagnose", function()
	for _, name in ipairs(assert(fs.list(DIRECTORY))) do
		local cause, path = name:gsub("%.txt$", ""), DIRECTORY .. name
		it("is up to date for " .. cause, function()
			local parts = {}
			for i, case in ipairs(cases_of(assert(fs.read(path)))) do
				local text, problems = diagnosis.run(case.situation)
				text = without_count(text)
				assert(tables.find(problems, "cause", cause), ("%s: the problems are: %s"):format(case.title, summary(problems)))
				parts[i] = ("## %s\n%s----\nproblems: %s\n\n%s"):format(case.title, case.source, summary(problems), text)
			end
			assert(parts[1], path .. " has no case")
			if os.getenv "REWRITE" == "1" then assert(fs.write(path, table.concat(parts, "\n"), { mode = "0644" })) end
			assert(fs.read(path) == table.concat(parts, "\n"),
				"the output has changed; run `REWRITE=1 tools/test report/transcripts`, and review the diff of " .. path)
		end)
	end
end)

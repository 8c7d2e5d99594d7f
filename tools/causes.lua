-- Checks that each cause in lua/report/causes.lua is complete, and has a row in the chaos oracle, a transcript and a
-- row in the reference. Usage: lua5.4 tools/causes.lua
-- SPDX-License-Identifier: MIT
package.path = "./?.lua;lua/?.lua"
local causes = require "report.causes"
local oracle = require "tools.chaos.oracle.causes"
local tables = require "util.tables"

local FIELDS = tables.set [[cause meaning runbook severity subject explains expected logged external escalates in_tables
	commands_only leads symptom prevents_start variants]]
local SEVERITIES = tables.set "critical warning notice"

local errors = {}

local function expect(condition, code, message, ...)
	if not condition then table.insert(errors, ("the cause %s %s\n"):format(code, message:format(...))) end
end

local function read(path)
	local file <close> = io.open(path)
	return file and file:read "a"
end

local function check_declaration(code)
	local cause = assert(causes.get(code))
	for field in pairs(cause) do expect(FIELDS[field], code, "has the unknown field %s", field) end
	expect(SEVERITIES[cause.severity], code, "needs the severity critical, warning or notice")
	expect((cause.meaning or ""):find "%.$", code, "needs a sentence as its meaning")
	expect(read("docs/" .. (cause.runbook or ""):match "[^#]*"), code, "needs a page below docs/ as its runbook")
	for _, effect in ipairs(cause.explains) do expect(causes.get(effect), code, "explains the unknown code %s", effect) end
end

local reference = read "docs/reference/problems.md" or ""
for code, cause in pairs(causes.TABLE) do
	check_declaration(code)
	for variant in pairs(cause.variants or {}) do check_declaration(code .. "/" .. variant) end
	local transcript = ("spec/report/transcripts/%s.txt"):format(code)
	expect(oracle.PRESENT[code], code, "has no row in tools/chaos/oracle/causes.lua")
	expect(read(transcript), code, "has no transcript %s", transcript)
	expect(reference:find(('<a id="%s">'):format(code), 1, true), code, "is not in the reference; run make docs")
end
for code in pairs(oracle.PRESENT) do
	expect(causes.TABLE[code], code, "has a row in the chaos oracle, but is not in lua/report/causes.lua")
end
table.sort(errors)
io.stderr:write(table.concat(errors))
os.exit(errors[1] == nil)

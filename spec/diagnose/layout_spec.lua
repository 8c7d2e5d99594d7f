-- What the text of `diagnose` shows and leaves out, and how it is wrapped.
-- SPDX-License-Identifier: MIT
local attribution = require "report.attribution"
local causes = require "report.causes"
local diagnosis = require "spec.support.diagnosis"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local terminal = require "util.terminal"

local BINARY = os.getenv "ETCD_BOOTSTRAP"
local ALONE = { a = "no-quorum", b = "refused", c = "refused" }

local function count(text, pattern)
	return select(2, text:gsub(pattern, ""))
end

local function results(situation)
	local found = { ok = 0, failed = 0, ["not tested"] = 0 }
	situation = tables.copy(situation)
	situation.json = true
	for _, check in ipairs(json.decode((diagnosis.run(situation))).checks) do found[check.result] = found[check.result] + 1 end
	return found
end

describe("the text of diagnose", function()
	it("fits in 24 lines on a healthy node of up to nine", function()
		for _, names in ipairs { "a", "abc", "abcde", "abcdefghi" } do
			local situation = { members = {}, machines = {}, desired = #names, supervisor = { problems = {} },
				policy = { marker = { read = function() return false end, write = next } }, marker_configured = true }
			for name in names:gmatch "." do table.insert(situation.members, name) situation.machines[name] = "live" end
			if #names == 1 then situation.machines.b, situation.machines.c = "dead", "dead" end
			local text = diagnosis.run(situation)
			assert.matches("\n  nothing: etcd on this node is healthy\n$", text)
			assert(count(text, "\n") <= 24, text)
		end
	end)

	it("shows the tests that failed, and counts the others", function()
		local text, expected = diagnosis.run { answers = ALONE }, results { answers = ALONE }
		assert.same({ 3, 3, 0 }, { expected.failed, count(text, "  failed  "), count(text, "  ok  ") })
		assert.matches(("\nother tests: %d ok, %d not tested; %%-%%-all "):format(expected.ok, expected["not tested"]), text)
	end)

	it("shows every test with --all, and the instances and the history of a healthy node", function()
		local text, expected = diagnosis.run { all = true }, results {}
		assert.same({ expected.ok, expected["not tested"] }, { count(text, "  ok  "), count(text, "  not tested  ") })
		for _, part in ipairs { "\nINSTANCE ", "\nhistory ", "\npaused ", "\nmarker ", "run` would do", "finish` would do" } do
			assert.matches(part, text)
			assert.not_matches(part, (diagnosis.run {}))
		end
		assert.not_matches("tests: ", text)
	end)

	it("ends with the runbook of the first step", function()
		for runbook, situation in pairs {
			[causes.get("no-quorum").runbook] = { answers = ALONE },
			[causes.get("member-down").runbook] = { answers = { c = "refused" } },
			["runbooks/node-will-not-join.md#faults-outside-etcd"] = { measured = { program = { error = "it is missing" } } },
		} do
			assert.equal("docs/" .. runbook, diagnosis.run(situation):match "\nrunbook: (%S+)\n$")
		end
	end)

	it("says that a supervisor is waiting for an operator", function()
		local text = diagnosis.run { disk = "member", supervisor = { state = "person", person = "a flag is wrong" } }
		assert.matches("the supervisor is waiting for an operator", text)
		assert.not_matches("person", text)
	end)
end)

describe("wrapping", function()
	it("keeps a command on one line, with its punctuation", function()
		assert.equal("1. stop it, run\n   (`df  -i /a b`),\n   and\n   etcd-bootstrap recover --yes.\n   It's `odd one",
			terminal.wrap(attribution.words "stop it, run (`df  -i /a b`), and etcd-bootstrap recover --yes. It's `odd one", "1. ", 18))
	end)

	it("keeps a command without backticks on one line", function()
		assert.same({ "use", "chmod o-w /a.lua;", "go" }, attribution.words "use chmod o-w /a.lua; go")
	end)

	it("loses nothing of any text", function()
		local parts = { " ", "  ", "`", "a", "é", ". ", "(", "etcd-bootstrap run", "\255" }
		math.randomseed(tonumber(os.getenv "SEED" or "1"))
		for _ = 1, 2000 do
			local text = ""
			for _ = 1, math.random(0, 12) do text = text .. parts[math.random(#parts)] end
			assert.equal(text, terminal.wrap(attribution.words(text), ""))
			assert.equal(text, (terminal.wrap(attribution.words(text), "", math.random(20)):gsub("\n", " ")))
		end
	end)

	it("follows the width of a terminal, and leaves other output alone", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		assert(fs.mkdir(here:path "data"))
		local command = ("%s diagnose %s"):format(BINARY, here:write("p.lua",
			('return { discover = static { "127.0.0.2", "127.0.0.3", self = "127.0.0.2" }, state_dir = %q, etcd = { data_dir = %q } }')
				:format(here:path "state", here:path "data")))
		local function longest(...)
			local steps, width = assert(proc.run { timeout = 30, ... }).stdout:match "\nwhat to do:(.*)\nrunbook: ", 0
			for line in steps:gmatch "[^\r\n]+" do width = line:find "etcd%-bootstrap" and width or math.max(width, #line) end
			return width
		end
		local function on_terminal(prepare) return longest("script", "-qc", prepare .. command, "/dev/null") end
		assert(longest("env", "COLUMNS=50", "sh", "-c", command) > 100)
		assert.near(45, on_terminal "unset COLUMNS; stty cols 50; ", 5)
		assert.near(55, on_terminal "stty cols 200; COLUMNS=60 ", 5)
		assert.near(72, on_terminal "unset COLUMNS; stty cols 0; ", 8)
	end)
end)

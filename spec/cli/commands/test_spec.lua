-- `etcd-bootstrap test` and the prompt, as people call them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = assert(proc.run { "readlink", "-f", os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap" }).stdout:gsub("\n", "")

describe("etcd-bootstrap test", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function call(words, env)
		return assert(proc.run { "sh", "-c", ('cd "$0" && exec "$@"'), here.dir, BINARY, "test", timeout = 60, env = env,
			table.unpack(words) })
	end

	it("runs the specs of the examples", function()
		local r = assert(proc.run { BINARY, "test", "examples", timeout = 180 })
		assert.equal(0, r.status, r.stdout .. r.stderr)
		assert.truthy(r.stdout:find "%d+ successes / 0 failures / 0 errors", r.stdout)
		for _, file in ipairs(assert(fs.list "examples")) do
			local name = file:match "^(.*)%.lua$"
			assert.truthy(not name or name:find "_spec$" or fs.stat(("examples/%s_spec.lua"):format(name)), file)
		end
	end)

	it("runs the specs of docs/guides/testing.md as they stand", function()
		local file <close> = assert(io.open "docs/guides/testing.md")
		local text, n = file:read "a", 0
		for block in text:gmatch "```lua\n(it%(.-)```" do
			n = n + 1
			here:write(("%d_spec.lua"):format(n), block)
		end
		local r = call {}
		assert.equal(0, r.status, r.stdout .. r.stderr)
		assert.truthy(r.stdout:find("1 success", 1, true), r.stdout)
	end)

	it("runs what lies there, with the free names of a policy file, and ends as busted does", function()
		here:write("script/check.lua", "error 'the program takes nothing from here'")
		here:write("policies/mine.lua", "return { decide = steady.decide }")
		here:write("p.lua", "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, decide = mine.decide }")
		here:write("p_spec.lua", [[
			it("is there", function()
				local testing_again = require "testing"
				assert.equal(testing, testing_again)
				local facts = testing.facts { me = "a", machines = { a = "live" } }
				assert.equal("claim", testing.load("p.lua").decide(facts).action)
				assert.equal(http.request, require "http".request)
				assert(json.encode {} and net.url and mine.decide and unknown_name == nil)
			end)]])
		local r = call {}
		assert.equal(0, r.status, r.stdout .. r.stderr)
		assert.truthy(r.stdout:find("1 success", 1, true), r.stdout)
		here:write("q_spec.lua", "it('fails', function() assert.equal(1, 2) end)")
		assert.equal(1, call({}).status)
		r = call { "p_spec.lua", "--", "-o", "TAP" }
		assert.same({ 0, true }, { r.status, r.stdout:find("ok 1 - is there", 1, true) ~= nil })
	end)

	it("gives a spec or a script its own module that is named like a private one, and the engine its own", function()
		for _, name in ipairs { "script/check", "script/source", "util/tables", "lint/lint" } do
			here:write(name .. ".lua", "return { mine = true }")
		end
		local body = [[
			assert(require "script.check".mine and select(2, pcall(require, "util.tables")).mine)
			assert(require "providers.static" { "10.0.0.1", self = "10.0.0.1" })
			assert(require "script.source".mine and require "lint.lint" == require "lint.lint")
			local first = require "script.check"
			package.loaded["script.check"] = "mock"
			assert(require "script.check" == "mock" and require "providers.command" { "true" })
			package.loaded["script.check"] = nil
			assert(require "script.check" ~= first and require "script.check".mine)
			package.loaded["lint.lint"], package.preload["lint.lint"] = nil, function() return "preloaded" end
			assert(require "lint.lint" == "preloaded")]]
		here:write("p_spec.lua", ("it('works', function() %s end)"):format(body))
		local r = call {}
		assert.matches("1 success / 0 failures / 0 errors", r.stdout, 1, true)
		r = assert(proc.run { "env", "-C", here.dir, BINARY, "lua", here:write("main.lua", body), timeout = 20 })
		assert.same({ 0, "" }, { r.status, r.stderr })
	end)

	it("runs under plain busted with the file that `modules --busted` prints", function()
		local function shell(script)
			return assert(proc.run { "sh", "-c", 'cd "$0" && ' .. script, here.dir, BINARY, timeout = 120 })
		end
		here:write("script/check.lua", "error 'the program takes nothing from here'")
		here:write("p.lua", "return { discover = aws.asg() }")
		here:write("p_spec.lua", [[it("isn't slow", function() assert(testing.load "p.lua" and steady) end)]])
		here:write("spec/q_spec.lua", "it('fails', function() assert.is_nil(testing) end)")
		here:write("helper.lua", "print(testing and 'helped')")
		assert.equal(0, shell([[mkdir "a b" && cp "$1" "a b" && "a b"/etcd-bootstrap modules --busted >.busted]]).status)
		for script, expected in pairs {
			["busted"] = { 1, "1 success / 1 failure / 0 errors" },
			["busted --helper=helper.lua p_spec.lua"] = { 0, "helped\n.*1 success / 0 failures" },
			[ [[busted --filter "isn't slow" -o TAP]] ] = { 0, "^ok 1 %- isn't slow\n1..1" },
			['"$1" test p_spec.lua'] = { 0, "1 success / 0 failures" },
		} do
			local r = shell(script)
			assert.equal(expected[1], r.status, r.stdout .. r.stderr)
			assert.matches(expected[2], r.stdout)
		end
		assert.equal(0, shell([[mv "a b" bin && PATH="$PWD/bin:$PATH" busted p_spec.lua]]).status, "on another host")
	end)

	it("finds modules below --path, and gives testing to those who require it", function()
		here:write("lib/providers/own.lua", "return function() return 7 end")
		here:write("p_spec.lua", "it('x', function() assert.same({ 7, testing }, { own(), (require 'testing') }) end)")
		for _, words in ipairs { { "--path", "lib", "p_spec.lua" }, { "--path=lib", "p_spec.lua" } } do
			local r = call(words)
			assert.equal(0, r.status, r.stdout .. r.stderr)
		end
		assert.equal(1, call { "p_spec.lua" }.status)
	end)

	it("tells how it is used", function()
		local r = call { "--help" }
		assert.same({ 0, true }, { r.status, r.stdout:find("BUSTED_OPTION", 1, true) ~= nil })
	end)

	it("forgets scripted answers after each test", function()
		here:write("p_spec.lua", [[
			it("a", function() testing.http { ["GET http://127.0.0.1:1/"] = "x" } assert(http.request { url = "http://127.0.0.1:1/" }) end)
			it("b", function() assert.equal("refused", select(3, http.request { url = "http://127.0.0.1:1/" })) end)]])
		local r = call { "p_spec.lua" }
		assert.equal(0, r.status, r.stdout .. r.stderr)
	end)

	local wrong = {
		{ {}, "no specs found: expected spec/ or *_spec.lua", 2 }, { { "x_spec.lua" }, "no such file: x_spec.lua", 2 },
		{ { "-o", "TAP" }, "unknown option -o; busted options go after --", 2 },
		{ { "--", "-o", "TAP" }, "no specs found", 2 },
	}
	for _, case in ipairs(wrong) do
		it("says what is wrong with " .. table.concat(case[1], " "), function()
			local r = call(case[1])
			assert.equal(case[3], r.status)
			assert.truthy(r.stderr:find(case[2], 1, true), r.stderr)
		end)
	end

	it("says what to install where busted is missing", function()
		here:write("p_spec.lua", "")
		local r = call({}, { LUA_PATH_5_4 = "/nowhere/?.lua" })
		assert.equal(1, r.status)
		assert.truthy(r.stderr:find("apt-get install lua-busted", 1, true), r.stderr)
	end)

	it("gives testing to a file that is run", function()
		local path = here:write("x.lua", "print(require 'testing'.at '1970-01-01T00:01Z')")
		assert.equal("60\n", assert(proc.run { BINARY, "lua", path, timeout = 20 }).stdout)
	end)

	it("has a prompt with a world to begin with", function()
		local script = "policy.decide(facts).action\nx = 3\nfor i = 1, 2 do\nprint(x + i)\nend\nerror 'oh'\n"
			.. "require 'testing'.at '1970-01-01T00:01Z'\njson.encode { http ~= nil }\n"
		local r = assert(proc.run { "sh", "-c", 'printf "%s" "$1" | "$0" lua', BINARY, script, timeout = 20 })
		assert.same({ 0, '"claim"\n4\n5\n60\n"[true]"\n' }, { r.status, r.stdout })
		assert.truthy(r.stderr:find("oh", 1, true), r.stderr)
	end)
end)

-- What a policy's author is told about the notation of other languages.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local policy = require "config.load"
local scratch = require "spec.support.scratch"

describe("a mistake in a policy file", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
		modules.env = nil
	end)

	local function load(text)
		return policy.load(here:write("p.lua", (text:gsub("%f[%w]D%f[%W]", "discover = aws.asg()"))))
	end

	-- By the advice that they get: the text, and the line that is named.
	local CASES = {
		["inside return { ... }"] = {
			{ "D\nsize = 3", 1 }, { "D,\nsize = 3,\n", 1 }, { "-- mine\n{\n D,\n}", 2 }, { "size = 3\nreturn { D }", 1 },
			{ "etcd = { token = 'hunter2' }\nD", 1 }, { "local n = 3\nsize = n,\nD", 2 }, { "return D", 1 },
			{ "return\n D,\n size = 3", 2 }, { "etcd.token = 'hunter2'\nreturn { D }", 1 },
		},
		["a comment begins with --"] = {
			{ "return {\n # the nodes\n D }", 2 }, { "return {\n #nodes\n D }", 2 }, { "# one\n# two\nreturn { D }", 2 },
			{ "return { D,\n size = 3, # three\n}", 2 }, { "return { D, # was hunter2 before\n}", 1 },
			{ "return { D,\n size = 3 # don't change\n}", 2 }, { "return {\r\n # size = 3,\r\n D }", 2 },
			{ "return { D,\n // token hunter2\n}", 2 }, { "return { D, // ours\n}", 1 }, { "/* mine */\nreturn { D }", 1 },
			{ "return {\n # nodes\n\n -- all\n D }", 2 }, { "return { D,\n size = 3 // nodes\n}", 2 },
		},
		["KEY = VALUE"] = {
			{ 'return { D,\n "size": 3 }', 2 }, { "return { D, etcd = { 'token' : 'hunter2' } }", 1 },
			{ 'return { D, etcd = {\n token: "hunter2" } }', 2 }, { "return { D, size:3 }", 1 },
			{ 'return { D, "size" = 3 }', 1 }, { '{ "discover": "hunter2" }', 1 }, { "etcd:\n  token: hunter2\n", 2 },
			{ 'return {\n discover: static { "10.0.0.1" } }', 2 }, { 'return { D, output = { "/run/x" = "env" } }', 1 },
			{ 'return { D, etcd = { ["token"]: "hunter2" } }', 1 },
		},
		["write true"] = { { "return { D,\n finish = True }", 2 }, { "return { D, finish = TRUE }", 1 },
			{ "return { D, finish = yes }", 1 }, { "return { D, finish = on }", 1 } },
		["write ~= instead"] = { { 'if args.a != "hunter2" then end', 1 } },
		["write `and`"] = { { "local a = 1\nif a && a then end", 2 } }, ["write `or`"] = { { "return 1 || 2", 1 } },
		["write `not`"] = { { "if !args.a then end", 1 } }, ["x = x + 1"] = { { "local n = 0\nn += 1", 2 } },
		["write == instead"] = { { "return 1 === 2", 1 } }, ["`elseif`"] = { { "if 1 then\nelif 2 then end", 2 } },
		["then ... end"] = { { "if 1 == 2:\n return", 1 } },
		["write false"] = { { "return { D, finish = False }", 1 }, { "return { D, finish = no }", 1 } },
		["write nil"] = { { "return { D, size = None }", 1 }, { "return { D, size = null }", 1 } },
		["straight quotes"] = {
			{ "return { D,\n etcd = { token = “hunter2” } }", 2 }, { "return { D, etcd = { token = ‘hunter2’ } }", 1 },
			{ 'return { D, etcd = { token = "hunter2” },\n}', 1 }, { "return { D, etcd = { token = „hunter2“ } }", 1 },
			{ "return { D, etcd = { token = `hunter2` } }", 1 },
		},
		["non-breaking space"] = { { "return { D,\n\u{A0}size = 3 }", 2 } },
		["a list is written in braces"] = { { 'return { D,\n exec = ["etcd", "hunter2"] }', 2 },
			{ 'return { discover = static ["10.0.0.1", "10.0.0.2"] }', 1 } },
		["put it in quotes"] = { { "return { discover = static { 10.0.0.1 } }", 1 }, { "return { D, timeout = 10m }", 1 },
			{ "return { D, etcd = { token = 2hunter2 } }", 1 } },
		["one string for each"] = {
			{ 'return { discover = static { "10.0.0.1, 10.0.0.2" } }', 1 },
			{ 'return { discover = static { "a.example b.example" } }', 1 },
			{ 'return { discover = static { "10.0.0.1;10.0.0.2", "10.0.0.3" } }', 1 },
			{ 'return { discover = static "10.0.0.1,10.0.0.2" }', 1 },
			{ 'return { discover = static { { address = "10.0.0.1,10.0.0.2" } } }', 1 },
			{ 'return { discover = static { "a=http://u:hunter2@10.0.0.1:2380,b=http://10.0.0.2:2380" } }', 1 },
		},
		["register = { route53 { ... } }"] = { { 'return { D,\n register = hosts { name = "a.b" } }', 2 },
			{ "return { D, register = function() end }", 1 } },
		-- No advice applies, but Lua would quote the text.
		["unfinished string"] = { { 'return { D, etcd = { token = "hunter2 } }\n', 1 } },
		["invalid escape sequence"] = { { 'return { D, etcd = { token = "hunter2\\q" } }', 1 } },
		["a comma may be missing"] = { { 'return { D, exec = { "etcd" "hunter2" } }', 1 },
			{ "return { D, etcd = { token = my hunter2 } }", 1 }, { 'return { D, exec = { "etcd" [[\nhunter2]] } }', 2 },
			{ 'local n = #args -- "a": “b” # c\nreturn { D, exec = { "a: “b” # c" }\n size = #args // 2 }', 3 } },
		["unknown name"] = { { "local t = {}\nreturn { D, size = # t + missing }", 2 },
			{ "return { D, state_dir = missing:lower() }", 1 } },
		["declare it with `local"] = { { "count = 3\nreturn { D, size = count }", 1 } },
	}
	for advice, cases in pairs(CASES) do
		for _, case in ipairs(cases) do
			it(("gets the advice %q, without the values: %s"):format(advice, case[1]:gsub("%s+", " ")), function()
				local _, message, code = load(case[1])
				assert.equal("usage", code)
				assert.matches(advice, message, 1, true)
				assert.matches(("^[^\n]*p%%.lua:%d: [^\n]*$"):format(case[2]), message)
				assert.not_matches("hunter2", message)
				assert.not_matches("did you mean", message)
			end)
		end
	end

	it("gets a message for any text", function()
		local pieces = { "#", "//", '"', "'", "[[", "]]", "--", "\\", "\n", "\r", ":", "=", "{", "}", ",", "“", "\xE2", "%", " ",
			"size", "return ", "D", "1", "[=[", " near " }
		math.randomseed(1)
		for _ = 1, 300 do
			local parts = {}
			for i = 1, math.random(12) do parts[i] = pieces[math.random(#pieces)] end
			local loaded, message = load(table.concat(parts))
			assert(loaded or message:find "p%.lua", message)
		end
	end)
end)

-- The rewritten chunk must do what the original does.
-- SPDX-License-Identifier: MIT
local constructors = require "script.constructors"
local fs = require "core.fs"

describe("constructors.rewrite", function()
	-- Returns the chunk, and a list that receives the number of written entries of each list that it builds.
	local function compile(text)
		local rewritten, lists = constructors.rewrite(text)
		local lengths = {}
		local function built(number, list)
			table.insert(lengths, #lists[number])
			return list
		end
		return assert(load(rewritten, "=chunk"))(built, function(...) return ... end), lengths
	end

	for _, case in ipairs {
		{ "return { 1, 2; 3, }", { 3 } },
		{ "return {}, { a = 1, ['b'] = 2 }", {} },
		{ "local a = 1 return { a == 1, a ~= 1, a <= 1, b = a }", { 3 } },
		{ "return { { 1 }, { 2, { 3, 4, 5 } } }", { 1, 3, 2, 2 } },
		{ [[return { "},\"{", '\\', "a\z
			b" }]], { 3 } },
		{ "return { [[,}]], [==[]],]==], [ [[k]] ] = 1 }", { 2 } },
		{ "return { 1, -- }, {\n 2 --[[ , ]] --[=[ ]] , ]=] } -- {", { 2 } },
		{ "return { 1, -- old line ending\r 2 }", { 2 } },
		{ "return { (function(a, b) local c, d = 1, 2; if a then return c, d elseif b then end repeat until 1 end)() }",
			{ 1 } },
		{ "return { select(2, 'a', 'b', 'c') }", { 1 } },
		{ "return { ... }, { ..., 1 }", { 1, 2 } },
		{ "local n = 0 local t = { 1 } (function() n = 1 end)() return t, n", { 1 } },
		{ "local function f(t) return function(x) return t, x end end return f { 1 } (2)", { 1 } },
		{ "local function f(t) return function(x) return t, x end end return f { 1 } { 2 }", { 1, 1 } },
		{ "local comment, string = 1, 2 return { comment, string, 1e-3, 0x1p+1, 1 .. 2 }", { 5 } },
		{ "local _ENV = {} return#{1}", { 1 } },
		{ "local t = {\n1,\n}\nerror 'here'", { 1 } },
	} do
		local text, expected = table.unpack(case)
		it("keeps the meaning of " .. text:gsub("%s+", " "), function()
			local chunk, lengths = compile(text)
			assert.same({ pcall(assert(load(text, "=chunk")), "x", "y") }, { pcall(chunk, "x", "y") })
			assert.same(expected, lengths)
		end)
	end

	it("rewrites every built-in provider to valid Lua", function()
		local names = assert(fs.list "lua/providers")
		assert.is_true(#names > 10)
		for _, name in ipairs(names) do
			if name:find "%.lua$" then compile(assert(fs.read("lua/providers/" .. name))) end
		end
	end)
end)

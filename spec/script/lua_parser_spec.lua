-- The parser behind `check`, against Lua's own compiler.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local lua_parser = require "script.lua_parser"

local agrees_with_compiler = dofile "tools/fuzz/lua_parser.lua"

describe("lua_parser", function()
	it("finds the same globals as the compiler", function()
		agrees_with_compiler(assert(fs.read "tools/fuzz/corpus/lua_parser/statements"))
		for _, name in ipairs(assert(fs.list "examples")) do
			if name:find "%.lua$" then agrees_with_compiler(assert(fs.read("examples/" .. name))) end
		end
	end)

	local function grouped(node)
		if node.tag == "literal" then return tostring(node.value) end
		return node[2] and ("(%s %s %s)"):format(grouped(node[1]), node.operator, grouped(node[2]))
			or ("(%s %s)"):format(node.operator, grouped(node[1]))
	end

	for text, expected in pairs {
		["not 1 == 2"] = "((not 1) == 2)", ["1 or 2 and 3 < 4"] = "(1 or (2 and (3 < 4)))",
		["-1 ^ 2 ^ 3"] = "(- (1 ^ (2 ^ 3)))", ["1 .. 2 .. 3 - 4 - 5"] = "(1 .. (2 .. ((3 - 4) - 5)))",
		["0xe+1"] = "(14 + 1)", ["1e+1"] = "10.0",
	} do
		it("groups " .. text, function()
			local nodes = lua_parser.parse("return " .. text)
			assert.equal(expected, grouped(nodes[#nodes][1]))
		end)
	end
end)

-- Which lines of a log count as raw Lua errors. The messages are the interpreter's own.
-- SPDX-License-Identifier: MIT
local lua_errors = require "spec.support.lua_errors"

describe("lua_errors.find", function()
	for _, source in ipairs {
		"return x.y", "x()", "return 1 < x", "return x .. ''", "return #false", "return x + 1", "return 'a' + 1",
		"return 1 // 0", "return 1 % 0", "return 1.5 | 0", "string.rep()", "string.format('%d', 1.5)",
		"string.format('%y', 1)", "for _ = 1, x do end", "for _ in x do end", "return { [x] = 1 }", "table.concat { {} }",
		"string.find('a', '[')", "string.gsub('a', 'a', '%')", "string.gsub('a', 'a', { a = {} })", "assert(x)",
		"local _ <close> = 1",
	} do
		it("finds the error of `" .. source .. "`", function()
			local line = "etcd-bootstrap: warn: " .. select(2, pcall(assert(load(source, "@lua/a.lua", "t", _G))))
			assert.equal(line, lua_errors.find("before\n" .. line .. "\nafter\n"))
		end)
	end

	it("finds any error that nothing caught", function()
		assert.equal("uncaught", lua_errors.find(debug.traceback "uncaught"))
	end)

	it("ignores a script's deliberate error, and ordinary messages", function()
		assert.is_nil(lua_errors.find [[
			error: Lua error in exec: policy.lua:3: oh
			error: policy.lua:3: unknown name "print"
			warn: the last attempt to restore backup b failed
		]])
	end)
end)

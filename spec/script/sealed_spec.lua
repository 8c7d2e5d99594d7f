-- A twin of a table can be used like the table, and nothing that is done to it reaches the table.
-- SPDX-License-Identifier: MIT
local sealed = require "script.sealed"

describe("a sealed table", function()
	local own, twin
	before_each(function()
		own = setmetatable({ 1, 2, name = "x", inner = { list = { 7 } }, secret = 3 }, {
			__index = { inherited = "i" }, __call = function(_, a, b) return a + b, "more" end,
		})
		twin = sealed.of(own, "lib", { hidden = { secret = "use name" } })
	end)

	it("is read, listed, measured and called like the table", function()
		assert.same({ "x", "i", 7, 2 }, { twin.name, twin.inherited, twin.inner.list[1], #twin })
		assert.same({ 5, "more" }, { twin(2, 3) })
		local keys = {}
		for key in pairs(twin) do keys[key] = true end
		assert.same({ true, true, name = true, inner = true }, keys)
		assert.equal("late b", sealed.of(setmetatable({}, { __index = function(_, key) return "late " .. key end }), "lib").b)
		assert.equal("text", sealed.of("text", "lib"))
	end)

	it("is listed as the table lists itself", function()
		local listed = {}
		for key, inner in pairs(sealed.of(setmetatable({}, { __pairs = function() return next, { late = { 1 } } end }), "lib")) do
			listed[key] = pcall(function() inner[1] = 2 end)
		end
		assert.same({ late = false }, listed)
	end)

	it("cannot be changed, at any depth, nor by way of its metatable", function()
		assert.error_matches(function() twin.name = "y" end, "^cannot assign lib.name: it is read%-only")
		assert.error_matches(function() twin.inner.list[1] = 8 end, "cannot assign lib.inner.list.1")
		for _, inner in pairs(twin.inner) do assert.error_matches(function() inner[1] = 8 end, "cannot assign lib.inner.list.1") end
		assert.is_false(getmetatable(twin))
		assert.same({ "x", 7 }, { own.name, own.inner.list[1] })
	end)

	it("says what to do instead of using what is not for policies", function()
		assert.error_matches(function() return twin.secret end, "^lib.secret is not available to scripts: use name")
	end)

	it("is the same one each time, and known as one", function()
		assert.equal(twin, sealed.of(own, "lib"))
		assert.same({ true, false, false }, { sealed.is(twin), sealed.is(own), sealed.is "text" })
	end)

	it("can be called without the call being made", function()
		local answer
		local called = sealed.of(setmetatable({}, { __call = function() return "made" end }), "lib", { intercept = function() return answer end })
		assert.equal("made", called())
		answer = "instead"
		assert.equal("instead", called())
	end)
end)

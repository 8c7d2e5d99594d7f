-- The functions of a policy file: nothing that they do or return gets out of the call that makes them.
-- SPDX-License-Identifier: MIT
local guarded = require "script.guarded"
local sealed = require "script.sealed"

describe("guarded", function()
	it("copies tables deeply, one that has itself in it too, without their metatables", function()
		local one = setmetatable({ list = { 1, { 2 } } }, { __index = { secret = 1 } })
		one.me = one
		local twin = guarded.copy(one)
		assert.same({ 1, { 2 } }, twin.list)
		assert.not_equal(one.list, twin.list)
		assert.equal(twin, twin.me)
		assert.is_nil(getmetatable(twin))
		assert.equal(7, guarded.copy(7))
	end)

	it("makes plain tables of what was returned, and refuses those that have no end", function()
		local shared = sealed.of({ a = 1 }, "shared")
		local given = setmetatable({ 1, { b = shared } }, { __pairs = error, __index = error })
		local plain = guarded.plain(given)
		assert.same({ 1, shared }, { plain[1], plain[2].b })
		assert.is_nil(getmetatable(plain))
		local circle, long = {}, {}
		circle[1] = circle
		for i = 1, 1000001 do long[i] = i end
		for words, value in pairs { ["nested too deeply"] = circle, ["too many entries"] = long, ["a table as a key"] = { [{}] = 1 } } do
			local made, why = guarded.plain(value)
			assert.is_nil(made)
			assert.matches(words, why)
		end
	end)

	it("hands out what a function returned, or why not, in one line and with a code that is known", function()
		local function call(...)
			local results = table.pack(...)
			return { guarded.call("f", function() return table.unpack(results, 1, results.n) end) }
		end
		assert.same({ { 1 }, "more" }, call({ 1 }, "more"))
		assert.same({ nil, "no answer yet", "timeout" }, call(nil, "no\nanswer\tyet", "timeout"))
		assert.same({ nil, "no", "usage" }, call(nil, "no", "odd"))
		assert.same({}, call(nil))
		for words, why in pairs { ["nil and a table; the second value must be"] = {}, ["nil and an empty string; the second value must be"] = "",
			["nil and 7; the second value must be"] = 7 } do
			local answer = call(nil, why)
			assert.matches("^f %(.*guarded_spec.lua:%d+%) returned " .. words, answer[2])
			assert.equal("usage", answer[3])
		end
		assert.is_true(#call(nil, ("word "):rep(1000))[2] < 2010)
	end)

	it("tells what a function raised, and where it is if that does not say it", function()
		local _, why, code = guarded.call("f", function() error "oh" end)
		assert.matches("^Lua error in f: .*guarded_spec.lua:%d+: oh$", why)
		assert.equal("usage", code)
		_, why = guarded.call("f", function() error {} end)
		assert.matches("^Lua error in f %(.*guarded_spec.lua:%d+%): a table was raised", why)
	end)

	it("gives a function that only computes copies of its arguments", function()
		local facts = { list = { 1 } }
		assert.equal(2, guarded.pure("f", function(f)
			table.insert(f.list, 2)
			return #f.list
		end, facts))
		assert.same({ 1 }, facts.list)
	end)

	it("says whose result was no good", function()
		local function f() end
		local function reader(...)
			local results = table.pack(...)
			return function() return table.unpack(results, 1, results.n) end
		end
		assert.equal("made", guarded.read("f", f, reader "made", {}))
		assert.same({ nil, "no", "timeout" }, { guarded.read("f", f, reader "made", nil, "no", "timeout") })
		local _, why, code = guarded.read("f", f, reader "made", nil)
		assert.matches("returned nothing; it must return a result", why)
		assert.equal("usage", code)
		_, why, code = guarded.read("f", f, reader(nil, "a list expected"), {})
		assert.matches("^f %(.*guarded_spec.lua:%d+%): a list expected$", why)
		assert.equal("usage", code)
		assert.equal("parse", (select(3, guarded.read("f", f, reader(nil, "cut", "parse"), {}))))
	end)
end)

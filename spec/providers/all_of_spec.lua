-- Several providers at once.
-- SPDX-License-Identifier: MIT
local all_of = require "providers.all_of"
local inventory = require "sdk.inventory"
local static = require "providers.static"

describe("all_of", function()
	-- A provider that gives this list, and is told whether it may lack this machine.
	local function part(t)
		return function(ask)
			assert.is_true(ask.part)
			t.self = t.self or false
			return inventory(t)
		end
	end

	local function one(id, n) return { id = id, address = "198.51.100." .. n } end

	it("is all machines of all, complete if all are", function()
		local list = assert(all_of {
			part { instances = { one("b", 2), one("c", 3) }, desired = 2, complete = false, why = "b is odd", source = "y" },
			part { instances = { one("a", 1) }, self = "a", desired = 1, complete = true, lag = 15, source = "x" },
		} {})
		assert.same({ 3, "a", 3, false, "b is odd", 15, "x, y", "unknown" }, { #list.instances, list.self, list.desired,
			list.complete, list.why, list.lag, list.source, list.gone })
	end)

	it("keeps what the parts say about a scale-down", function()
		local list = assert(all_of {
			part { instances = { one("a", 1) }, self = "a" },
			part { instances = { one("b", 2) }, size_setting = "`replicas`", former_volumes = { "v" }, scaled_away = { "7" } },
			part { instances = { one("c", 3) }, former_volumes = { "w" }, scaled_away = { "8" } },
		} {})
		assert.same({ "`replicas`", { "v", "w" }, { "7", "8" } }, { list.size_setting, list.former_volumes, list.scaled_away })
	end)

	it("is complete where every part is, and asks each for the members without a machine", function()
		local asked = {}
		local function whole(list)
			return function(ask)
				table.insert(asked, ask.missing)
				return inventory(list)
			end
		end
		local missing = { { name = "x" } }
		local list = assert(all_of { whole { instances = { one("a", 1) }, self = "a", complete = true },
			whole { instances = { one("b", 2) }, self = false, complete = true } } { missing = missing })
		assert.same({ true, { missing, missing } }, { list.complete, asked })
	end)

	it("needs this machine in one of them, and every one of them", function()
		local _, why, code = all_of { part { instances = { one("a", 1) } }, static { one("b", 2) } } {}
		assert.equal("parse", code)
		assert.truthy(why:find("no listed instance has one of this node's", 1, true), why)
		_, why, code = all_of { part { instances = { one("a", 1) }, self = "a" }, function() return nil, "down", "timeout" end } {}
		assert.same({ "down", "timeout" }, { why, code })
	end)

	it("tells each of them whether it may change anything", function()
		for _, acts in ipairs { true, false } do
			local told
			assert(all_of { function(ask)
				told = ask.acts
				return inventory { instances = { one("a", 1) }, self = "a" }
			end } { acts = acts or nil })
			assert.equal(acts or nil, told)
		end
	end)

	it("has a machine once that two groups of one cloud list, as the one says that it is in", function()
		local words = { leaving = { live = "live", booting = "booting", unknown = "unknown", dead = "dead", leaving = "leaving" },
			dead = { dead = "dead" } }
		local function told(first, second)
			local function of(state) return { one("a", 1), { id = "b", address = "198.51.100.2", state = state } } end
			return all_of { part { instances = of(first), self = "a" }, part { instances = { of(second)[2] } } } {}
		end
		for outside, pairs_ in pairs(words) do
			for inside, expected in pairs(pairs_) do
				for _, list in ipairs { assert(told(outside, inside)), assert(told(inside, outside)) } do
					assert.same({ 2, expected }, { #list.instances, list.instances[2].state })
				end
			end
		end
		local _, why = told("live", "live")
		assert.truthy(why:find("two instances have the id", 1, true), why)
	end)

	it("refuses one address in two clouds", function()
		local _, why = all_of { part { instances = { one("a", 1) }, self = "a" }, part { instances = { one("b", 1) } } } {}
		assert.truthy(why:find("have the same address", 1, true), why)
	end)

	local missing = { missing = { { name = "x" }, { name = "b" }, { name = "" } } }
	for what, case in pairs {
		["all have"] = { { "x" }, { "x" }, { "x" } },
		["one has, and another cannot say"] = { { "x" }, nil, {} },
		["one has, and another was asked and does not say so"] = { { "x" }, {}, {} },
		["nobody has"] = { {}, {}, {} },
		["one has, and another lists"] = { { "b" }, {}, {} },
	} do
		it("has forgotten a machine that " .. what, function()
			local list = assert(all_of { part { instances = { one("a", 1) }, self = "a", forgotten = case[1] },
				part { instances = { one("b", 2) }, forgotten = case[2] } } (missing))
			assert.same(case[3], list.forgotten)
		end)
	end

	it("counts a list that a person wrote as one that knows who is gone", function()
		local list = assert(all_of { part { instances = { one("a", 1) }, self = "a", forgotten = { "x" } }, static { one("b", 2) } } (missing))
		assert.same({ { "x" }, "unknown" }, { list.forgotten, list.gone })
	end)

	it("has not forgotten who stands in such a list by name or by id, nor a member without a name", function()
		local mine = static { one("a", 1), self = "a" }
		for _, listed in ipairs { one("b", 2), { id = "i-2", name = "b", address = "198.51.100.2" }, { id = "b", name = "two", address = "198.51.100.2" } } do
			assert.same({ "x" }, assert(all_of { mine, static { listed } } (missing)).forgotten)
		end
	end)

	it("says what is wrong in the policy", function()
		for _, wrong in ipairs { {}, { static }, { function() end, x = 1 } } do
			assert.error_matches(function()
				local made = all_of(wrong)
				return made
			end, "all_of: expected a list of providers")
		end
	end)
end)

-- The pages on safety and decision rules agree with the code, and their examples work.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local gate = require "core.gate"
local scratch = require "spec.support.scratch"
local steady = require "policies.steady"
local testing = require "testing"

local safety = assert(fs.read "docs/reference/safety.md")
local decisions = assert(fs.read "docs/reference/decision-rules.md")

local function load_example(page)
	local dir = scratch.new()
	local policy = testing.load(dir:write("policy.lua", page:match "```lua\n(.-)```"))
	dir:remove()
	return policy
end

-- Returns the fields of a class in lua/types.lua, as a set.
local function fields(class)
	local set, current = {}, nil
	for line in io.lines "lua/types.lua" do
		current = line:match "^%-%-%-@class ([%w.]+)" or current
		local field = current == class and line:match "^%-%-%-@field ([%w_]+)"
		if field then set[field] = true end
	end
	assert(next(set), class)
	return set
end

describe("the safety page", function()
	it("lists the gate's rules in order", function()
		local documented, actual = {}, {}
		for name in safety:match "\n| Rule .-\n\n":gmatch "\n| `(.-)`" do table.insert(documented, name) end
		for i, rule in ipairs(gate.rules()) do actual[i] = rule.name end
		assert.same(actual, documented)
	end)

	it("has a valid marker policy", function()
		assert.is_function(load_example(safety).marker.read)
	end)
end)

describe("the decision rules page", function()
	it("lists steady's rules in order", function()
		local index = 3 -- the supervisor's three rows are described in the text
		for row, file, name in decisions:gmatch "\n| (%d+) | `(%l+)%.([%l_]+)`" do
			index = index + 1
			local module = require(file == "plan" and "sdk.plan" or "policies.rules." .. file)
			assert.same({ tonumber(row), module[name] }, { table.unpack(steady.rows[index], 1, 2) })
			assert.equal(file .. "." .. name, steady.rows[index].name)
		end
		assert.equal(#steady.rows, index)
	end)

	it("has an example that keeps other zones out", function()
		local policy = load_example(decisions)
		for zone, action in pairs { a = "claim", b = "standby" } do
			assert.equal(action, policy.decide(testing.facts { me = "n", machines = { n = { state = "live", zone = zone } } }).action)
		end
	end)

	it("names every fact and its fields", function()
		local documented, rows = {}, {}
		for names, row in decisions:match "\n| Fact .-\n\n":gmatch "\n|(.-)|([^\n]*)" do
			for name in names:gmatch "`(.-)`" do documented[name], rows[name] = true, row end
		end
		assert.same(fields "Facts", documented)
		for fact, class in pairs { me = "Me", inventory = "Inventory", probes = "Probe", cluster = "Cluster", data_dir = "DataDir",
			founding = "Founding", roll_call = "RollCall", journal = "Journal", history = "Step" } do
			for field in pairs(fields(class)) do assert.matches("%f[%w_]" .. field .. "%f[^%w_]", rows[fact]) end
		end
	end)
end)

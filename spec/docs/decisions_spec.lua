-- The pages on safety and decision rules agree with the code, and their examples work.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local gate = require "core.gate"
local scratch = require "spec.support.scratch"
local steady = require "policies.steady"
local testing = require "testing"

local safety = assert(fs.read "docs/guides/cluster-identity.md")
local decisions = assert(fs.read "docs/reference/decision-rules.md")
local gate_rules = assert(fs.read "docs/reference/safety.md")

local function load_example(page)
	local dir = scratch.new()
	local policy = testing.load(dir:write("policy.lua", page:match "```lua\n(.-)```"))
	dir:remove()
	return policy
end

describe("the safety page", function()
	it("has a valid marker policy", function()
		assert.is_function(load_example(safety).marker.read)
	end)
end)

describe("the decision rules page", function()
	it("lists the gate's rules in order", function()
		local documented, actual = {}, {}
		for name in gate_rules:match "\n| Rule .-\n\n":gmatch "\n| `(.-)`" do table.insert(documented, name) end
		for i, rule in ipairs(gate.rules()) do actual[i] = rule.name end
		assert.same(actual, documented)
	end)

	it("names the rules that cannot be overridden", function()
		local documented, actual = {}, {}
		for name in gate_rules:match "disables any rule but(.-)%.":gmatch "`(.-)`" do table.insert(documented, name) end
		for _, rule in ipairs(gate.rules()) do actual[#actual + 1] = not rule.override and rule.name or nil end
		assert.same(actual, documented)
	end)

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
end)

-- The catalog of `make chaos SCENARIO=mistakes` follows the policy's schema.
-- SPDX-License-Identifier: MIT
local catalog = require "tools.chaos.scenarios.mistakes.catalog"
local generator = require "tools.chaos.scenarios.mistakes.generator"
local policy = require "tools.chaos.scenarios.mistakes.policy"
local scenarios = require "tools.chaos.scenarios"
local schema = require "config.schema"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"

describe("the mistakes scenario", function()
	it("misspells every policy key, and has a wrong value for it", function()
		local made = {}
		for _, mistake in ipairs(catalog.list { tls = "issued", auth = true, version = "3.5" }) do
			made[mistake.kind .. " " .. mistake.target] = true
		end
		for above, fields in pairs(schema.tables) do
			for key in pairs(fields) do
				local path = above == "" and key or above .. "." .. key
				assert.is_true(made["misspelt " .. path], path)
				assert.is_true(made["wrong " .. path] or made["removed " .. path], path .. " needs a value in BY_KEY")
			end
		end
	end)

	it("prints sequences that parse again and give a policy file", function()
		for seed = 1, 20 do
			local setup, steps = sequence.setup(seed), generator.steps(seed, 10)
			local description, parsed = scenarios.split(scenarios.join(sequence.describe(setup), steps))
			assert.same({ setup, steps }, { sequence.parse(description), parsed })
			for _, step in ipairs(steps) do
				local tree = catalog.policy(setup, sequence.step(step))
				assert(load(policy.text(tree, { node = "/n", shared = "/s", addresses = { a = "1", b = "2", c = "3" } })))
			end
		end
	end)
end)

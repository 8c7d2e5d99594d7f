-- Nodes that begin empty, with a package's etcd, in a hand-built cluster or beside another cluster, and whose lists
-- differ for a while. They must become one cluster, and no other. generator.lua describes the sequences.
-- SPDX-License-Identifier: MIT
local changes = require "tools.chaos.scenarios.adoption.changes"
local generator = require "tools.chaos.scenarios.adoption.generator"
local invariants = require "tools.chaos.scenarios.adoption.invariants"
local methods = require "tools.chaos.scenarios.adoption.trial"
local origins = require "tools.chaos.scenarios.adoption.origins"

---@type ChaosScenario
local scenario = { setup = generator.setup, describe = generator.describe, parse = generator.parse, steps = 3,
	methods = methods, start = methods.prepare, tmpfs = true,
	needs_namespaces = "because every packaged etcd listens on localhost:2380" }

---@param trial AdoptionTrial
function scenario.generate(trial, step)
	for _, text in ipairs(generator.steps(trial.setup, trial.steps)) do step(text) end
end

---@param trial AdoptionTrial
function scenario.play(trial, text)
	local action, variant, nodes = text:match "^%S+", text:match " (%a%a+)$", {}
	for name in text:gmatch " (%a)%f[%A]" do table.insert(nodes, trial:node(name)) end
	local play = origins[action] or changes[action] or error("unknown step: " .. text, 0)
	if changes[action] and not trial.members[1] or play(trial, nodes, variant) == "skipped" then return "skipped" end
	trial:count("steps", action)
	if trial.members[1] then invariants.one_cluster(trial) end
end

return scenario

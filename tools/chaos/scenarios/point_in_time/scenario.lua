-- Faults on a cluster with `backup.continuous`, after which every restore to a point must be true. Three seeds in four
-- compare the data (exports.lua), and the fourth compares times (times.lua). Each has its own faults, one per step.
-- SPDX-License-Identifier: MIT
local exports = require "tools.chaos.scenarios.point_in_time.exports"
local lists = require "tools.chaos.lists"
local times = require "tools.chaos.scenarios.point_in_time.times"

local SETUPS = {
	{ name = "authentication, compression and encryption", test = exports, auth = true, compress = true, encrypt = true },
	{ name = "authentication", test = exports, auth = true },
	{ name = "no authentication", test = exports },
	{ name = "wrong clocks and store outages", test = times },
}

---@type ChaosScenario
local scenario = { steps = 8 }

function scenario.setup(seed) return (lists.by_seed(SETUPS, seed)) end
function scenario.describe(setup) return setup.name end
function scenario.start(trial) trial.setup.test.start(trial) end
function scenario.play(trial, _, fault) trial.setup.test.play(trial, fault) end
function scenario.finish(trial) trial.setup.test.finish(trial) end

function scenario.generate(trial, step)
	for _, fault in ipairs(trial.faults) do step(table.unpack(fault)) end
end

return scenario

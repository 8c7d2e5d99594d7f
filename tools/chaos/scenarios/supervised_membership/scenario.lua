-- The membership scenario under `supervise`, with the faults that only a supervisor meets. Further steps then provoke
-- each operation of operations.lua that those faults have not led to.
-- SPDX-License-Identifier: MIT
local faults = require "tools.chaos.scenarios.supervised_membership.faults"
local generator = require "tools.chaos.scenarios.supervised_membership.generator"
local invariants = require "tools.chaos.scenarios.supervised_membership.invariants"
local membership = require "tools.chaos.scenarios.membership.scenario"
local operations = require "tools.chaos.scenarios.supervised_membership.operations"
local pki = require "spec.integration.pki"
local settings = require "tools.chaos.settings"
local world = require "spec.integration.world"

local BACKUP = "{ to = directory { path = %q }, every = 3, keep = 1000 }"

---@type ChaosScenario
local scenario = { describe = membership.describe, play = membership.play, methods = membership.methods,
	losses = membership.losses }

function scenario.setup(seed)
	local size = settings.SIZE or 3
	local schedule = generator.schedule(seed, size)
	return { command = "supervise", size = size, tls = seed % 2 == 1, schedule = schedule,
		steps = { { name = "random faults", sequences = schedule } } }
end

function scenario.start(trial)
	local share = trial.fleet.share
	trial.setting, trial.reached = trial.world.root .. "/setting", {}
	world.write(trial.setting, "128")
	if trial.setup.tls then pki.self_issuing(trial.world, "lifetime = 12") end
	trial:defer(function() operations.tally(trial) end)
	membership.start(trial, {
		flag = ('"--max-txn-ops=" .. fs.read %q'):format(trial.setting),
		policy = function(node)
			return { notice = faults.notice(node), backup = BACKUP:format(share:path(node.name) .. "/backups") }
		end,
	})
end

function scenario.generate(trial, step)
	membership.generate(trial, step, operations.reach)
end

function scenario.finish(trial)
	membership.finish(trial)
	invariants.check(trial)
end

return scenario

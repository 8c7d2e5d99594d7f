-- Nodes under `run` boot, crash, pause, lose disks, are partitioned and replaced, and get stale or partial instance
-- lists, while a client writes. All of that is one step, since the faults overlap. invariants.lua lists the checks.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.membership.generator"
local invariants = require "tools.chaos.scenarios.membership.invariants"
local settings = require "tools.chaos.settings"
local world = require "spec.integration.world"

local DIRECTORY = world.here .. "/tools/chaos/scenarios/membership"
local KEEP = [[{ defrag = { min_size = 1000000 }, restart_hung = 2, resize = true, repair = true, verify = 5,
	rollout = true, interval = 0.5, lease = 3, listen = false, stop_timeout = 20, restart = { 0.2, 1 } }]]

---@class MembershipSetup: ChaosSetup
---@field size integer
---@field schedule table  see generator.lua
---@field tls boolean?  with short-lived issued certificates

---@type ChaosScenario
local scenario = { methods = require "tools.chaos.scenarios.membership.trial", finish = invariants.check_removals,
	losses = { lost = true, rivals = true } }

---@return MembershipSetup
function scenario.setup(seed)
	local size = settings.SIZE or 3
	return { command = "run", size = size, schedule = generator.schedule(seed, size) }
end

---@param setup MembershipSetup
function scenario.describe(setup)
	return ("%d nodes under %s%s"):format(setup.size, setup.command, setup.tls and " with TLS" or "")
end

-- With BREAK, the test build runs without that rule, and with a policy that proposes what the rule would refuse.
local function node_options()
	return settings.BREAK and { env = { ETCD_BOOTSTRAP_PATH = DIRECTORY },
		wrap = { settings.BUILD .. "/test/etcd-bootstrap", "lua", DIRECTORY .. "/broken.lua", settings.BREAK } } or {}
end

---@param trial MembershipTrial
---@param extra {flag: string, policy: fun(node: ChaosNode): table}?  Lua source of an etcd flag, and of policy keys
function scenario.start(trial, extra)
	local policy, exec = trial.world.policy, { ("%q"):format(world.etcd), '"--logger=zap"' }
	exec[#exec + 1] = trial.setup.schedule.snapshots and '"--snapshot-count=60"' or nil
	exec[#exec + 1] = extra and extra.flag
	policy.keep, policy.finish, policy.interval, policy.timeout = KEEP, "true", "0.3", "45"
	policy.exec = ("{ %s }"):format(table.concat(exec, ", "))
	policy.decide = settings.BREAK and ('require "careless"(%q)'):format(settings.BREAK)
	function trial.node_options(node)
		local options = node_options()
		options.policy = extra and extra.policy(node)
		return options
	end
	trial:create_nodes()
end

---@param trial MembershipTrial
function scenario.generate(trial, step)
	for i, acts in ipairs(trial.setup.schedule) do
		for _, act in ipairs(acts) do trial:log("planned in sequence %d: %s", i, generator.describe(act)) end
	end
	step("random faults", function() trial:play_all(trial.setup.schedule) end)
end

---@param inject fun()
function scenario.play(trial, _, inject)
	inject()
	invariants.check_convergence(trial)
end

return scenario

-- Nodes under `run` boot, crash, pause, lose disks, are partitioned and replaced, and get stale or partial instance
-- lists, while a client writes. All of that is one step, since the faults overlap. deployments.lua has the steps
-- before and after it, and invariants.lua lists the checks.
-- SPDX-License-Identifier: MIT
local deployments = require "tools.chaos.scenarios.membership.deployments"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.membership.generator"
local invariants = require "tools.chaos.scenarios.membership.invariants"
local operator = require "tools.chaos.scenarios.membership.operator"
local settings = require "tools.chaos.settings"
local world = require "spec.integration.world"

local DIRECTORY = world.here .. "/tools/chaos/scenarios/membership"
local KEEP = [[{ defrag = { min_size = 1000000 }, restart_hung = 2, resize = true, repair = true, verify = 5,
	rollout = true, interval = 0.5, lease = 3, listen = false, stop_timeout = 20, restart = { 0.2, 1 } }]]
-- An instance that is merely missing must be so for longer than a list can be stale.
local DECIDE = ("steady { evict_after = 1, evict_gone_after = %d }"):format(generator.LAG)
local TRAITS = { { "tls", " with TLS" }, { "ec2", ", listed as on EC2" }, { "no_finish", ", without finish" },
	{ "hidden", ", data_dir = false" }, { "marker", ", with a marker" } }

---@class MembershipSetup: ChaosSetup, MembershipDeployment
---@field size integer
---@field schedule table  see generator.lua
---@field steps {name: string, sequences: MembershipAct[][]}[]
---@field tls boolean?  with short-lived issued certificates

---@type ChaosScenario
local scenario = { methods = require "tools.chaos.scenarios.membership.trial", losses = { lost = true, rivals = true } }

---@return MembershipSetup
function scenario.setup(seed)
	return deployments.setup(seed, settings.SIZE)
end

---@param setup MembershipSetup
function scenario.describe(setup)
	local text = ("%d nodes under %s"):format(setup.size, setup.command)
	for _, trait in ipairs(TRAITS) do text = text .. (setup[trait[1]] and trait[2] or "") end
	return text
end

-- Returns the path of a program that gives etcd a data directory that etcd-bootstrap does not know of.
local function write_wrapper(node)
	local path = node.dir .. "/etcd"
	local script = ('#!/bin/sh\nETCD_DATA_DIR="${0%%/*}/data" exec %q "$@"\n'):format(world.etcd)
	assert(fs.write(path, script, { mode = "0755" }))
	return path
end

-- With BREAK, the test build runs without that rule.
local function node_options(setup, node, extra)
	local exec = { ("%q"):format(setup.hidden and write_wrapper(node) or world.etcd), '"--logger=zap"' }
	exec[#exec + 1] = setup.schedule.snapshots and '"--snapshot-count=60"' or nil
	exec[#exec + 1] = extra and extra.flag
	local policy = extra and extra.policy(node) or {}
	policy.exec = ("{ %s }"):format(table.concat(exec, ", "))
	if setup.hidden then policy.state_dir = ("%q"):format(node.data .. ".state") end
	if setup.ec2 then policy.discover = ('require "ec2" { file = %q, self = %q }'):format(node.list, node.name) end
	return { policy = policy, etcd = setup.hidden and { data_dir = "false" }, env = { ETCD_BOOTSTRAP_PATH = DIRECTORY },
		wrap = settings.BREAK
			and { settings.BUILD .. "/test/etcd-bootstrap", "lua", DIRECTORY .. "/broken.lua", settings.BREAK } }
end

---@param trial MembershipTrial
---@param extra {flag: string, policy: fun(node: ChaosNode): table}?  Lua source of an etcd flag, and of policy keys
function scenario.start(trial, extra)
	local policy, setup = trial.world.policy, trial.setup
	policy.keep, policy.finish, policy.interval, policy.timeout = KEEP, tostring(not setup.no_finish), "0.3", "45"
	if trial.seed % 5 == 0 then policy.interval = false end -- the default, with which early passes matter most
	policy.decide = settings.BREAK and ('require "careless"(%q)'):format(settings.BREAK) or DECIDE
	if setup.marker then
		policy.found, policy.marker = '"refused"', ("file { path = %q }"):format(trial.world.root .. "/marker.json")
	end
	function trial.node_options(node) return node_options(setup, node, extra) end
	trial:create_nodes()
end

---@param trial MembershipTrial
---@param more fun(trial: MembershipTrial, step: ChaosStep)?  plays further steps before the last one
function scenario.generate(trial, step, more)
	for _, planned in ipairs(trial.setup.steps) do
		for i, acts in ipairs(planned.sequences) do
			for _, act in ipairs(acts) do trial:log("planned in sequence %d: %s", i, generator.describe(act)) end
		end
		step(planned.name, function() trial:play_all(planned.sequences) end)
	end
	if more then more(trial, step) end
	step("simultaneous joins", function() trial:play_all { { { kind = "scale_out", slot = 1, after = 0 } } } end)
end

---@param inject fun()
function scenario.play(trial, _, inject)
	inject()
	local following = not trial.supervised and not settings.BREAK and trial:background(operator.follow_advice, trial)
	invariants.check_convergence(trial)
	if following then following:cancel() end
	invariants.check_removals(trial)
end

---@param trial MembershipTrial
function scenario.finish(trial)
	if not trial.supervised then invariants.check_evictions(trial) end
	invariants.check_removals(trial)
end

return scenario

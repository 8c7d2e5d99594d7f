-- Random sequences of faults and operator commands, checked against invariants.lua. steps.lua describes the steps.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local entries = require "tools.chaos.scenarios.disaster.entries"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.disaster.generator"
local history = require "tools.chaos.scenarios.disaster.history"
local operator = require "tools.chaos.scenarios.disaster.operator"
local sequence = require "tools.chaos.scenarios.disaster.sequence"
local steps = require "tools.chaos.scenarios.disaster.steps"
local store = require "tools.chaos.scenarios.disaster.store"

-- Without the strict check, etcd accepts a new member at once instead of after five seconds.
local ETCD_SETTINGS = [[{ ETCD_HEARTBEAT_INTERVAL = "100", ETCD_ELECTION_TIMEOUT = "700", ETCD_BCRYPT_COST = "4",
	ETCD_STRICT_RECONFIG_CHECK = "false", ETCD_LOG_LEVEL = "error" }]]
local KEEP = [[{ interval = 0.5, lease = 10, listen = "%s:2382", stop_timeout = 20, restart = { 0.2, 1 } }]]

---@type ChaosScenario
local scenario = { setup = sequence.setup, describe = sequence.describe, parse = sequence.parse, steps = 8, shrink = 12,
	methods = require "tools.chaos.scenarios.disaster.trial", tmpfs = true }

-- Releases that lack backup.continuous reject the key, whatever its value.
local function backup_policy(trial, node)
	local setup = trial.setup
	return ("{ to = directory { path = %q }, keep = %d, restore = %q%s%s }"):format(
		trial.fleet.share:path(node.name) .. "/backups", setup.schedule and 6 or 2, node.restore or setup.restore,
		setup.archive and ", continuous = 0.5" or "", setup.schedule and ", every = 6" or "")
end

local function configure(trial)
	local w = trial.world
	assert(fs.write(w.root .. "/password", client.PASSWORD, { mode = "0600" }))
	w.etcd = { connect_timeout = "1", probe_timeout = "3", extra = ETCD_SETTINGS, user = ("%q"):format(client.USER),
		password_file = ("%q"):format(w.root .. "/password") }
	w.policy.finish, w.policy.interval, w.policy.timeout = "true", "0.5", "600"
	function w.policy.keep(node) return KEEP:format(node.address) end
	function w.policy.backup(node) return backup_policy(trial, node) end
end

---@param trial DisasterTrial
function scenario.start(trial)
	trial.size = trial.setup.single and 1 or trial.setup.five and 5 or 3
	trial.store, trial.store_state = store.new(trial.fleet.share.directory .. "/backups"), "up"
	trial.history, trial.origins, trial.owners = history.new(), {}, {}
	trial.orders, trial.cancelled, trial.writers = {}, {}, {}
	trial.entries = entries.new(trial.fleet, trial.setup)
	trial:defer(function() trial.entries:close() end)
	configure(trial)
	trial:bootstrap()
end

function scenario.generate(trial, step)
	for text in generator.steps(trial, trial.seed, trial.steps) do step(text) end
end

function scenario.play(trial, text)
	local name, names, arguments = sequence.split(text)
	local step, nodes = assert(steps[name], "unknown step: " .. text), {}
	for _, node_name in ipairs(names) do
		local node = trial.fleet.nodes[node_name]
		if node and not node.retired and step.requires(node, trial) then table.insert(nodes, node) end
	end
	if step.requires and not nodes[1] then return "skipped" end
	step.run(trial, nodes, table.unpack(arguments))
	trial:settle()
end

function scenario.finish(trial)
	trial:log "-- the faults stop"
	operator.repair(trial)
end

return scenario

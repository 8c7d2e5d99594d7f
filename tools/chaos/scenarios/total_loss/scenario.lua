-- Every node of a cluster is lost, and d, e and f restore it with backup.restore = "auto" while one fault strikes.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local etcd = require "core.etcd"
local generator = require "tools.chaos.scenarios.total_loss.generator"
local invariants = require "tools.chaos.scenarios.total_loss.invariants"
local lists = require "tools.chaos.lists"

---@class TotalLossTrial: CanaryTrial
---@field store string  the directory of the backups
---@field victim string  the node that a fault aims at
---@field lost string  the ID of the lost cluster
---@field older string  the name of a backup, and its canary
---@field newest string  likewise
---@field responds fun(): any  whether the etcd of the old node a does

---@type ChaosScenario
local scenario = { setup = generator.setup }

local function take_backup(w, value)
	w:must_put("a", canary.KEY, value)
	local run = w:beside("a", "backup")
	assert(run:exit() == 0, run:log())
	return (run:stdout():match "^(.*)%.db")
end

---@param trial TotalLossTrial
function scenario.start(trial)
	local w = trial.world
	trial.store, trial.victim = trial.fleet.share.directory .. "/backups", lists.pick { "d", "e", "f" }
	function trial.responds()
		return etcd.probe { targets = { { key = "a", peer_url = w:peer "a" } }, timeout = 2 }[1].cluster_id
	end
	function w.policy.backup(node) return generator.store_policy(trial.fleet.share:path(node.name) .. "/backups") end
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
	trial.lost = w:founded "a b"
	assert(w:beside("a", "finish"):exit() == 0)
	trial.older, trial.newest = take_backup(w, "older"), take_backup(w, "newest")
	trial.fleet:power_off "a b"
	w:list({ "a", "b" }, "a")
	for name in generator.NODES:gmatch "%S+" do
		trial.fleet:node(name, { volume = math.random(3) == 1 and "volume" or nil })
	end
	w:list { "d", "e", "f" }
	canary.watch(trial)
end

function scenario.generate(trial, step)
	step(table.unpack(trial.setup.fault))
end

function scenario.play(trial, _, fault)
	local names, value = fault(trial)
	invariants.check_restored(trial, names or generator.NODES, value or "newest")
end

return scenario

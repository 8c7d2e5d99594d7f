-- The faults during an automatic restore, one per seed.
-- Each fault starts the nodes, and may return who must form the cluster and the canary that it must hold.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local fs = require "core.fs"
local invariants = require "tools.chaos.scenarios.total_loss.invariants"
local lists = require "tools.chaos.lists"
local world = require "spec.integration.world"

local generator = {}

local NODES = "d e f"
generator.NODES = NODES

---@param path string
---@return string  Lua source of the policy key `backup`
function generator.store_policy(path)
	return ('{ to = directory { path = %q }, restore = "auto", compress = "zstd" }'):format(path)
end

-- A step that went by between two polls counts as reached.
local STEPS = {
	{ "roll call", function(w, name) return w.machines[name].run:log():find "restore" end },
	{ "download", function(w, name) return w:exists(name, "data/member.staged") end },
	{ "etcdutl", function(w, name)
		return (fs.list(w.machines[name].data .. "/member.staged") or {})[2] or w:claimed(name)
	end },
	{ "claim", function(w, name) return w:claimed(name) end },
	{ "marker", function(w) return (world.read(w.root .. "/marker.json") or ""):find '"confirmed":false' end },
	{ "rename", function(w, name) return w:exists(name, "data/member/snap") end },
}

local function kill_at_each_step(trial, names)
	local w, victim = trial.world, trial.victim
	trial.fleet:start(NODES)
	for _, step in ipairs(STEPS) do
		trial.fleet:power_off_at(victim, step[1], function() return step[2](w, victim) or w:has_log(victim) end)
		trial.fleet:power_off(names)
		trial.fleet:start(names)
	end
	trial.fleet:power_off_at(victim, "start", function() return w.machines[victim].run:log():find '{"level"' end)
	trial.fleet:power_off(names)
	trial.fleet:start(names)
end

local function different_backups(trial)
	local replica = trial.store .. ".replica"
	world.succeed("cp", "-a", trial.store, replica)
	assert(fs.remove(("%s/%s.json"):format(replica, trial.newest)))
	trial.fleet:node(trial.victim).options = { policy = { backup = generator.store_policy(replica) } }
	trial.fleet:start(NODES)
	invariants.blocked(trial, NODES, trial.victim, "has a different newest backup")
	assert(os.rename(replica, replica .. ".stale"))
	world.succeed("ln", "-s", trial.store, replica)
end

local function damaged_backup(trial)
	local path = trial.store .. "/" .. trial.newest
	local bytes = assert(world.read(path .. ".db"))
	local at = math.random(#bytes)
	world.write(path .. ".db", bytes:sub(1, at - 1) .. string.char(bytes:byte(at) ~ 1) .. bytes:sub(at + 1))
	trial.fleet:start(NODES)
	for name in NODES:gmatch "%S+" do invariants.blocked(trial, NODES, name, "the next newest backup, " .. trial.older) end
	assert(fs.remove(path .. ".json"))
	return NODES, "older"
end

-- The store fails before the nodes boot, and again when one of them has begun its download.
local function store_outage(trial)
	local w = trial.world
	trial.fleet:set_store(NODES, "down")
	trial.fleet:start(NODES)
	for name in NODES:gmatch "%S+" do invariants.blocked(trial, NODES, name, "cannot be listed") end
	trial.fleet:set_store(NODES, "up")
	local run = w.machines[trial.victim].run
	run:says "preparing to restore"
	local offset = #run:log()
	trial.fleet:set_store(trial.victim .. " " .. NODES, "down")
	world.wait(function() return run:log():find("cannot be listed", offset, true) or w:has_log(trial.victim) end, 30,
		"the second outage is noticed")
	trial.fleet:set_store(NODES, "up")
end

local function full_disk(trial)
	trial.fleet:limit_disk(trial.victim, "8k")
	trial.fleet:start(NODES)
	invariants.blocked(trial, NODES, trial.victim, "No space left")
	trial.fleet:limit_disk(trial.victim, nil)
end

local function old_node_first(trial)
	local w = trial.world
	trial.fleet:start "a"
	world.wait(trial.responds, 30, "a responds")
	trial.fleet:start(NODES)
	for name in NODES:gmatch "%S+" do invariants.blocked(trial, NODES, name, "is still running at " .. w:peer "a") end
	trial.fleet:power_off "a"
end

local function old_node_later(trial)
	trial.fleet:start(NODES)
	canary.verify(trial, NODES, "newest")
	trial.fleet:start "a"
	world.wait(trial.responds, 30, "a responds")
end

-- The first node to have data is left with a cluster that may never get quorum.
local function replaced_midway(trial)
	local w, others = trial.world, NODES:gsub(trial.victim, "")
	for name in others:gmatch "%S+" do
		trial.fleet:node(name).options = { policy = { decide = [[function(f)
			local plan = steady.decide(f)
			return plan.action == "restore" and { action = "wait", reason = "held back" } or plan
		end]] } }
	end
	trial.fleet:start(NODES)
	w.machines[trial.victim].run:says '{"level"'
	trial.fleet:power_off(others)
	w:list { trial.victim, "g", "h" }
	trial.fleet:start "g h"
	if trial.fleet.command == "run" then -- as a service manager does when `finish` fails
		w.machines[trial.victim].run:says "cannot complete"
		trial.fleet:power_off(trial.victim)
		trial.fleet:start(trial.victim)
	end
	return trial.victim .. " g h"
end

local function second_loss(trial)
	trial.fleet:start(NODES)
	local first = canary.verify(trial, NODES, "newest")
	invariants.await_backup(trial, first)
	trial.fleet:power_off(NODES)
	for name in NODES:gmatch "%S+" do trial.fleet:wipe(trial.fleet:node(name)) end
	canary.watch(trial)
	trial.fleet:start(NODES)
	assert(canary.verify(trial, NODES, "newest") ~= first, "the cluster ID was used again")
end

local FAULTS = {
	{ "one node killed at each step", function(trial) kill_at_each_step(trial, trial.victim) end },
	{ "all nodes killed at each step", function(trial) kill_at_each_step(trial, NODES) end },
	{ "different newest backups", different_backups },
	{ "a damaged newest backup", damaged_backup },
	{ "a store outage", store_outage },
	{ "a full disk", full_disk },
	{ "an old node returns before the restore", old_node_first },
	{ "an old node returns after the restore", old_node_later },
	{ "a second total loss", second_loss },
	{ "two nodes replaced midway", replaced_midway },
}

---@param seed integer
---@return ChaosSetup
function generator.setup(seed)
	local fault, command = lists.by_seed(FAULTS, seed)
	return { command = command, fault = fault }
end

return generator

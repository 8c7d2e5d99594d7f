-- Members lose their last WAL segment, or the files that a restore or recovery gave them.
--
-- Invariant: such a member does not start, no member serves without an acknowledged key, and the advice of `diagnose`
-- leads to one healthy cluster.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local database = require "etcd.storage.database"
local fleet = require "tools.chaos.fleet"
local generator = require "tools.chaos.scenarios.partial_loss.generator"
local methods = require "tools.chaos.scenarios.partial_loss.trial"
local world = require "spec.integration.world"

local KEEP = '{ interval = 0.5, lease = 3, listen = "%s:%d", stop_timeout = 20, restart = { 0.2, 1 }, repair = %s }'

---@type ChaosScenario
local scenario = { setup = generator.setup, describe = generator.describe, parse = generator.parse, methods = methods,
	tmpfs = true }

local function restore(trial)
	trial.fleet:power_off(trial.names)
	for _, node in ipairs(trial.fleet.nodes) do trial:succeed(node, "restore", "latest", "--aside") end
	trial.fleet:start(trial.names)
end

local function recover(trial)
	trial.fleet:power_off(trial.names)
	for i = 2, trial.setup.size do trial.fleet:wipe(trial.fleet.nodes[i]) end
	trial:succeed(trial.fleet.nodes.a, "recover", "--yes")
	trial.fleet:start(trial.names)
end

---@param trial PartialLossTrial
function scenario.start(trial)
	local w = trial.world
	trial.names, trial.written, w.etcd.probe_timeout = trial.setup.size == 1 and "a" or "a b c", 0, "2"
	function w.policy.keep(node) return KEEP:format(node.address, fleet.STATUS_PORT, trial.setup.repair) end
	function w.policy.backup(node)
		return ("{ to = directory { path = %q } }"):format(trial.fleet.share:path(node.name) .. "/backups")
	end
	w:list(fleet.names(trial.fleet:list(trial.names)))
	trial.fleet:start(trial.names)
	if trial.fleet.command == "run" then trial:background(trial.finish_starts, trial) end
	w:settle(trial.names)
	trial:write()
	trial:succeed(trial.fleet.nodes.a, "backup")
	if trial.setup.origin == "restored" then restore(trial) end
	if trial.setup.origin == "recovered" then recover(trial) end
	w:settle(trial.names)
end

---@param trial PartialLossTrial
function scenario.generate(trial, step)
	step(assert(trial.setup.step))
end

local function cut_segment(trial)
	world.wait(function()
		damage.pad_wal(trial.world:client "a")
		return trial.fleet:all(function(node) return damage.files(node.data .. "/member/wal", "wal")[2] end)
	end, 60, "every member has a second WAL segment", 0)
end

-- A write that is only in the lost segment is gone, whatever happens next.
local function await_saved(trial, nodes)
	local status = world.wait(function() return cluster.status(trial.world:client "a") end, 30, "a responds")
	for _, node in ipairs(nodes) do
		world.wait(function()
			return (database.revision(node.data .. "/member/snap/db") or 0) >= tonumber(status.header.revision)
		end, 30, node.name .. " has saved its database")
	end
end

local function expect_warning(trial, node)
	local run = trial.fleet:spawn(node, "diagnose")
	run:exit()
	if not run:stdout():find("could not start again", 1, true) then
		trial:fail("12 (missed fault)", "diagnose on %s does not report cannot-restart", node.name)
	end
end

local function count_starts(node)
	return select(2, node.service:log():gsub('"msg":"starting an etcd server"', ""))
end

local function expect_no_start(trial, node, starts, asides)
	assert(trial:await(function()
		local held = node.service.done or node.service:log():find("Waiting for an operator", 1, true)
		local started = count_starts(node) > starts
		if #trial.world:asides(node.name) > asides then return true end
		if not started then return held end
		trial:await(function() return trial:serves(node) end, 10) -- a lost key is the clearer finding
		trial:fail("started", "etcd was started on %s without a part of its data", node.name)
	end, 120), "the service neither starts etcd nor gives up")
end

-- Only a has the last writes. Under `run`, nothing is left on a that could say so.
local function expect_refusals(trial)
	local nodes = trial.fleet.nodes
	local function expect(node, ...)
		local run = trial.fleet:spawn(node, ...)
		if run:exit() ~= 4 or not run:log():find("node a ", 1, true) then
			trial:fail("lost", "`%s` on %s ignores the newer data of a: %s", ..., node.name, run:log())
		end
	end
	expect(nodes.b, "recover", "--yes")
	trial.fleet:power_off "b c"
	expect(nodes.c, "restore", "latest")
	trial.fleet:start "b c"
end

---@param trial PartialLossTrial
function scenario.play(trial, text)
	local how, what, names, circumstance = text:match "^(%l+) (%l+) of ([%l ]+),? ?(%l*)$"
	local all, victims, asides = trial.fleet, trial.fleet:list(names), {}
	local needs_restore = (what == "snap" or what == "database") and #victims == #all.nodes
	if what == "segment" then cut_segment(trial) end
	if circumstance == "lagging" then all:power_off "b" end
	trial:write()
	await_saved(trial, victims)
	if needs_restore then trial:succeed(all.nodes.a, "backup") end
	if circumstance ~= "running" then all:power_off(circumstance == "lagging" and all.nodes or victims) end
	if circumstance == "lagging" then all:wipe(all.nodes.c) end
	for _, node in ipairs(victims) do
		asides[node] = #trial.world:asides(node.name)
		fleet.lose_files(node, what, how)
	end
	local starts = 0
	if circumstance == "running" then
		if not trial.setup.repair then expect_warning(trial, victims[1]) end
		if all.command == "run" then all:power_off(victims) else starts = count_starts(victims[1]) end
		fleet.crash(victims[1], "children")
	end
	all:start(all.nodes)
	for _, node in ipairs(victims) do expect_no_start(trial, node, starts, asides[node]) end
	if circumstance == "lagging" and all.command == "supervise" then expect_refusals(trial) end
	trial.majority_lost = circumstance == "lagging" or 2 * #victims > #all.nodes
	if needs_restore then restore(trial) end -- the advice for that has no command
	trial:follow_advice()
	for _, node in ipairs(victims) do node.damaged = nil end
end

return scenario

-- Every node reboots, and some lack the volume that holds their data and state directories. It is not in /etc/fstab.
--
-- Invariant: such a node creates no cluster until an operator says so, but joins one that has quorum without it.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.missing_volume.generator"
local methods = require "tools.chaos.scenarios.partial_loss.trial"
local world = require "spec.integration.world"

---@class MissingVolumeTrial: PartialLossTrial
---@field setup MissingVolumeSetup

local KEEP = '{ interval = 0.5, lease = 3, listen = "%s:%d", stop_timeout = 20, restart = { 0.2, 1 } }'

---@type ChaosScenario
local scenario = { setup = generator.setup, describe = generator.describe, parse = generator.parse, methods = methods,
	steps = 3, tmpfs = true, needs_namespaces = "it mounts volumes" }

local function mount(node)
	world.succeed("mount", "--bind", node.dir .. "/disk", node.dir .. "/mnt")
	node.unmounted = nil
end

local function unmount(node)
	world.succeed("umount", "--lazy", node.dir .. "/mnt")
	node.unmounted = node.dir .. "/disk"
end

---@param trial MissingVolumeTrial
function scenario.start(trial)
	local w, setup = trial.world, trial.setup
	trial.names, trial.written, w.etcd.probe_timeout = setup.size == 1 and "a" or "a b c", 0, "2"
	function w.policy.keep(node) return KEEP:format(node.address, fleet.STATUS_PORT) end
	w.policy.backup = setup.backup ~= "none" and function(node)
		return ("{ to = directory { path = %q }, restore = %q }"):format(trial.fleet.share:path(node.name) .. "/backups",
			setup.backup)
	end
	for _, node in ipairs(trial.fleet:list(trial.names)) do
		assert(fs.mkdir(node.dir .. "/disk") and fs.mkdir(node.dir .. "/mnt"))
		node.data = node.dir .. "/mnt/data"
		mount(node)
		trial:defer(function() return node.unmounted or unmount(node) end)
	end
	trial:defer(function() trial.fleet:power_off(trial.names) end)
	w:list(fleet.names(trial.fleet.nodes))
	trial.fleet:start(trial.names)
	if trial.fleet.command == "run" then trial:background(trial.finish_starts, trial) end
	w:settle(trial.names)
end

---@param trial MissingVolumeTrial
function scenario.generate(trial, step)
	for i = 1, trial.steps do step(generator.step(trial.setup, i == 1)) end
end

local function expect_wait(trial, node)
	local text = node.dir .. "/mnt held"
	assert(trial:await(function()
		if trial.world:claimed(node.name) or trial.world:has_log(node.name) then
			trial:fail("11 (second cluster)", "%s creates a cluster while its volume is not mounted", node.name)
		end
		return node.service:log():find(text, 1, true)
	end, 120), node.name .. " does not name its volume")
	local diagnose = trial.fleet:spawn(node, "diagnose")
	diagnose:exit()
	if not (diagnose:stdout():match "what to do:\n([^\n]*)" or ""):find(text, 1, true) then
		trial:fail("12 (missed fault)", "the advice on %s does not begin with its volume: %s", node.name, diagnose:stdout())
	end
end

local function expect_every_key(trial)
	local nodes = trial.fleet.nodes
	if not trial:await(function()
		return #trial.fleet:select(function(node) return trial:serves(node) end) == #nodes and trial.fleet:is_converged(nodes)
	end, 180, 0.5) then
		trial:fail("5 (no way out)", "the nodes do not become one healthy cluster")
	end
end

-- Moves what these nodes have written to their bare mount points onto empty volumes.
local function replace_volumes(trial, nodes)
	expect_every_key(trial)
	trial.fleet:power_off(trial.names)
	for _, node in ipairs(nodes) do
		world.succeed("sh", "-ec", 'cd "$0"; rm -r disk; mv mnt disk; mkdir mnt', node.dir)
		mount(node)
	end
	trial.fleet:start(trial.names)
end

local remedies = { join = replace_volumes }

function remedies.mount(_, nodes)
	for _, node in ipairs(nodes) do mount(node) end
end

function remedies.reboot(trial, nodes)
	trial.fleet:power_off(nodes)
	remedies.mount(trial, nodes)
	trial.fleet:start(nodes)
end

function remedies.restore(trial, nodes)
	trial.fleet:power_off(trial.names)
	for _, node in ipairs(trial.fleet.nodes) do trial:succeed(node, "restore", "latest", "--aside") end
	trial.fleet:start(trial.names)
	replace_volumes(trial, nodes)
end

function remedies.override(trial, nodes)
	trial.fleet:power_off(nodes)
	trial.written = 0
	trial.fleet:start(nodes, "--override", "previous-cluster")
	replace_volumes(trial, nodes)
end

---@param trial MissingVolumeTrial
function scenario.play(trial, text)
	local names, pause, remedy = text:match "^reboot without ([%l ]+),? ?(%l*): (%l+)$"
	local nodes, stored = trial.fleet:list(names), trial.setup.backup ~= "none"
	trial:write()
	if stored then trial:succeed(trial.fleet.nodes.a, "backup") end
	if remedy ~= "restore" then trial:write() end -- an automatic restore would lose these
	trial.fleet:power_off(trial.names)
	for _, node in ipairs(nodes) do
		unmount(node)
		for _, command in ipairs(pause ~= "" and { "pause", "resume" } or {}) do trial:succeed(node, command) end
	end
	trial.fleet:start(trial.names)
	for _, node in ipairs(remedy ~= "join" and nodes or {}) do expect_wait(trial, node) end
	if remedy ~= "join" then trial.oracle:check() end
	remedies[remedy](trial, nodes)
	expect_every_key(trial)
end

return scenario

-- A second environment: one node with production's policy, and so with its store, marker and name. Its own instance
-- list has only itself.
-- SPDX-License-Identifier: MIT
local commands = require "tools.chaos.scenarios.disaster.commands"
local fleet = require "tools.chaos.fleet"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local world = require "spec.integration.world"

local staging = {}

local RESTORE_TIMEOUT = 30 -- seconds; an automatic restore first waits for a response through the store

-- Nodes have different directories here, but a real clone has the same paths as its source.
local function copy_disk(trial, source, node)
	local w = trial.world
	local from, to = w:machine(source.name).dir, w:machine(node.name).dir
	trial:stop { source }
	world.succeed("cp", "-a", "--sparse=always", source.data, source.data .. ".state", to)
	world.succeed("sh", "-c", 'sed -i "s|$0/|$1/|g" "$1"/data.state/*.json', from, to)
	node.holds, node.clone, node.diverged = source.holds, { of = source, cluster = source.holds }, source.diverged
	trial:start { source }
	trial:settle()
end

local create = {}

function create.restore(trial, node)
	commands.restore(trial, "latest", { nodes = { node } })
end

function create.named(trial, node)
	commands.restore(trial, trial.store:good()[1].name, { nodes = { node } })
end

function create.drill(trial, node)
	commands.restore(trial, "latest", { nodes = { node }, options = { "--aside", "--drill" } })
end

function create.auto(trial, node)
	node.restore = "auto"
	trial:start { node }
end

function create.clone(trial, node)
	local source = trial.fleet:select(function(other) return other.listed and other.serving end)[1]
	if not source then return end
	copy_disk(trial, source, node)
	trial:start { node }
end

---(waits) Creates the node, and gives it production's data.
---@param trial DisasterTrial
---@param how "restore"|"named"|"drill"|"auto"|"clone"
---@param options {listed: boolean?, firewall: boolean?}  production lists it; packets between the two are dropped
function staging.create(trial, how, options)
	local node = inventory.add(trial)
	node.staging, node.spare = true, options.listed
	inventory.show(trial, node, { node })
	inventory.publish(trial)
	if options.firewall then node.firewall = trial.fleet:partition(node, { permanent = true }) end
	assert(create[how], "unknown way to create staging: " .. how)(trial, node)
	if how == "clone" then return end
	trial:await(function() return node.serving or not fleet.running(node) end, RESTORE_TIMEOUT)
end

---(waits) Terminates the nodes, and removes them from production's instance list.
---@param trial DisasterTrial
---@param nodes DisasterNode[]
function staging.retire(trial, nodes)
	trial:stop(nodes)
	for _, node in ipairs(nodes) do node.retired, node.spare = true, nil end
	inventory.publish(trial)
end

return staging

-- The runbooks' procedures for `restore` and `recover`. Each records what was available to the cluster that it creates.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fleet = require "tools.chaos.fleet"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local serving = require "tools.chaos.scenarios.disaster.serving"
local task = require "core.task"
local world = require "spec.integration.world"

local commands = {}

local function cluster_on_disk(node)
	local id = datadir.read(datadir.at(node.data)).cluster_id
	return id and etcd.hex(id)
end

---Returns what is available to a cluster that a node creates now.
---@param trial DisasterTrial
---@param node DisasterNode
---@param cause string
---@return DisasterOrigin
function commands.origin(trial, node, cause)
	local blind = not trial.fleet:has_store(node)
	trial:scan_store()
	return { cause = cause, backups = blind and {} or trial.store:holdings(), survivors = {}, blind = blind,
		created = task.now(), staging = node.staging }
end

---(waits) Returns the writes of each survivor that a node can compare itself with.
---@param trial DisasterTrial
---@param node DisasterNode
---@return table<string, Writes>
function commands.survivors(trial, node)
	local survivors = {}
	for _, other in ipairs(trial.fleet.nodes) do
		local reachable = other ~= node and node.sees[other.name] and trial.fleet:reaches(node, other)
		-- Without quorum nobody can log in, so a member with authentication reveals nothing.
		if reachable and other.cluster and other.cluster == node.holds and not trial.auth and not other.clone then
			survivors[other.name] = client.writes(other, { serializable = true })
		end
	end
	return survivors
end

-- Under `run` the service has to be stopped for the command; a supervisor hands over by itself.
local function run_recover(trial, node, ...)
	local stopped = (trial.setup.command == "run" or fleet.is_paused(node)) and fleet.running(node)
	if stopped then trial:stop { node } end
	local arguments, status, output = { "recover", "--yes", ... }, nil, nil
	node.commanded = true
	trial:inject({ node }, function()
		local _
		status, _, output = trial:command(node, table.unpack(arguments))
	end)
	node.commanded = nil
	return status, output, stopped
end

---(waits) Runs `recover --yes`, and starts the service. Returns whether it succeeded, and its output.
---@param trial DisasterTrial
---@param node DisasterNode
---@param ... string  further arguments
---@return boolean, string
function commands.recover(trial, node, ...)
	local origin, old = commands.origin(trial, node, "recover"), cluster_on_disk(node)
	origin.parent, origin.survivors = trial.history.timelines[old], commands.survivors(trial, node)
	origin.drill = origin.parent and origin.parent.origin.drill
	for i = ({ ... })[2] == "survivors" and #origin.backups or 0, 1, -1 do -- this gives up the other side of a fork
		if origin.backups[i].cluster ~= node.holds then table.remove(origin.backups, i) end
	end
	-- Under a supervisor the cluster serves before the command has printed its ID.
	trial.recovering = { node = node, origin = origin }
	local status, output, stopped = run_recover(trial, node, ...)
	trial.recovering = nil
	local id = cluster_on_disk(node)
	local created = id and id ~= old
	if created then
		serving.note_rivals(trial, node, origin)
		trial.origins[id], node.holds = origin, id
	end
	if created or stopped then trial:start { node } end
	return status == 0, output
end

---(waits) Runs `recover --rejoin --yes`, and starts the service. Returns whether it succeeded, and its output.
---@param trial DisasterTrial
---@param node DisasterNode
---@return boolean, string
function commands.rejoin(trial, node)
	local timeline = trial.history.timelines[node.holds]
	local takeovers = {}
	if timeline then timeline.rejoining = takeovers end
	local status, output, stopped = run_recover(trial, node, "--rejoin")
	if timeline then timeline.rejoining = nil end
	if status ~= 0 then trial:report(takeovers[1]) end
	if status == 0 then node.holds, node.diverged, node.forked = nil, nil, nil end
	if status == 0 and timeline then timeline.abandoned = true end
	if status == 0 or stopped then trial:start { node } end
	return status == 0, output
end

local function run_restore(trial, node, wanted, ...)
	local operand, option, value = wanted:match "^(%S+) (%S+) (%S+)$"
	if not operand then return trial:command(node, "restore", wanted, "--aside", ...) end
	return trial:command(node, "restore", operand, option, value, "--aside", ...)
end

local function restore_node(trial, node, wanted, ...)
	local origin = commands.origin(trial, node, wanted == "latest" and "restore latest" or "restore NAME")
	local status, _, output = run_restore(trial, node, wanted, ...)
	if output:find "move the state directory away" and status ~= 0 then
		world.succeed("rm", "-rf", node.data .. ".state")
		node.superseded = {}
		status, _, output = run_restore(trial, node, wanted, ...)
	end
	if status ~= 0 and wanted == "latest" and not origin.blind then
		trial:report(invariants.latest_is_decided(trial.history, trial.store.by_name, output))
		local pruned = trial.setup.schedule and trial:serving()[1] -- a running cluster may delete what is being read
		trial:report(not pruned and invariants.archive_is_usable(trial.history, output) or nil)
	end
	if status ~= 0 then return nil, output end
	local result, id = output:match "([^\n]*)\n*$", assert(cluster_on_disk(node))
	local name = assert(result:match "%x+%-%d+%-%d+T%w+", result)
	origin.parent, origin.drill = trial.history.timelines[name:match "^%x+"], ... == "--drill"
	if wanted ~= "latest" or invariants.repeats_rollback(trial.origins, origin.parent) then origin.backups = {} end
	serving.note_rivals(trial, node, origin)
	trial.origins[id], node.holds, node.diverged = trial.origins[id] or origin, id, nil
	return name .. (result:match " %-%-to%-index %d+" or ""), output
end

-- Returns how many nodes were restored. If `latest` is refused on a later node, it gets the first one's backup by name.
-- So does every later node while a running cluster adds to the store, as the command advises.
local function restore_all(trial, nodes, wanted, ...)
	local growing = (trial.setup.archive or trial.setup.schedule) and trial.fleet:select(fleet.running)[1]
	local chosen, name, output
	for i, node in ipairs(nodes) do
		name, output = restore_node(trial, node, growing and chosen or wanted, ...)
		if not name and chosen and wanted == "latest" then name, output = restore_node(trial, node, chosen, ...) end
		if not name then return i - 1, output end
		chosen = name
	end
	return #nodes, output
end

---(waits) Stops the nodes, restores a backup on each, and starts them. Returns whether all were restored, and the last
---output.
---@param trial DisasterTrial
---@param wanted string  "latest" or a backup's name, which a --to-* option and its value may follow
---@param nodes DisasterNode[]?  by default the listed ones
---@param ... string  further arguments
---@return boolean, string
function commands.restore(trial, wanted, nodes, ...)
	nodes = nodes or trial:listed()
	local running = trial.fleet:select(fleet.running)
	trial:stop(nodes)
	local restored, output = restore_all(trial, nodes, wanted, ...)
	if restored < #nodes and output:find("pass a new --token", 1, true) then -- only earlier releases ask for that
		restored, output = restore_all(trial, nodes, wanted, "--token", ("again-%d"):format(trial.history.next), ...)
	end
	trial:start(restored > 0 and nodes or running)
	return restored == #nodes, output
end

return commands

-- The runbooks' procedures for `restore` and `recover`. Each records what was available to the cluster that it creates.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local client = require "tools.chaos.client"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fleet = require "tools.chaos.fleet"
local history = require "tools.chaos.scenarios.disaster.history"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local lists = require "tools.chaos.lists"
local serving = require "tools.chaos.scenarios.disaster.serving"
local task = require "core.task"
local world = require "spec.integration.world"

local commands = {}

---Returns the arguments with an option and its value at the end, unless they have that option already.
---@param arguments string[]
---@param option string
---@param value string?
---@return string[]
function commands.with(arguments, option, value)
	return lists.contains(arguments, option) and arguments or lists.concat(arguments, { option, value })
end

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
local function run_recover(trial, node, options, how)
	local stopped = (trial.setup.command == "run" or fleet.is_paused(node)) and fleet.running(node)
		and not (how or {}).keep_running
	if stopped then trial:stop { node } end
	local arguments, status, output = commands.with(lists.concat({ "recover" }, options), "--yes"), nil, nil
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
---@param options string[]
---@param how {keep_running: boolean?}?  the service is not stopped first, even under `run`
---@return boolean, string
function commands.recover(trial, node, options, how)
	local origin, old = commands.origin(trial, node, "recover"), cluster_on_disk(node)
	origin.parent, origin.survivors = trial.history.timelines[old], commands.survivors(trial, node)
	origin.drill = origin.parent and origin.parent.origin.drill
	for i = options[2] == "survivors" and #origin.backups or 0, 1, -1 do -- this gives up the other side of a fork
		if origin.backups[i].cluster ~= node.holds then table.remove(origin.backups, i) end
	end
	-- Under a supervisor the cluster serves before the command has printed its ID.
	trial.recovering = { node = node, origin = origin }
	local status, output, stopped = run_recover(trial, node, options, how)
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
---@param how {keep_running: boolean?}?
---@return boolean, string
function commands.rejoin(trial, node, how)
	local timeline = trial.history.timelines[node.holds]
	local takeovers = {}
	if timeline then timeline.rejoining = takeovers end
	local status, output, stopped = run_recover(trial, node, { "--rejoin" }, how)
	if timeline then timeline.rejoining = nil end
	if status ~= 0 then trial:report(takeovers[1]) end
	if status == 0 then node.holds, node.diverged, node.forked, node.damaged = nil, nil, nil, nil end
	if status == 0 and timeline then timeline.abandoned = true end
	if status == 0 or stopped then trial:start { node } end
	return status == 0, output
end

---(waits) Moves the data of a stopped node away, for good.
---@param node DisasterNode
function commands.discard(node)
	world.succeed("rm", "-rf", node.data .. "/member")
	node.holds, node.diverged, node.damaged, node.rolled_back = nil, nil, nil, nil
end

local function run_restore(trial, node, wanted, options)
	local arguments = { "restore" }
	for word in wanted:gmatch "%S+" do table.insert(arguments, word) end
	return trial:command(node, table.unpack(lists.concat(arguments, options)))
end

-- Returns what a restore would set aside on each intact node. An adviser answers only for the nodes that it can query.
---@return table<DisasterNode, DisasterAside>
local function data_at_stake(trial, nodes, adviser)
	local visible, data = adviser and commands.survivors(trial, adviser) or {}, {}
	for _, node in ipairs(nodes) do
		local timeline, writes = trial.history.timelines[node.holds], inventory.writes_on_disk(node.data .. "/member")
		if timeline and writes and not (timeline.corrupt or node.diverged or node.damaged or node.blank) then
			data[node] = { node = node.name, timeline = timeline, writes = writes,
				advised = node == adviser or visible[node.name] ~= nil }
		end
	end
	return data
end

-- Data of an older timeline, or that a rollback has discarded, was given up before.
local function note_aside(trial, origin, aside, output)
	if not aside or not aside.advised and advice.warns_of_newer(output) then return end
	local current = aside.timeline == origin.parent and not invariants.repeats_rollback(trial.origins, origin.parent)
	if current or history.descends(aside.timeline, origin.parent) and not aside.timeline.abandoned then
		origin.asides = origin.asides or {}
		table.insert(origin.asides, aside.advised and 1 or #origin.asides + 1, aside) -- the first one is reported
	end
end

---(waits) Records the data that an order must not lose if the node itself has advised it.
---@param trial DisasterTrial
---@param origin DisasterOrigin
---@param adviser DisasterNode
function commands.note_advised(trial, origin, adviser)
	for _, aside in pairs(data_at_stake(trial, trial:listed(), adviser)) do
		if aside.advised then note_aside(trial, origin, aside, "") end
	end
end

local function restore_node(trial, node, wanted, options, aside, how)
	local origin = commands.origin(trial, node, wanted == "latest" and "restore latest" or "restore NAME")
	local status, _, output = run_restore(trial, node, wanted, options)
	if output:find "move the state directory away" and status ~= 0 and not how.printed then
		world.succeed("rm", "-rf", node.data .. ".state")
		node.superseded = {}
		status, _, output = run_restore(trial, node, wanted, options)
	end
	if status ~= 0 and wanted == "latest" and not origin.blind then
		trial:report(invariants.latest_is_decided(trial.history, trial.store.by_name, output))
		local pruned = trial.setup.schedule and trial:serving()[1] -- a running cluster may delete what is being read
		trial:report(not pruned and invariants.archive_is_usable(trial.history, output) or nil)
	end
	if status ~= 0 then return nil, output end
	local result, id = output:match "([^\n]*)\n*$", assert(cluster_on_disk(node))
	local name = assert(result:match "%x+%-%d+%-%d+T%w+", result)
	origin.parent, origin.drill = trial.history.timelines[name:match "^%x+"], lists.contains(options, "--drill")
	local chosen = how.chosen or wanted ~= "latest" and not how.printed
	origin.deliberate = not how.printed and not node.staging and not trial:serving()[1]
	if chosen or invariants.repeats_rollback(trial.origins, origin.parent) then origin.backups = {} end
	serving.note_rivals(trial, node, origin)
	note_aside(trial, trial.origins[id] or origin, aside, output)
	trial.origins[id], node.holds, node.diverged, node.damaged = trial.origins[id] or origin, id, nil, nil
	return name .. (result:match " %-%-to%-index %d+" or ""), output
end

-- Returns how many nodes were restored. If `latest` is refused on a later node, it gets the first one's backup by name.
-- So does every later node while a running cluster adds to the store, as the command advises.
local function restore_all(trial, nodes, wanted, options, asides, how)
	local growing = (trial.setup.archive or trial.setup.schedule) and trial.fleet:select(fleet.running)[1]
	local chosen, name, output
	for i, node in ipairs(nodes) do
		name, output = restore_node(trial, node, growing and chosen or wanted, options, asides[node], how)
		if not name and chosen and wanted == "latest" and lists.contains(options, "--aside") and not how.printed then
			name, output = restore_node(trial, node, chosen, options, asides[node], how)
		end
		if not name then return i - 1, output end
		chosen = name
	end
	return #nodes, output
end

---@class DisasterRestore
---@field nodes DisasterNode[]?  by default the listed ones
---@field options string[]?  by default --aside
---@field adviser DisasterNode|false|nil  it has printed the command, although the operator had named no point
---@field printed boolean?  by `diagnose`, so a refusal is final, and a backup's name excuses no rollback
---@field chosen boolean?  `diagnose` has left the choice of the backup to the operator
---@field emptied DisasterNode[]?  their data is moved away first

---(waits) Stops the nodes, restores a backup on each, and starts them. Returns whether all were restored, the last
---output, and the node that refused.
---@param trial DisasterTrial
---@param wanted string  "latest" or a backup's name, which a --to-* option and its value may follow
---@param how DisasterRestore?
---@return boolean, string, DisasterNode?
function commands.restore(trial, wanted, how)
	how = how or {}
	local nodes, options = how.nodes or trial:listed(), how.options or { "--aside" }
	local running = trial.fleet:select(fleet.running)
	local asides = (wanted == "latest" or how.adviser) and data_at_stake(trial, nodes, how.adviser) or {}
	trial:stop(nodes)
	for _, node in ipairs(how.emptied or {}) do commands.discard(node) end
	local restored, output = restore_all(trial, nodes, wanted, options, asides, how)
	if restored < #nodes and output:find("pass a new --token", 1, true) then -- only earlier releases ask for that
		options = commands.with(options, "--token", ("again-%d"):format(trial.history.next))
		restored, output = restore_all(trial, nodes, wanted, options, asides, how)
	end
	trial:start(restored > 0 and nodes or running)
	return restored == #nodes, output, nodes[restored + 1]
end

return commands

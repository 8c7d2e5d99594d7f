-- What `make chaos KEEP=1` checks: maintenance never makes things worse.
--
--	1. No supervisor takes a member out of service that the others need for quorum.
--	2. A change that works is never blamed.
--	3. Remedies do not wait for the faults to end: a hung etcd is killed, nobody keeps the lock, and backups continue if
--	   any working node has the store. If none has, the coordinator stays.
--	4. A node whose member is cut off does not report an archive lag of 0.
--	5. After the faults the operation finishes, and every member has every acknowledged write.
--
-- The first two are judged by the supervisors' logs and the known faults, so the load of the host does not matter.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local task = require "core.task"

local invariants = {}

---Seconds after which a supervisor must take a fault into account. No probe takes longer.
invariants.NOTICE = 5

local DISRUPTIONS = { ": restarting etcd: ", ": defragmenting: ", "killing and restarting etcd", "Moved it to " }
local BLAME = { "previous command", "the rollout has stopped" }
local HAND_OVER = "can reach the backup store"
local LOCK = { key = crypto.base64 "/etcd-bootstrap/upgrade" }

---@class KeepState  the faults that are in force
---@field at number
---@field down table<KeepNode, boolean>
---@field linked table<KeepNode, table<KeepNode, boolean>>

---@return KeepState
local function state_of(trial)
	local state = { at = task.now(), down = {}, linked = {} }
	for _, node in ipairs(trial.nodes) do
		state.down[node], state.linked[node] = node.off or node.paused or node.damaged, {}
		for _, other in ipairs(trial.nodes) do
			state.linked[node][other] = trial.site.network:reaches(node.address, other.address)
		end
	end
	return state
end

-- Returns the largest set of nodes that one leader could serve, if that is a majority.
local function majority(trial, state, excluded)
	local best = {}
	local function works(node) return not state.down[node] and not excluded(node) end
	for _, leader in ipairs(trial:select(works)) do
		local served = trial:select(function(node) return works(node) and state.linked[leader][node] end)
		best = #served > #best and served or best
	end
	return #best > #trial.nodes // 2 and best or nil
end

---Records the faults that are now in force.
---@param trial KeepTrial
function invariants.note_fault(trial)
	trial.state = state_of(trial)
end

local function check_disruption(trial, node)
	local known = trial.state
	if not known or task.now() - known.at < invariants.NOTICE then return end
	local function stopped(other)
		if other == node then return node.hung end
		return other.restarting or other.hung and other.hung == trial:etcd(other)
	end
	local function without(other) return other == node or stopped(other) end
	if majority(trial, known, stopped) and not majority(trial, known, without) then
		trial.violation = ("%s took its member out of service, and the others have no quorum without it"):format(node.name)
	end
end

local function has_any(line, texts)
	for _, text in ipairs(texts) do
		if line:find(text, 1, true) then return true end
	end
	return false
end

-- Returns whether the line announces a disruption.
local function read_line(trial, node, line)
	trial:note(("%s: %s"):format(node.name, line:sub(#"etcd-bootstrap: " + 1)))
	if has_any(line, BLAME) then trial.violation = ("%s blames a good change: %s"):format(node.name, line) end
	if line:find(HAND_OVER, 1, true) and trial.state
		and trial:all(function(other) return trial.site.share:state(other.name) ~= "up" end) then
		trial.violation = ("%s hands over although no node has the store"):format(node.name)
	end
	if line:find ": starting " then node.restarting = nil end
	if line:find ": restarting etcd: " then node.restarting = true end
	return has_any(line, DISRUPTIONS)
end

---Follows the supervisors' logs until the task is cancelled. Fills `trial.disrupted`, and sets `trial.violation`.
---@param trial KeepTrial
function invariants.monitor(trial)
	local offsets = {}
	while true do
		local known = #trial.disrupted
		for _, node in ipairs(trial.nodes) do
			local path = trial:service(node).err
			local file <close> = assert(io.open(path))
			file:seek("set", offsets[path] or 0)
			for line in file:read "a":gmatch "([^\n]*)\n" do
				offsets[path] = (offsets[path] or 0) + #line + 1
				if line:find "^etcd%-bootstrap: " and read_line(trial, node, line) then table.insert(trial.disrupted, node) end
			end
		end
		for i = known + 1, #trial.disrupted do check_disruption(trial, trial.disrupted[i]) end
		task.sleep(0.05)
	end
end

local function await_writes(trial, what)
	local count = trial.writer.count
	trial:await(what, function() return trial.writer.count > count + 2 end)
end

local function await_backups(trial)
	local directory, known = trial.site.share.directory .. "/backups", {}
	for _, name in ipairs(fs.list(directory) or {}) do known[name] = true end
	for what, suffix in pairs { ["a backup is taken"] = "%.json$", ["the WAL is archived"] = "%.wal$" } do
		trial:await(what .. " during the faults", function()
			for _, name in ipairs(fs.list(directory) or {}) do
				if not known[name] and name:find(suffix) then return true end
			end
		end)
	end
end

local function await_free_lock(trial, nodes)
	trial:await("the operation lock is free during the faults", function()
		for _, node in ipairs(nodes) do
			local range = cluster.call(trial:client(node), "/v3/kv/range", LOCK, trial.world.tls, 2)
			if range then return not range.kvs end
		end
	end)
end

---(waits) Checks invariants 3 and 4.
---@param trial KeepTrial
function invariants.check_during_faults(trial)
	for _, node in ipairs(trial:select(function(node) return node.hung and not node.paused end)) do
		trial:await(node.name .. "'s hung etcd is killed", function() return trial:etcd(node) ~= node.hung end)
	end
	local state = state_of(trial)
	local serving = majority(trial, state, function() return false end)
	if not serving then return end
	await_writes(trial, "writes continue during the faults")
	await_free_lock(trial, serving)
	for _, node in ipairs(trial:select(function(node) return not state.down[node] end)) do
		local alone = trial:all(function(other) return other == node or not state.linked[node][other] end)
		trial:await(node.name .. ", which is cut off, stops reporting an archive lag of 0", function()
			return not alone or trial:metric(node, "etcd_bootstrap_archive_lag_seconds") ~= 0
		end)
	end
	for _, node in ipairs(serving) do
		if trial.site.share:state(node.name) == "up" then return await_backups(trial) end
	end
end

---(waits) Checks invariant 5, once the operation has finished.
---@param trial KeepTrial
function invariants.check_after_faults(trial)
	trial:await("the cluster is healthy", function() return pcall(trial.world.converge, trial.world, trial:names(), 0) end)
	await_writes(trial, "writes continue after the faults")
	for _, node in ipairs(trial.nodes) do
		local lost = trial:await(node.name .. " serves reads", function() return trial.writer:missing(trial:client(node)) end)
		if lost[1] then error(("%s lacks %d acknowledged writes"):format(node.name, #lost), 0) end
	end
	local split = trial.writer:rivals()
	if split then error(split, 0) end
end

return invariants

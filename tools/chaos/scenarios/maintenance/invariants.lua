-- What the maintenance scenario checks: maintenance never makes things worse.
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
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local task = require "core.task"

local invariants = {}

---Seconds after which a supervisor must take a fault into account. No probe takes longer.
invariants.NOTICE = 5

local DISRUPTIONS = { ": restarting etcd: ", ": defragmenting: ", "killing and restarting etcd", "Moved it to " }
local BLAME = { "previous command", "the rollout has stopped" }
local HAND_OVER = "can reach the backup store"
local LOCK = { key = crypto.base64 "/etcd-bootstrap/upgrade" }

---@class MaintenanceState  the faults that are in force
---@field at number
---@field down table<MaintenanceNode, boolean>
---@field linked table<MaintenanceNode, table<MaintenanceNode, boolean>>

---@return MaintenanceState
local function state_of(trial)
	local state = { at = task.now(), down = {}, linked = {} }
	for _, node in ipairs(trial.fleet.nodes) do
		state.down[node], state.linked[node] = node.off or fleet.is_paused(node, "supervisor") or node.damaged, {}
		for _, other in ipairs(trial.fleet.nodes) do
			state.linked[node][other] = trial.fleet.network:reaches(node.address, other.address)
		end
	end
	return state
end

-- Returns the largest set of nodes that one leader could serve, if that is a majority.
local function majority(trial, state, excluded)
	local best = {}
	local function works(node) return not state.down[node] and not excluded(node) end
	for _, leader in ipairs(trial.fleet:select(works)) do
		local served = trial.fleet:select(function(node) return works(node) and state.linked[leader][node] end)
		best = #served > #best and served or best
	end
	return #best > #trial.fleet.nodes // 2 and best or nil
end

---Records the faults that are now in force.
---@param trial MaintenanceTrial
function invariants.note_fault(trial)
	trial.state = state_of(trial)
end

local function check_disruption(trial, node)
	local known = trial.state
	if not known or task.now() - known.at < invariants.NOTICE then return end
	local function stopped(other)
		if other == node then return node.hung end
		return other.restarting or other.hung and other.hung == fleet.etcd(other)
	end
	local function without(other) return other == node or stopped(other) end
	if majority(trial, known, stopped) and not majority(trial, known, without) then
		trial:fail("1", "%s took its member out of service, and the others have no quorum without it", node.name)
	end
end

local function has_any(line, texts)
	return lists.any(texts, function(text) return line:find(text, 1, true) end)
end

-- Returns whether the line announces a disruption.
local function read_line(trial, node, line)
	trial:log("%s: %s", node.name, line:sub(#"etcd-bootstrap: " + 1))
	if has_any(line, BLAME) then trial:fail("2", "%s blames a good change: %s", node.name, line) end
	if line:find(HAND_OVER, 1, true) and trial.state
		and trial.fleet:all(function(other) return trial.fleet.share:state(other.name) ~= "up" end) then
		trial:fail("3", "%s hands over although no node has the store", node.name)
	end
	if line:find ": starting " then node.restarting = nil end
	if line:find ": restarting etcd: " then node.restarting = true end
	return has_any(line, DISRUPTIONS)
end

---Follows the supervisors' logs until the task is cancelled. Fills `trial.disrupted`, and reports violations.
---@param trial MaintenanceTrial
function invariants.monitor(trial)
	local offsets = {}
	while true do
		local known = #trial.disrupted
		for _, node in ipairs(trial.fleet.nodes) do
			local path = node.run.err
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
	trial:expect(what, function() return trial.writer.count > count + 2 end)
end

local function await_backups(trial)
	local directory, known = trial.fleet.share.directory .. "/backups", {}
	for _, name in ipairs(fs.list(directory) or {}) do known[name] = true end
	for what, suffix in pairs { ["a backup is taken"] = "%.json$", ["the WAL is archived"] = "%.wal$" } do
		trial:expect(what .. " during the faults", function()
			for _, name in ipairs(fs.list(directory) or {}) do
				if not known[name] and name:find(suffix) then return true end
			end
		end)
	end
end

local function await_free_lock(trial, nodes)
	trial:expect("the operation lock is free during the faults", function()
		for _, node in ipairs(nodes) do
			local range = cluster.call(trial:client(node), "/v3/kv/range", LOCK, trial.world.tls, 2)
			if range then return not range.kvs end
		end
	end)
end

---(waits) Checks invariants 3 and 4.
---@param trial MaintenanceTrial
function invariants.check_during_faults(trial)
	local function is_hung(node) return node.hung and not fleet.is_paused(node, "supervisor") end
	for _, node in ipairs(trial.fleet:select(is_hung)) do
		trial:expect(node.name .. "'s hung etcd is killed", function() return fleet.etcd(node) ~= node.hung end)
	end
	local state = state_of(trial)
	local serving = majority(trial, state, function() return false end)
	if not serving then return end
	await_writes(trial, "writes continue during the faults")
	await_free_lock(trial, serving)
	for _, node in ipairs(trial.fleet:select(function(node) return not state.down[node] end)) do
		local alone = trial.fleet:all(function(other) return other == node or not state.linked[node][other] end)
		trial:expect(node.name .. ", which is cut off, stops reporting an archive lag of 0", function()
			return not alone or trial:metric(node, "etcd_bootstrap_archive_lag_seconds") ~= 0
		end)
	end
	for _, node in ipairs(serving) do
		if trial.fleet.share:state(node.name) == "up" then return await_backups(trial) end
	end
end

---(waits) Checks invariant 5, once the operation has finished.
---@param trial MaintenanceTrial
function invariants.check_after_faults(trial)
	trial:expect("the cluster is healthy", function() return trial.fleet:is_converged(trial.fleet.nodes) end)
	await_writes(trial, "writes continue after the faults")
	for _, node in ipairs(trial.fleet.nodes) do
		local url = trial:client(node)
		local lost = trial:expect(node.name .. " serves reads", function() return trial.writer:missing(url) end)
		if lost[1] then trial:fail("5", "%s lacks %d acknowledged writes", node.name, #lost) end
	end
	local split = trial.writer:rivals()
	if split then trial:fail("5", "%s", split) end
end

return invariants

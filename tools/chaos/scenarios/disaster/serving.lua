-- Checks invariants 6 and 7: a serving cluster keeps running, and keeps its name, its marker and its backups.
--
-- The test knows which clusters serve. A node is *steady* from its first acknowledged write after the last fault that
-- hit its cluster: only etcd-bootstrap can then stop it. A steady cluster is *answering* while it can also respond to
-- a query in the store.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local history = require "tools.chaos.scenarios.disaster.history"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local ordered = require "tools.chaos.scenarios.disaster.ordered"
local task = require "core.task"

local serving = {}

local all, any = lists.all, lists.any

local POLL_INTERVAL = 0.4 -- seconds
local STOP_TAKES = 10 -- seconds
local TIMEOUT = 60 -- seconds for what must happen eventually

local function members(trial, timeline)
	return trial.fleet:select(function(node) return node.steady == timeline end)
end

local function can_work(trial, node)
	return trial.fleet:has_store(node) and not fleet.is_paused(node)
end

local function is_answering(trial, timeline)
	return timeline.steady_since and trial.setup.command == "supervise" and not timeline.origin.drill
		and all(members(trial, timeline), function(node) return can_work(trial, node) end)
end

---Records which serving clusters a node could hear from while it created a new one.
---@param trial DisasterTrial
---@param node DisasterNode
---@param origin DisasterOrigin
function serving.note_rivals(trial, node, origin)
	if origin.heard then return end
	origin.heard = {}
	local same_addresses = all(trial.fleet.nodes, function(other) return other.listed or other.staging end)
	for id, timeline in pairs(trial.history.timelines) do
		local direct = same_addresses and invariants.served_through(timeline, origin)
			and all(members(trial, timeline), function(other) return trial.fleet:reaches(node, other) end)
		origin.heard[id] = direct and timeline == origin.parent
			or not origin.blind and timeline == origin.parent and invariants.answered_through(timeline, origin) or nil
	end
end

-- etcd itself stops a member that was damaged, or removed by a node whose instance list lacks it.
local function may_exit(trial, node, timeline)
	return timeline.rolled_back or timeline.corrupt or node.diverged or any(trial.fleet.nodes, function(other)
		return not other.staging and not node.staging and fleet.running(other) and not other.sees[node.name]
			and (other.holds or timeline.id) == timeline.id
	end)
end

---Call it when a node's etcd is found stopped.
---@param trial DisasterTrial
---@param node DisasterNode
function serving.stopped(trial, node)
	local timeline = node.steady
	if not timeline then return end
	-- After a long outage a supervisor may have decided to stop etcd just before quorum came back.
	local crossed = timeline.resumed_at and task.now() < timeline.resumed_at + STOP_TAKES
	local obeys = node.commanded or timeline.successor or ordered.has_order(node)
	if not crossed and not obeys and not may_exit(trial, node, timeline) then
		trial:report(invariants.violation("6 (serving member stopped)",
			"etcd was stopped on node %s, whose cluster %s was serving", node.name, timeline.id))
	end
	trial:disturb { node }
end

local function check_owner(trial, entry)
	local old, new = trial.owners[entry], trial.entries:owner(entry)
	local origin = trial.origins[new]
	if new == old or not origin or not origin.heard then return end
	trial.owners[entry] = new
	trial:log("the %s belongs to cluster %s", entry, new)
	if trial.entries.adopt then return end
	local blind = origin.blind and not any(trial.fleet.nodes, function(node)
		return node.holds == new and trial.fleet:has_store(node)
	end)
	trial:report(invariants.takeover(trial.history,
		{ entry = entry, from = old, to = new, origin = origin, blind = blind }))
	local loser = trial.history.timelines[old]
	if loser then loser.may_take_back[entry] = (loser.served_at or 0) > origin.created end
end

local function check_clones(trial)
	local clones = trial.fleet:select(function(node) return node.clone and node.cluster == node.clone.cluster end)
	local addresses = clones[1] and trial.entries:addresses()
	for _, node in ipairs(clones) do
		local timeline = trial.history.timelines[node.cluster]
		local alive = timeline and node.clone.of.steady == timeline and (timeline.answering_since or math.huge) < node.started
		if alive and addresses[node.address] and not node.clone.registered then
			trial:report(invariants.violation("6 (a clone took the name)",
				"the name resolves to node %s, a clone of the serving node %s", node.name, node.clone.of.name))
		end
		node.clone.registered = addresses[node.address]
	end
end

---Checks every change of the name and the marker, for as long as the trial runs.
---@param trial DisasterTrial
function serving.monitor(trial)
	while true do
		for _, timeline in pairs(trial.history.timelines) do
			timeline.answering_since = is_answering(trial, timeline) and (timeline.answering_since or task.now()) or nil
		end
		check_owner(trial, "name")
		check_owner(trial, "marker")
		check_clones(trial)
		task.sleep(POLL_INTERVAL)
	end
end

-- Reports a violation if `wrong` still holds after the timeout.
local function must_end(trial, wrong, kind, ...)
	if not trial:await(function() return not wrong() end, TIMEOUT) then trial:report(invariants.violation(kind, ...)) end
end

local function must_run(trial, node)
	local timeline = trial.history.timelines[node.holds]
	if not timeline or not node.service or node.clone or node.blank or fleet.is_paused(node)
		or ordered.has_order(node) and not trial.cancelled[trial.orders[node]]
		or timeline.abandoned or may_exit(trial, node, timeline) then
		return false
	end
	local peers = members(trial, timeline)
	local since = trial.setup.command == "run" and node.started or math.huge
	return node.forked == timeline or (timeline.steady_since or math.huge) < since and peers[1] ~= nil
		and all(peers, function(peer) return node.sees[peer.name] and trial.fleet:reaches(node, peer) end)
end

local function check_running(trial, node)
	must_end(trial, function() return not node.cluster and must_run(trial, node) end, "6 (member kept down)",
		"etcd does not start on node %s, although its cluster %s serves or is a known fork", node.name, node.holds)
end

local function has_backup_after(trial, timeline, first)
	for _, backup in ipairs(trial.store.backups) do
		for number in pairs(backup.cluster == timeline.id and backup.writes or {}) do
			if number >= first then return true end
		end
	end
	return false
end

local function check_backups(trial, timeline)
	local nodes, first = members(trial, timeline), trial.history.next
	local function due()
		return timeline.steady_since and not timeline.alarmed and not timeline.corrupt and not timeline.origin.drill
			and not next(trial.history.excused)
			and all(nodes, function(node) return can_work(trial, node) and not node.clock end)
	end
	if not due() then return end
	timeline.checked.backups = trial.history.count + #trial.fleet.nodes
	must_end(trial, function()
		if not trial.setup.schedule then return due() and trial:command(nodes[1], "backup") ~= 0 end
		return due() and not has_backup_after(trial, timeline, first)
	end, "6 (no more backups)", "cluster %s serves beside another one, and takes no backup", timeline.id)
end

local function has_failed_job(trial, timeline)
	return any(members(trial, timeline), function(node)
		local status = json.decode(fleet.page(node, "/status") or "")
		local jobs = status and status.supervise and status.supervise.jobs or {}
		return any(jobs, function(job) return job.condition == "failed" end)
	end)
end

local function sees_fork(trial, timeline, successor)
	local function visible(node)
		return any(members(trial, successor), function(other)
			return node.sees[other.name] and trial.fleet:reaches(node, other)
		end)
	end
	return is_answering(trial, timeline) and successor.recorded and history.descends(successor, timeline)
		and all(members(trial, timeline), visible)
end

local function check_fork(trial, timeline, successor)
	if timeline.checked[successor] or not sees_fork(trial, timeline, successor) then return end
	timeline.checked[successor] = true
	must_end(trial, function() return sees_fork(trial, timeline, successor) and not has_failed_job(trial, timeline) end,
		"6 (fork not reported)", "cluster %s serves beside its successor %s, and no job has failed",
		timeline.id, successor.id)
	for _, node in ipairs(members(trial, timeline)) do
		if trial:diagnose(node).fork then node.forked = timeline end
	end
end

local function reaches_members(trial, node)
	return trial.fleet:all(function(other)
		return other.cluster ~= node.cluster or other.clone or trial.fleet:reaches(node, other)
	end)
end

local function can_register(trial, timeline)
	return is_answering(trial, timeline) and all(members(trial, timeline), function(node)
		return trial.entries:reachable_from(node) and reaches_members(trial, node)
	end)
end

local function check_name(trial, timeline)
	local owner = trial.owners.name
	local function foreign() return trial.owners.name == owner and can_register(trial, timeline) end
	if not owner or owner == timeline.id or not foreign() then return end
	if timeline.may_take_back.name and invariants.served_through(timeline, trial.origins[owner]) then
		return must_end(trial, foreign, "6 (name not taken back)", "cluster %s served all along, but %s keeps its name",
			timeline.id, owner)
	end
	must_end(trial, function() return foreign() and not has_failed_job(trial, timeline) end,
		"6 (foreign name not reported)", "the name of cluster %s points at %s, and no job has failed",
		timeline.id, owner)
end

---(waits) Checks what must eventually hold in the present situation.
---@param trial DisasterTrial
function serving.check(trial)
	for _, node in ipairs(trial.fleet.nodes) do check_running(trial, node) end
	local steady = {}
	for _, timeline in pairs(trial.history.timelines) do
		if timeline.steady_since then table.insert(steady, timeline) end
	end
	local shared = steady[2] or any(trial.fleet.nodes, function(node) return node.staging and node.cluster end)
	for _, timeline in ipairs(steady) do
		local fresh = timeline.checked.backups ~= trial.history.count + #trial.fleet.nodes
		if shared and fresh then check_backups(trial, timeline) end
		for _, other in ipairs(steady) do check_fork(trial, timeline, other) end
		check_name(trial, timeline)
	end
end

return serving

-- The clients of a sequence: a writer on every running node, and a watcher that resumes on every new cluster.
-- They are also how the test learns which node runs which cluster, and that a new cluster exists.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local etcd = require "core.etcd"
local fleet = require "tools.chaos.fleet"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local lists = require "tools.chaos.lists"
local ordered = require "tools.chaos.scenarios.disaster.ordered"
local serving = require "tools.chaos.scenarios.disaster.serving"
local task = require "core.task"

local workload = {}

local WRITE_INTERVAL = 0.3 -- seconds, per node
local RECORDED_AFTER = 40 -- seconds of quorum within which a store that is back must learn of a cluster
local LONG_OUTAGE = 25 -- seconds; a supervisor takes a shorter one for an election
local AUTO_RESTORE_TAKES = 45 -- seconds at most

local function is_corrupt(message)
	return message ~= nil and message:find "corrupt cluster" ~= nil
end

local function has_corrupt_alarm(node)
	return lists.any(client.alarms(node) or {}, function(alarm) return alarm.alarm == "CORRUPT" end)
end

-- A cluster that no command created was restored automatically, from the newest backup that holds the same writes,
-- or else from the archive that holds its last write.
local function automatic_origin(trial, node, writes)
	local past = trial.history
	local origin = { cause = "automatic restore", backups = {}, survivors = {}, staging = node.staging,
		created = math.max(node.started, task.now() - AUTO_RESTORE_TAKES) }
	if past.count == 0 then origin.cause = "bootstrap" end
	trial:scan_store()
	local last = 0
	for number in pairs(writes) do last = past.acknowledged[number] and math.max(last, number) or last end
	origin.parent = trial.store.chunks[1] and past.timelines[past.acknowledged[last]]
	for _, backup in ipairs(trial.store.backups) do
		local same = not past:lost(writes, backup.writes)[1] and not past:lost(backup.writes, writes)[1]
		origin.parent = same and past.timelines[backup.cluster] or origin.parent
	end
	for _, backup in ipairs(invariants.repeats_rollback(trial.origins, origin.parent) and {} or trial.store:holdings()) do
		local source = past.timelines[backup.cluster]
		local raced = source and backup.at > origin.created and (source.served_at or 0) > origin.created
		if source and not raced then table.insert(origin.backups, backup) end
	end
	return origin
end

-- Returns "compacted", "events", or "idle" if the watch was accepted and nothing followed.
local function resume_watch(node, revision)
	local created
	local outcome = client.watch(node, revision + 1, function(result)
		created = created or result.created and not result.canceled and tonumber(result.header.revision) <= revision
		return result.compact_revision and "compacted" or result.events and "events"
	end)
	return outcome or created and "idle" or nil
end

local function check_revisions(trial, node, timeline, origin)
	local earlier, recorded = invariants.highest_known(trial.history, timeline, origin), trial.uncancelled
	if recorded and recorded.successor ~= timeline.id and not origin.blind
		and recorded.revision > (earlier and earlier.watched or 0) then
		earlier = { id = recorded.successor, watched = recorded.revision } --[[@as table]]
	end
	local outcome = earlier and resume_watch(node, earlier.watched)
	if not outcome or outcome == "compacted" then return end
	trial:report(invariants.violation("2 (revision fell)",
		"a watcher at revision %d of cluster %s resumed on cluster %s (%s) and was not told of a compaction",
		earlier.watched, earlier.id, timeline.id, origin.cause))
end

-- Records and checks a cluster when it first has quorum, before anything is written to it.
local function meet(trial, node, id)
	local writes, message = client.writes(node)
	if not writes and not is_corrupt(message) then return end
	local corrupt = not writes or has_corrupt_alarm(node)
	if trial.history.timelines[id] then return end
	local recovering = trial.recovering and trial.recovering.node.cluster == id and trial.recovering.origin
	local origin = trial.origins[id] or recovering or ordered.origin(trial, id)
		or automatic_origin(trial, node, writes or {})
	if origin.order and not origin.parent then origin.parent = automatic_origin(trial, node, writes or {}).parent end
	if origin.order and invariants.repeats_rollback(trial.origins, origin.parent) then origin.backups = {} end
	serving.note_rivals(trial, node, origin)
	local timeline = trial.history:begin(id, origin, writes or {})
	trial.origins[id], timeline.corrupt = origin, corrupt
	if origin.order then ordered.begin(trial, timeline) end
	timeline.recorded = not origin.blind and not origin.drill and origin.parent ~= nil
	trial:log("cluster %s begins: %s of %s", id, origin.cause, origin.parent and origin.parent.id or "nothing")
	if corrupt and (origin.cause == "restore latest" or origin.cause == "automatic restore") then
		trial:report(invariants.violation(("1 (%s: CORRUPT alarm)"):format(origin.cause),
			"cluster %s was restored from a backup that contains a CORRUPT alarm", id))
	end
	trial:report(invariants.no_restore_beside_parent(timeline))
	if writes then trial:report(invariants.no_rollback(trial.history, timeline, origin)) end
	check_revisions(trial, node, timeline, origin)
end

local function write(trial, node, timeline)
	local number, sent = trial.history:allocate(), task.now()
	local id, message = client.put(node, number)
	trial.history.acknowledged[number] = id
	node.serving = id ~= nil or is_corrupt(message) or message:find "space exceeded" ~= nil
	node.blank = node.blank and not node.serving
	if id ~= timeline.id then return end
	ordered.check_write(trial, timeline, sent)
	if sent > (timeline.served_at or sent) + LONG_OUTAGE then timeline.resumed_at = task.now() end
	timeline.served_at = math.max(timeline.served_at or 0, sent)
	if sent > (timeline.disturbed_at or 0) and not node.commanded then
		node.steady, timeline.steady_since = timeline, timeline.steady_since or task.now()
	end
	local publishes = trial.fleet:has_store(node) and not fleet.is_paused(node) and not timeline.origin.drill
	timeline.since = publishes and (timeline.since or task.now()) or nil
	if timeline.since and task.now() > timeline.since + RECORDED_AFTER then timeline.recorded = true end
end

-- A clone that runs its source's cluster takes no writes, because the history knows one cluster per ID. If it stands in
-- for a source that is down, that one's disk falls behind the member's votes.
local function is_twin(trial, node)
	if not node.clone or node.cluster ~= node.clone.cluster then return false end
	local timeline = trial.history.timelines[node.cluster]
	if trial.size > 1 and not node.firewall and not node.clone.of.steady then timeline.rolled_back = true end
	if trial.size == 1 and not node.clone.of.steady then timeline.copied = true end
	return true
end

local function observe(trial, node)
	local id, timed_out = client.cluster(node)
	if timed_out then return end
	ordered.observe(trial, node)
	if id ~= node.cluster then serving.stopped(trial, node) end
	if id and node.holds and id ~= node.holds then ordered.check_move(trial, node, id) end
	if id and id ~= node.cluster then ordered.note_asides(trial, node) end
	node.cluster, node.holds = id, id or node.holds
	trial:report(invariants.stays_superseded(trial.history, node))
end

---Writes through one node for as long as its service runs. Under `run` it also starts `finish` once etcd is up, as a
---service manager does.
---@param trial DisasterTrial
---@param node DisasterNode
function workload.write(trial, node)
	while fleet.running(node) do
		observe(trial, node)
		if node.cluster and trial.setup.command == "run" then
			node.finish = node.finish or trial.fleet:spawn(node, "finish")
		end
		local id = not is_twin(trial, node) and node.cluster
		if id and not trial.history.timelines[id] then meet(trial, node, id) end
		if trial.history.timelines[id] then write(trial, node, trial.history.timelines[id]) else node.serving = nil end
		task.sleep(WRITE_INTERVAL)
	end
	serving.stopped(trial, node)
	node.cluster, node.serving = nil, nil
end

local function youngest_serving(trial)
	local best, timelines = nil, trial.history.timelines
	for _, node in ipairs(trial:serving()) do
		local younger = not best or timelines[node.cluster].first > timelines[best.cluster].first
		if younger and not node.staging then best = node end
	end
	return best
end

---Follows production's youngest cluster with a watch, and records the revision that it reaches there.
---@param trial DisasterTrial
function workload.watch(trial)
	while true do
		local node, count = youngest_serving(trial), trial.history.count
		local timeline = node and trial.history.timelines[node.cluster]
		if timeline then
			client.watch(node, timeline.watched and timeline.watched + 1, function(result)
				if result.canceled or etcd.hex(result.header.cluster_id) ~= timeline.id then return true end
				timeline.watched = math.max(timeline.watched or 0, tonumber(result.header.revision))
				return trial.history.count > count
			end)
		end
		task.sleep(WRITE_INTERVAL)
	end
end

return workload

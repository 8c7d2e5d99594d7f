-- The invariants, as functions that return a violation or nil. Pure. operator.lua checks most of the fifth, and
-- serving.lua most of the sixth and seventh.
--
-- 1. No silent rollback: no command ends with older data than a good backup, the WAL archive or a reachable survivor
--    holds, unless the operator named the backup or the point. Nor does advice undo the operator's restore.
-- 2. Revisions only rise: a watcher that resumes after a restore or recovery is told that its revision is compacted.
-- 3. A replaced cluster stays down: a node that has seen the successor of its cluster never starts the old one by
--    itself, unless that has served since the successor began.
-- 4. A good backup remains: retention never deletes the last good backup of a timeline.
-- 5. There is a way out: when the faults stop, doing what `diagnose` says ends in one healthy cluster.
-- 6. A serving cluster never stops, and never loses its name, marker or backups, because of another cluster.
-- 7. Silence is not consent: nothing is restored automatically or taken over from a cluster that could have responded.
-- 12. A printed command, run as printed, loses nothing that the message did not state. `--aside` excuses the loss of
--    newer writes only if it was the operator's own choice, and has warned of them.
-- SPDX-License-Identifier: MIT
local invariants = {}

---What was available when a cluster was created.
---@class DisasterOrigin
---@field cause string  see DisasterTimeline
---@field parent DisasterTimeline?
---@field backups DisasterBackup[]  that the data must not be older than
---@field survivors table<string, Writes>  likewise, by node name
---@field asides DisasterAside[]?  likewise
---@field blind boolean?  the store was down
---@field created number  when the command or the automatic restore began
---@field saved boolean?  the store has had a backup of the cluster
---@field deliberate boolean?  the operator chose to restore, while no cluster served
---@field drill boolean?
---@field staging boolean?
---@field order DisasterOrder?  the command with --cluster that created it
---@field replaces DisasterTimeline?  that the order stopped
---@field heard table<string, true>?  the IDs of the serving clusters that its node could hear from meanwhile

---The data that `restore --aside` has replaced on one node.
---@class DisasterAside
---@field node string
---@field timeline DisasterTimeline
---@field writes Writes
---@field advised boolean  by a node that could see this data

---@class DisasterTakeover
---@field entry DisasterEntry
---@field from string?  a cluster ID
---@field to string
---@field origin DisasterOrigin  of the new owner
---@field blind boolean?  the new owner has had no access to the store

---@param kind string
---@param format string
---@return Violation
function invariants.violation(kind, format, ...)
	return { kind = kind, message = format:format(...) }
end

local violation = invariants.violation

local function has_write_after(writes, first)
	for number in pairs(writes) do
		if number > first then return true end
	end
	return false
end

---Checks the data that a new cluster begins with.
---@param past DisasterHistory
---@param timeline DisasterTimeline
---@param origin DisasterOrigin
---@return Violation?
function invariants.no_rollback(past, timeline, origin)
	local data, parent, cause = timeline.inherited, origin.parent, origin.cause
	for _, backup in ipairs(origin.backups) do
		local lost = past:lost(data, backup.writes, parent)
		local foreign = parent and backup.cluster ~= parent.id
		local forked = lost[1] and foreign and has_write_after(data, lost[1])
		-- Neither side of a fork is older. `recover` names a side by the node that it runs on; `latest` does not.
		if lost[1] and not (forked and cause == "recover") then
			local how = not next(data) and "empty cluster" or forked and "one side of a fork"
				or backup.revision and "older than the archive" or "older than a backup"
			return violation(("1 (%s: %s)"):format(cause, how), "cluster %s lacks %d acknowledged writes that %s holds",
				timeline.id, #lost, backup.name)
		end
	end
	for _, aside in ipairs(origin.asides or {}) do
		local lost = past:lost(data, aside.writes, parent)
		if lost[1] then
			return violation(aside.advised and "12 (--aside advised over newer writes)" or "1 (--aside without a warning)",
				"cluster %s lacks %d acknowledged writes that node %s has set aside", timeline.id, #lost, aside.node)
		end
	end
	for name, writes in pairs(origin.survivors) do
		local lost = past:lost(data, writes, parent)
		if lost[1] then
			return violation(("1 (%s: older than a survivor)"):format(cause),
				"cluster %s lacks %d acknowledged writes that the reachable node %s holds", timeline.id, #lost, name)
		end
	end
end

---Returns whether an operator has named a point of this timeline, and the cluster from it has saved nothing yet. A
---restore of `latest` then repeats that choice.
---@param origins table<string, DisasterOrigin>
---@param source DisasterTimeline?
---@return boolean
function invariants.repeats_rollback(origins, source)
	for _, origin in pairs(origins) do
		if origin.cause == "restore NAME" and origin.parent == source and not origin.saved then return true end
	end
	return false
end

---Returns the timeline with the highest watched revision among those that a new one can know of.
---@param past DisasterHistory
---@param timeline DisasterTimeline
---@param origin DisasterOrigin
---@return DisasterTimeline?
function invariants.highest_known(past, timeline, origin)
	local highest
	for _, other in pairs(past.timelines) do
		local known = other == origin.parent or other == origin.replaces or other.recorded and not origin.blind
		if known and other ~= timeline and (other.watched or 0) > (highest and highest.watched or 0) then highest = other end
	end
	return highest
end

---Checks that a node does not run a cluster whose successor it saw before its service started.
---@param past DisasterHistory
---@param node DisasterNode
---@return Violation?
function invariants.stays_superseded(past, node)
	local seen, old = node.cluster and node.superseded[node.cluster], past.timelines[node.cluster]
	local clock_ahead = node.clock and node.clock:find "^%+" -- a documented limit: its last quorum seems to be later
	if not seen or clock_ahead or old and (old.served_at or 0) > seen.origin.created then return nil end
	return violation(("3 (old cluster started after %s)"):format(seen.cause),
		"node %s runs cluster %s although it has seen the successor %s", node.name, node.cluster, seen.id)
end

---Returns whether a cluster has served without a fault since before another one was created.
---@param timeline DisasterTimeline
---@param origin DisasterOrigin
---@return boolean
function invariants.served_through(timeline, origin)
	return (timeline.steady_since or math.huge) < origin.created
end

---Returns whether it could also respond through the store all that time.
---@param timeline DisasterTimeline
---@param origin DisasterOrigin
---@return boolean
function invariants.answered_through(timeline, origin)
	return (timeline.answering_since or math.huge) < origin.created
end

---@param timeline DisasterTimeline
---@return Violation?
function invariants.no_restore_beside_parent(timeline)
	local parent = timeline.cause == "automatic restore" and timeline.parent
	return parent and timeline.origin.heard[parent.id] and violation("7 (automatic restore beside a serving cluster)",
		"cluster %s was restored automatically, although %s was serving and could respond", timeline.id, parent.id) or nil
end

local function takeover_fault(past, change)
	local loser, taker, origin = past.timelines[change.from], past.timelines[change.to], change.origin
	if origin.drill then return "6 (a drill took the %s)" end
	if not loser or loser.abandoned then return nil end
	local undated = origin.cause == "automatic restore" and taker -- `created` is only the earliest possible time
	if undated and taker.first < loser.first or not undated and origin.created < loser.origin.created then
		return not (taker and taker.may_take_back[change.entry]) and "6 (an older cluster took the %s)" or nil
	end
	if origin.heard[loser.id] then return "7 (%s taken from a cluster that had responded)" end
	if invariants.served_through(loser, origin) and change.blind then return "7 (%s taken without a query)" end
	return invariants.answered_through(loser, origin) and "6 (%s taken from a serving cluster)" or nil
end

---Checks a change of the owner of the name or the marker.
---@param past DisasterHistory
---@param change DisasterTakeover
---@return Violation?
function invariants.takeover(past, change)
	local kind = takeover_fault(past, change)
	local found = kind and violation(kind:format(change.entry), "cluster %s (%s) took the %s from cluster %s", change.to,
		change.origin.cause, change.entry, change.from)
	local deferred = not change.origin.drill and (past.timelines[change.from] or {}).rejoining
	if not found or not deferred then return found end
	table.insert(deferred, found)
	return nil
end

---Checks advice to give up one side of a fork. The margin allows for the writes since the advice was given.
---@param past DisasterHistory
---@param discarded DisasterTimeline
---@param kept DisasterTimeline
---@return Violation?
function invariants.keeps_more_writes(past, discarded, kept)
	local lost, saved = past:ahead(discarded, kept), past:ahead(kept, discarded)
	return lost > 1.5 * saved + 30 and violation("5 (advice discards the side with more writes)",
		"the advice gives up %d writes of cluster %s for %d of cluster %s", lost, discarded.id, saved, kept.id) or nil
end

---Checks advice that a node give up its data for a serving cluster. A restored cluster that has served is one side of
---a fork instead.
---@param past DisasterHistory
---@param node DisasterNode
---@param origin DisasterOrigin?  of the node's data
---@param kept DisasterTimeline
---@return Violation?
function invariants.keeps_restore(past, node, origin, kept)
	local unfinished = origin and origin.deliberate and not past.timelines[node.holds]
	return unfinished and kept.origin.created < origin.created and violation("1 (advice undoes the restore)",
		"node %s is advised to give up its restored data for the older cluster %s", node.name, kept.id) or nil
end

---Checks a refusal of `restore latest`: among the good backups of one intact timeline, the newest is never in doubt.
---@param past DisasterHistory
---@param backups table<string, DisasterBackup>  by name
---@param refusal string
---@return Violation?
function invariants.latest_is_decided(past, backups, refusal)
	local first, second
	for name in refusal:gmatch "%x+%-%d+%-%d+T%d+Z" do
		local backup = backups[name]
		if not backup or backup.flaw or backup.deleted or first and backup.cluster ~= first.cluster then return nil end
		first = first or backup
		second = backup ~= first and backup or second
	end
	if not second or next(past.excused) or (past.timelines[first.cluster] or {}).copied then return nil end
	return violation("5 (restore latest: refused without a fork)", "%s", refusal:match "([^\n]*)\n*$")
end

---Checks a refusal of `restore latest`: unless etcd's own data was damaged, the archive can be replayed to its end.
---@param past DisasterHistory
---@param refusal string
---@return Violation?
function invariants.archive_is_usable(past, refusal)
	local reason = refusal:match "([^\n]*)\n*$"
	local named = 0 -- a refusal that offers the backups of two clusters is about a fork
	for id, timeline in pairs(past.timelines) do
		if timeline.rolled_back or timeline.copied then return nil end
		if reason:find(id .. "%-%d+%-%d+T") then named = named + 1 end
	end
	if named > 1 or next(past.excused) or not reason:find "archive" then return nil end
	return violation("5 (restore latest: archive refused)", "%s", reason)
end

---@param backups DisasterBackup[]  all that ever appeared
---@return Violation?
function invariants.good_backup_remains(backups)
	local remains, flaw = {}, {}
	for _, backup in ipairs(backups) do
		flaw[backup.cluster] = backup.flaw or flaw[backup.cluster]
		remains[backup.cluster] = remains[backup.cluster] or not (backup.flaw or backup.deleted)
	end
	for _, backup in ipairs(backups) do
		if not backup.flaw and not remains[backup.cluster] then
			return violation(("4 (good backups pruned: %s)"):format(flaw[backup.cluster] or "none left"),
				"every good backup of cluster %s was deleted", backup.cluster)
		end
	end
end

return invariants

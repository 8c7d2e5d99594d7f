-- When a member is defragmented, and when a NOSPACE alarm is cleared. Used by keep.defrag and the `defrag` command.
-- Whatever this file returns, the engine requires healthy members and the operation lock, and never clears CORRUPT.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

---@class DefragState
---@field disk_free integer?  bytes available in the local data directory
---@field last DefragAttempt?  the local member's last defragmentation
---@field done table<Id, true>?  set by the `defrag` command: the members that it has defragmented

---@class DefragAttempt  with the member's sizes after it, and its count of compactions before it
---@field at number  Unix time
---@field error string?
---@field db_size integer?
---@field db_size_in_use integer?
---@field compactions integer?

local defrag = {}

local MB = 1000000
local MIN_GAIN = MB // 4 -- a freshly defragmented file has some free pages too
local MAX_REQUEST, WAL_SEGMENT = 1572864, 64 * MB
local MAX_LAG = 1000 -- Raft entries; at 5000 the leader may send a snapshot
local RETRY_AFTER_ERROR, RETRY_AFTER_NO_GAIN = 300, 3600 -- seconds

-- The first patch release of each 3.x in which defragmentation alone, or a crash during it, cannot corrupt data
-- (etcd pull requests 11613 and 14733), and the first that also survives a concurrent Raft snapshot (20553).
local FIXED = { [3] = 19, [4] = 4, [5] = 6 }
local SNAPSHOT_FIXED = { [3] = math.huge, [4] = 38, [5] = 23, [6] = 5 }

local function predates(version, fixed)
	local major, minor, patch = facts.version(version)
	return major ~= 3 or not patch or minor < 3 or patch < (fixed[minor] or 0)
end

local function mb(bytes)
	return ("%.1f MB"):format(bytes / MB)
end

local function refuse(reason, ...)
	return { action = "refuse", reason = reason:format(...) }
end

---@param reason string  a format string
---@return Plan
local function wait(reason, ...)
	return plan.wait(reason:format(...))
end

local function has_alarm(f, name)
	for _, alarm in ipairs(f.cluster.alarms) do
		if alarm.alarm == name then return true end
	end
	return false
end

local function is_fragmented(db, settings)
	local free = db.db_size and db.db_size_in_use and db.db_size - db.db_size_in_use or 0
	return free >= MIN_GAIN and db.db_size >= settings.min_size and free >= settings.min_free * db.db_size
end

-- The margin keeps the next few writes from raising the alarm again. A negative quota means none.
local function is_full(db)
	return db.quota > 0 and db.db_size > db.quota - math.max(db.quota / 10, math.min(MAX_REQUEST, db.quota / 2))
end

-- Returns the first member whose probe matches, the leader last.
local function first(f, matches)
	local leader
	for _, member in ipairs(f.cluster.members) do
		if matches(facts.probe(f, member)) then
			if member.id ~= f.cluster.leader then return member end
			leader = member
		end
	end
	return leader
end

local function check_cluster(f)
	if f.paused then return plan.of("refuse", plan.paused(f), { cause = "paused" }) end
	if has_alarm(f, "CORRUPT") then
		return refuse "alarm CORRUPT is active, so no member is defragmented; run etcd-bootstrap diagnose"
	end
	local obstacle, lasting = facts.disruption_obstacle(f, "defragmentation")
	if obstacle then return lasting and refuse("%s", obstacle) or plan.wait(obstacle) end
	local newest = 0
	for _, member in ipairs(f.cluster.members) do
		local probe, who = facts.probe(f, member), plan.who(member)
		if member.learner then return wait("%s is still a learner; defragmentation starts after its promotion", who) end
		if not probe or not probe.db_size then
			return wait("member %s did not report its database size; check it with `etcd-bootstrap status`", who)
		end
		if has_alarm(f, "NOSPACE") and not probe.quota then
			return wait("member %s did not report its quota, which is needed to clear NOSPACE; check that this node can "
				.. "read /metrics at the member's client URL", who)
		end
		newest = math.max(newest, probe.applied or 0)
	end
	local behind = first(f, function(probe) return newest - (probe.applied or 0) > MAX_LAG end)
	return behind and wait("member %s has not caught up with the other members: it is more than %d Raft entries behind",
		plan.who(behind), MAX_LAG)
end

local function defragment(f, member, state)
	local db, who = assert(facts.probe(f, member)), plan.who(member)
	if predates(db.version, FIXED) then
		if not db.version then
			return refuse("%s did not report its etcd version, and in old versions defragmentation can corrupt data; check the "
				.. "member with `etcd-bootstrap status`", who)
		end
		return refuse("%s runs etcd %s, in which defragmentation can corrupt data; upgrade to the latest patch release",
			who, db.version)
	end
	local in_use = db.db_size_in_use or db.db_size
	local needed = 1.1 * in_use + WAL_SEGMENT
	if state.disk_free and state.disk_free < needed then
		return refuse("not enough free disk space in this node's data directory: defragmenting %s needs %.0f MB; free some "
			.. "space or enlarge the volume", who, needed / MB)
	end
	return {
		action = "defrag", member = member.id,
		reason = ("%s uses %s of its %s database file"):format(who, mb(in_use), mb(db.db_size)),
		warning = predates(db.version, SNAPSHOT_FIXED) and ("etcd %s can corrupt a member that receives a Raft snapshot "
			.. "during defragmentation; upgrade to 3.4.38, 3.5.23, 3.6.5 or later"):format(db.version) or nil,
	}
end

local function cannot_help(f, member)
	local db = assert(facts.probe(f, member))
	return refuse("cannot clear NOSPACE: after defragmentation %s still takes %s of its %s quota; delete keys and run "
		.. "etcdctl compact as in docs/runbooks/nospace.md, or raise --quota-backend-bytes", plan.who(member),
		mb(db.db_size), mb(db.quota))
end

local function disarm()
	return { action = "disarm", reason = "every member is safely under its quota" }
end

-- An attempt lies in the future if the clock has been set back since.
local function is_recent(f, attempt, seconds)
	return math.abs(f.now - attempt.at) < seconds
end

-- A supervisor defragments only its own member, whose disk it can check.
local function own_turn(f, own, state, is_due)
	local next_up, last = first(f, is_due), state.last
	if not is_due(facts.probe(f, own)) or own.id == f.cluster.leader and next_up.id ~= own.id then
		return wait("member %s must be defragmented first; if this persists, see the etcd-bootstrap log on its node",
			plan.who(next_up))
	elseif last and last.error and is_recent(f, last, RETRY_AFTER_ERROR) then
		return wait("retrying %d s after the last attempt, which failed: %s", RETRY_AFTER_ERROR, last.error)
	end
	return defragment(f, own, state)
end

-- etcd updates db_size_in_use only as it writes, so under NOSPACE that hides what a compaction has freed. A full member
-- is therefore tried once, and again only after a compaction or if it has grown.
local function under_nospace(f, own, state)
	if not first(f, is_full) then return disarm() end
	local db, last = assert(facts.probe(f, own)), state.last
	local unchanged = last and last.db_size and last.compactions == db.compactions and db.db_size <= 1.05 * last.db_size
	if unchanged and is_full(db) then return cannot_help(f, own) end
	return own_turn(f, own, state, is_full)
end

local function manual_round(f, state)
	local member = first(f, function(probe) return not state.done[probe.member_id] end)
	if member then return defragment(f, member, state) end
	if not has_alarm(f, "NOSPACE") then return nil end
	local full = first(f, is_full)
	return full and cannot_help(f, full) or disarm()
end

---Returns the next step: "defrag", "disarm", "wait", or "refuse" if an operator must act. nil means nothing is due.
---@param f Facts  with a cluster; under NOSPACE its probes also have `quota` and `compactions`
---@param settings {min_free: number, min_size: integer}
---@param state DefragState
---@return MaintenancePlan|Plan|nil
function defrag.decide(f, settings, state)
	if state.done then return check_cluster(f) or manual_round(f, state) end
	local own = f.me.running and facts.find(f.cluster.members, f.me.running.member_id)
	if not own then return nil end
	if has_alarm(f, "NOSPACE") then return check_cluster(f) or under_nospace(f, own, state) end

	local function is_due(db) return is_fragmented(db, settings) end
	if not is_due(facts.probe(f, own)) then return nil end
	if state.last and is_due(state.last) and is_recent(f, state.last, RETRY_AFTER_NO_GAIN) then
		return wait("the last defragmentation of %s freed too little space, so it is not repeated for %d s; raise the policy "
			.. "key keep.defrag.min_free to avoid such attempts", plan.who(own), RETRY_AFTER_NO_GAIN)
	end
	return check_cluster(f) or own_turn(f, own, state, is_due)
end

return defrag

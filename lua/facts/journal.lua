-- journal.lua - what this machine remembers between runs about the members that it saw: since when their machines are
-- dead, since when a learner has not started, and whose removal was asked for.  It helps, but proves nothing.  Pure;
-- etcd/storage/state.lua keeps it on the disk.
--
-- Invariant: a grace period begins no later than when this node saw the member gone, and contains no time at which the
-- node saw it alive. Only a provider's backdated `since` can reach further back; see docs/reference/safety.md.
-- SPDX-License-Identifier: MIT
local alive = require "facts.liveness"
local clusters = require "facts.clusters"
local tables = require "util.tables"

local journal = {}

local CLOCK_JUMP = 5 -- seconds; a smaller step of the wall clock is ignored

journal.TIMERS = { "dead_since", "pending_since", "revived", "clock_offset" } -- the fields that `note_timers` writes

-- An empty journal.
---@return Journal
function journal.new()
	return { dead_since = {}, pending_since = {}, asked_remove = {}, clusters = {}, asides = {} }
end

-- A response disproves the provider, so its time of death must not start the next grace period either.
local function revive(kept, id)
	if not kept.dead_since[id] then return end
	kept.revived = kept.revived or {}
	kept.dead_since[id], kept.revived[id] = nil, true
end

-- Notes since when each member's machine is dead.  A list that proves nothing yet, as the first one of a run, does not
-- make a machine live again.
function journal.note_dead(kept, cluster, inventory, now)
	if not cluster or not inventory then return end
	local seen = {}
	for _, member in ipairs(cluster.members) do
		if alive.may_live(member, inventory) then kept.dead_since[member.id] = nil end
		local how = alive.dead(member, inventory, cluster)
		local known = kept.dead_since[member.id]
		if how and (not known or known.word ~= (how == "word")) then
			local trusted = how == "word" and not (kept.revived or {})[member.id]
			local since = trusted and alive.dead_since(member, inventory) or 0
			known = { at = since > 0 and since or now, word = how == "word" }
		end
		seen[member.id] = known
	end
	kept.dead_since = seen
	for id in pairs(kept.revived or {}) do
		if not clusters.find(cluster.members, id) then kept.revived[id] = nil end
	end
end

-- Returns the set of the members that respond. The probes of a restart have only member lists.
local function responders(f)
	local ids = {}
	for _, probe in pairs(f.probes) do
		if probe.member_id and clusters.is_etcd(probe) then ids[probe.member_id] = true end
		for _, member in ipairs(f.quick and not probe.member_id and probe.members or {}) do
			if tables.contains(member.peer_urls, probe.peer_url) then ids[member.id] = true end
		end
	end
	return ids
end

---Cancels the grace period of every member that responds or is listed as alive. It needs neither quorum nor a provider.
---@param kept Journal
---@param f Facts
function journal.note_alive(kept, f)
	if not next(kept.dead_since) then return end
	for id in pairs(responders(f)) do revive(kept, id) end
	for _, cluster in ipairs(f.cluster and { f.cluster } or f.clusters) do
		for _, member in ipairs(cluster.members) do
			if f.inventory and alive.may_live(member, f.inventory) then kept.dead_since[member.id] = nil end
		end
	end
end

-- Returns whether every instance that could be this member has shown before that it is not. A waiting node is
-- unmatched whenever its service restarts, which must not keep a grace period from ending.
local function accounts_for_all(entry, f, member)
	local cleared = type(entry.cleared) == "table" and entry.cleared or {}
	if tables.any(alive.strangers(f, member), function(instance) return not cleared[instance.id] end) then return false end
	entry.cleared = {}
	for _, instance in ipairs(f.inventory.instances) do entry.cleared[instance.id] = true end
	return true
end

---Cancels the grace period of a member that is alive, and of an absent voter that has never started and may be an
---unmatched instance: no provider can confirm its death. Call it after `note_dead`.
---@param kept Journal
---@param f Facts
function journal.note_doubts(kept, f)
	journal.note_alive(kept, f)
	for _, member in ipairs(f.cluster and f.inventory and clusters.voters(f.cluster) or {}) do
		local entry = member.name == "" and kept.dead_since[member.id]
		if entry and not entry.word and not accounts_for_all(entry, f, member) then kept.dead_since[member.id] = nil end
	end
end

-- Notes since when each learner that never started is a member.
function journal.note_pending(kept, cluster, now)
	if not cluster then return end
	local seen = {}
	for _, member in ipairs(cluster.members) do
		if member.learner and not member.started then
			local known = kept.pending_since[member.id]
			seen[member.id] = known and known <= now and known or now
		end
	end
	kept.pending_since = seen
end

-- Moves the timers with the wall clock. A reboot looks like a step forward, so it can only prolong them.
local function follow_clock(kept, offset)
	local jump = offset - kept.clock_offset
	if math.abs(jump) < CLOCK_JUMP then return end
	kept.clock_offset = offset
	for _, entry in pairs(kept.dead_since) do entry.at = entry.at + jump end
	for id, at in pairs(kept.pending_since) do kept.pending_since[id] = at + jump end
end

---Updates all timers after a full pass. A time in the future is replaced with the present.
---@param kept Journal
---@param f Facts
---@param time {now: number, clock: number}  the wall clock and the monotonic clock, after the probes
---@param responded table<Id, number>  when each member last responded to this process, on the monotonic clock; updated
function journal.note_timers(kept, f, time, responded)
	local offset = time.now - time.clock
	-- An earlier process may have run on another host, with another monotonic clock. That must not shorten a timer.
	if not kept.clock_offset or not next(responded) and offset <= kept.clock_offset - CLOCK_JUMP then
		kept.clock_offset = offset
	end
	follow_clock(kept, offset)
	journal.note_alive(kept, f) -- before a listing cancels the timer of a member that also responds
	journal.note_dead(kept, f.cluster, f.inventory, time.now)
	journal.note_doubts(kept, f)
	journal.note_pending(kept, f.cluster, math.floor(time.now))
	for id in pairs(responders(f)) do responded[id] = time.clock end
	for id, entry in pairs(kept.dead_since) do
		local last_response = responded[id] and responded[id] + kept.clock_offset or entry.at
		entry.at = math.min(math.max(entry.at, last_response), time.now)
	end
	if not next(kept.dead_since) and not next(kept.pending_since) then kept.clock_offset = nil end
end

-- Records a cluster that has or had quorum, as evidence for the rule previous-cluster.
function journal.note_seen(kept, f)
	for _, cluster in ipairs(f.clusters) do
		-- A member publishes its client URLs through Raft, so a started member proves a past quorum.
		if cluster.quorum or tables.find(cluster.members, "started", true) or clusters.unseen(f, cluster.id) then
			kept.seen = cluster.id
			return
		end
	end
end

---Forgets a cluster that has turned out to be a neighbour's, or it would keep this node from bootstrapping its own.
---@param kept Journal
---@param cluster {id: Id}
function journal.forget_foreign(kept, cluster)
	if kept.seen == cluster.id then kept.seen, kept.dead_since, kept.pending_since = nil, {}, {} end
end

-- Forgets the bootstrap that the data directory shows this node never completed.  Call it before that proof is
-- replaced, or the entry would count as a former membership.  Returns whether the journal changed.
function journal.forget_unfinished(kept, data)
	local id = data.unused and data.cluster_id or data.claim and data.claim.kind == "founding" and data.claim.cluster_id
		or data.interrupted and kept.clusters[#kept.clusters]
	for i, known in ipairs(kept.clusters) do
		if known == id then return table.remove(kept.clusters, i) ~= nil end
	end
	return false
end

---Records that this node has configured etcd for a member. With hidden data, a start without peers proves no
---membership, so a node that is new to the cluster also records it as a trial.
---@param kept Journal
---@param f Facts
---@param config Config  with a cluster ID
function journal.note_start(kept, f, config)
	local hidden, is_new = f.data_dir.state == "hidden", not tables.contains(kept.clusters, config.cluster_id)
	if is_new then table.insert(kept.clusters, config.cluster_id) end
	kept.member = hidden and config.initial_cluster[2] and config.member_id or nil
	local cluster = hidden and not kept.member and not f.me.running and tables.find(f.clusters, "id", config.cluster_id)
	local member = cluster and clusters.find(cluster.members, config.member_id)
	kept.trial = member and (is_new or alive.on_trial(f, member))
		and { member_id = member.id, name = member.name, instance = f.me.id, quorum = f.cluster ~= nil } or nil
end

function journal.asked_remove(kept, cluster_id, member_id)
	return tables.any(kept.asked_remove, function(asked)
		return asked.cluster_id == cluster_id and asked.member_id == member_id
	end)
end

return journal

-- observe.lua - one look at the world: disk, provider, etcd and roll call, put together as facts.
-- Looking changes nothing but this machine's own answer to the roll call and its issued certificate;
-- what failed is inside the facts as unknown, with its reason.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local log = require "core.log"
local etcd_version = require "etcd.version"
local calling = require "reconcile.observe.rollcall"
local certificates = require "etcd.certificates"
local later = require "util.lazy"
local comparison = later "reconcile.observe.comparison"
local conclude = later "facts.conclude"
local datadir = require "etcd.storage.datadir"
local alive = require "facts.liveness"
local facts = require "facts.clusters"
local guessed_version = later "reconcile.observe.guessed_version"
local journal = require "facts.journal"
local known_members = later "reconcile.observe.known_members"
local locator = require "launch.locator"
local machines = require "reconcile.observe.discovery"
local marker = later "standing.marker"
local me = require "reconcile.observe.local_node"
local names = require "reconcile.observe.hostnames"
local observers = require "reconcile.observers"
local private = require "util.private"
local oddities = later "facts.peer_urls"
local partial_list = later "reconcile.observe.partial_list"
local peer_names = require "reconcile.observe.peer_names"
local previous_cluster = later "reconcile.observe.previous_cluster"
local probes = require "reconcile.observe.probes"
local probing = require "standing.probing"
local removal = later "reconcile.observe.removal"
local renewal = later "tls.renewal"
local restart = later "reconcile.observe.restart"
local standby = require "util.standby"
local standing = require "standing.standing"
local succession = require "standing.succession"
local told = require "etcd.overrides"
local twin = later "standing.twin"

local look = {}

local state_of = private() -- `clock_offset`, `foreign`, `leaderless_since` and `saw_quorum`

local CLOCK_JUMP = 5 -- seconds between two looks by which the clock was set, and not slewed
local HEAD_START = 0.25 -- seconds that the members get to say all that a restart needs, before the provider is asked
local DISK_MAX_AGE = 0.1 -- seconds after which a joining node inspects its data directory again within a pass
local ELECTIONS = 5 -- election timeouts that a cluster which has lost its leader gets to find another

-- The roll call is not answered, and the provider not waited for, any more.  Connections end as well: libcurl's own
-- descriptors would reach what a run ends in.
function look.stop(run)
	local _ <close> = run.connections
	run.connections = nil
	calling.stop(run)
	names.stop(run)
	machines.stop(run)
end

-- What this machine's disk holds now -> DataDir
function look.disk(run)
	return datadir.read(run.place, run.state:last())
end

-- Seconds until the deadline.
function look.left(run)
	return run.deadline - task.now()
end

-- The marker --------------------------------------------------------------------------------------

-- Only a machine without data asks for the marker, as a task of its own: shared storage that hangs
-- must not hold up one that has data.
local function ask_marker(run, f)
	local state, store = f.data_dir.state, run.policy.marker
	if not store or state ~= "empty" and state ~= "hidden" then return nil end
	return task.spawn(marker.look, store, machines.patience(run))
end

-- What is remembered from look to look ------------------------------------------------------------

-- Times in the journal move with the wall clock when somebody sets it, so that a grace stays as long.
local function follow_clock(memory, record)
	local offset = task.time() - task.now()
	local jump = offset - (memory.clock_offset or offset)
	memory.clock_offset = offset
	if math.abs(jump) < CLOCK_JUMP then return end
	for _, dead in pairs(record.dead_since) do dead.at = dead.at + jump end
	for id, at in pairs(record.pending_since) do record.pending_since[id] = at + jump end
end

-- Whether a cluster without quorum may be about to elect a leader: in the first seconds of what this run
-- sees of it.
local function electing(run, f)
	local memory = state_of(run)
	memory.leaderless_since = facts.leaderless(f) and (memory.leaderless_since or task.now()) or nil
	if not memory.leaderless_since then return false end
	local timeout = tonumber(told.setting(run.policy, "election-timeout")) or 1000 -- milliseconds
	return task.now() - memory.leaderless_since < ELECTIONS * timeout / 1000
end

local function remember(run, f)
	local memory, record = state_of(run), run.state:journal()
	follow_clock(memory, record)
	if f.partial_list and f.partial_list.foreign then memory.foreign = f.cluster.id end
	if #f.clusters == 1 and f.clusters[1].id == memory.foreign then -- also once its members have stopped
		journal.forget_foreign(record, f.clusters[1])
	else
		journal.note_dead(record, f.cluster, f.inventory, task.time())
		journal.note_pending(record, f.cluster, f.now)
		journal.note_seen(record, f)
	end
	memory.saw_quorum = f.cluster ~= nil
	if f.me.running then known_members.update(run, f) end
	machines.look_for(run, alive.missing(f))
	run.memory.probes = f.probes
end

local function tell_oddities(run, f)
	for _, cluster in ipairs(f.clusters) do
		for _, text in ipairs(oddities.of(cluster.members)) do
			if run.once(text, text) then log.warn(text) end
		end
	end
end

-- Looking -----------------------------------------------------------------------------------------

local function begin_facts(run)
	local policy, memory = run.policy, run.memory
	memory.turn = memory.turn + 1
	local paused, pause_unknown = run.state:paused()
	return {
		now = math.floor(task.time()), clock = task.now(), probes = {}, clusters = {},
		data_dir = look.disk(run),
		found = policy.found, roll_call = calling.record(run), promoter = policy.finish == true,
		turn = memory.turn, journal = run.state:journal(), history = memory.history, paused = paused,
		pause_unknown = pause_unknown,
		marker_configured = policy.marker ~= nil, resize = policy.keep.resize or nil,
		rebootstrap = policy.rebootstrap or run.overrides["previous-cluster"] or nil,
	}
end

-- (waits) The roll call server holds its certificate in memory, so it must restart after a renewal.
local function obtain_certificate(run, f)
	if run.policy.etcd.tls.issue and run.issues and renewal.prepare(run, f) then calling.stop(run) end
end

-- (waits) Who the machines are, and which of them this one is.
local function identify(run, f, asking)
	local left = machines.patience(run)
	local member = f.data_dir.state == "member"
	local patience = (member or run.acts) and math.min(machines.PATIENCE, member and left / 2 or left) or left
	f.inventory, f.inventory_why = machines.await(run, asking, patience)
	local mine, problem = me.of(run, f)
	f.me = mine
	locator.guard(run, f)
	if problem then f.inventory, f.inventory_why = nil, problem end
	names.lead_home(run, f)
	obtain_certificate(run, f)
	if mine.peer_urls[1] and run.once("certificates", true) then
		for _, text in ipairs(certificates.misnamed(run.policy.etcd, mine)) do log.warn(text) end
	end
	f.desired = run.policy.size
	peer_names.apply(run, f)
	f.founding = conclude.founding(f.inventory, f.me)
end

-- (waits) Ask every address, and call the roll where nothing but empty disks may be there.  A machine that waits to
-- join answers it too, so that nobody takes it for a member that is gone.
local function ask(run, f)
	local marking, saw_quorum = ask_marker(run, f), state_of(run).saw_quorum
	local founds = f.found == "rollcall" and not saw_quorum
	local empty = f.data_dir.state == "empty" and (founds or saw_quorum)
	local function probe_all()
		if empty and founds then previous_cluster.recall(run, f) end
		if empty then calling.prepare(run, f, saw_quorum) else calling.stop(run) end
		f.probes = {}
		probes.ask(run, f, probes.targets(run, f, not calling.answers(run)))
	end
	probe_all()
	if peer_names.apply(run, f) then probe_all() end
	if f.data_dir.state == "member" and known_members.search(run, f) then probe_all() end
	if empty and founds then calling.call(run, f, probing.connection(run)) end
	if not marking then return end
	local seen, why = marking:join()
	seen = seen or { marker_unknown = why }
	f.marker, f.marker_tag, f.marker_unknown = seen.marker, seen.marker_tag, seen.marker_unknown
end

-- (waits) Which machine is where, the names in peer URLs resolved.
local function locate(run, f)
	local resolved = names.resolve(run, names.of(f))
	if f.inventory then f.inventory.resolved = resolved end
	f.me.addresses = names.mine(f.me, facts.myself(f.inventory), resolved)
	f.me.uncovered = f.data_dir.state == "member" and certificates.uncovered(run.policy.etcd, f.me) or nil
end

local function conclude_with_disk(run, f)
	succession.recall(run, f)
	locate(run, f)
	conclude.facts(f)
end

local function would_join(run, f)
	local state = f.data_dir.state
	return (state == "empty" or state == "hidden") and not f.me.running and not standby.is(run.policy)
end

---Returns whether the inspection at the start of this pass still serves for its decision. That holds only for an empty
---node that is joining: existing data is compared with the probes, and a bootstrap cannot be undone.
---@param run Run
---@param data DataDir
---@return boolean?
local function disk_is_current(run, data)
	return data.state == "empty" and state_of(run).saw_quorum and task.now() - data.read < DISK_MAX_AGE
end

-- (waits) What follows from all that was seen, in this look and before.
local function put_together(run, f)
	probes.doubt(run, f)
	if f.data_dir.state == "member" then removal.verify(run, f) end
	succession.observe(run, f)
	if not disk_is_current(run, f.data_dir) then
		f.data_dir = look.disk(run)
		locator.guard(run, f)
	end
	conclude_with_disk(run, f)
	if locator.review(run, f) then conclude_with_disk(run, f) end
	if run.thorough then comparison.revisions(run, f) end
	succession.conclude(run, f)
	f.twin = twin.last_seen(run, f)
	if f.cluster and would_join(run, f) then partial_list.observe(run, f) end
	tell_oddities(run, f)
	remember(run, f)
	f.electing = electing(run, f)
	if f.cluster and f.data_dir.state == "empty" then calling.prepare(run, f, true) end
	f.refused_since = calling.refused_since(run, f)
	f.clock = task.now()
end

-- (waits) A member whose machine is in no list may be known to the provider by its id alone.  What etcd answered stays
-- as it is; where the provider fails now, its first list stays as well, and a later look asks again.
local function ask_by_id(run, f, asking)
	local listed = f.inventory
	identify(run, f, asking)
	if not f.inventory then f.inventory, f.inventory_why = listed, nil end
	probes.place(f)
	put_together(run, f)
end

-- (waits) Why the next minor version of etcd, which would start here, must not start on this data yet, though the
-- cluster works -> message | nil.  With `upgrade` supervise starts the older one, and looks for this before its turn.
local function unready(run, f)
	local new, cluster = etcd_version.minor(f.me.etcd_version), f.cluster
	if f.data_dir.state ~= "member" or f.me.running or not new or not cluster then return nil end
	if run.policy.upgrade and run.supervisor then return nil end
	if etcd_version.minor(cluster.version) ~= new - 1 then return nil end
	local entry = datadir.unreadable(run.place, new)
	if entry then
		return ("etcd 3.%d cannot read WAL entry %d, which an older etcd wrote. Start etcd 3.%d once with "
			.. "--snapshot-count=1, then retry the upgrade"):format(
			new, entry, new - 1)
	end
	return datadir.unfit(run.place, cluster.members, new)
end

-- (waits) The selected backup is part of the cluster ID, so a new selection needs a new roll call.
local function observe_backups(run, f)
	local before = f.founding and f.founding.cluster_id
	previous_cluster.observe(run, f, machines.patience(run))
	if f.cluster or not f.founding or f.founding.cluster_id == before then return calling.update(run, f) end
	calling.prepare(run, f)
	calling.call(run, f, probing.connection(run))
end

local function gather(run)
	local f = begin_facts(run)
	if not run.memory.probes then machines.look_for(run, alive.missing(f)) end
	succession.recall(run, f)
	local restarts = f.data_dir.state == "member" and not f.superseded_by
		and not next(locator.misplaced(run.policy, f.data_dir))
	local likely = restarts and restart.likely(run, f)
	local asking, version = machines.ask(run, likely and HEAD_START or nil), etcd_version.ask(run)
	-- A machine that has yet to join goes on waiting for a slow provider in its next turn.
	local _ <close> = setmetatable({}, { __close = function()
		if not run.acts or f.data_dir.state == "member" then machines.stop(run, asking) end
	end })
	if not restarts or not restart.look(run, f, asking, version) then
		f.probes, f.clusters = {}, {}
		identify(run, f, asking)
		ask(run, f)
		put_together(run, f)
		if f.inventory and machines.unasked(run) then
			asking = machines.ask(run)
			ask_by_id(run, f, asking)
		end
		if f.data_dir.state == "empty" or f.data_dir.state == "hidden" then
			observe_backups(run, f)
		end
	end
	if restarts then obtain_certificate(run, f) end -- the member list may name another host of this node
	local guessed_from
	f.me.etcd_version, guessed_from = version:join()
	f.data_dir.standalone = restarts and known_members.standalone(run, f) or nil
	f.data_dir.unready = unready(run, f)
	if guessed_from then guessed_version.relax(run, f, guessed_from) end
	return f
end

-- (waits) Intact data leaves half of its time for the pass that follows a query through the store.
local function gather_with_store(run)
	local f = gather(run)
	if f.data_dir.state ~= "member" or f.quick or f.cluster then return f end
	return twin.check_moved_disk(run, f, { timeout = look.left(run) / 2, observe = gather, resolve = names.resolve })
end

-- (waits) One look -> Facts
---@param run Run
---@return Facts
function look.look(run)
	local since = task.now()
	observers.notify(run.observers, "probing", run)
	local f = run.replay and run.replay.facts or gather_with_store(run)
	if not run.replay and not run.hypothetical then standing.update(run, f) end
	observers.notify(run.observers, "probed", f, since)
	return f
end

---(waits) Probes until no leader election seems to be in progress, or until the deadline.
---@param run Run
---@return Facts
function look.after_election(run)
	local f = look.look(run)
	while f.electing and look.left(run) > 0 do
		task.sleep(0.5)
		f = look.look(run)
	end
	return f
end

return look

-- One pass of observation. It gathers what the disk, the provider, etcd and the roll call show, concludes once, and
-- records what later passes need. Whatever fails becomes unknown in the facts, with its reason.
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
local former_list = later "reconcile.observe.former_list"
local guessed_version = later "reconcile.observe.guessed_version"
local journal = require "facts.journal"
local known_members = later "reconcile.observe.known_members"
local listeners = later "reconcile.observe.listeners"
local last_addresses = require "reconcile.observe.last_addresses"
local locator = require "launch.locator"
local machines = require "reconcile.observe.discovery"
local marker = later "standing.marker"
local me = require "reconcile.observe.local_node"
local multihomed = require "reconcile.observe.multihomed"
local names = require "reconcile.observe.hostnames"
local neighbours = later "facts.neighbours"
local observers = require "reconcile.observers"
local once = require "util.once"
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
local rollcall = require "facts.rollcall"
local secondary = later "reconcile.observe.secondary"
local standby = require "script.standby"
local standing = require "standing.standing"
local states = require "etcd.storage.state"
local succession = require "standing.succession"
local tables = require "util.tables"
local tentative = require "reconcile.observe.tentative"
local told = require "etcd.overrides"
local twin = later "standing.twin"
local unlisted_host = later "reconcile.observe.unlisted_host"
local unseen_data = later "launch.unseen_data"
local witnesses = later "reconcile.observe.witnesses"

local look = {}

local state_of = private() -- `doubted`, `foreign`, `leaderless_since`, `saw_quorum` and `refused_*`
local responses_of = private() -- by State, which outlasts a supervisor's runs; see journal.note_timers

local HEAD_START = 0.25 -- seconds that the members get to say all that a restart needs, before the provider is asked
local DISK_MAX_AGE = 0.1 -- seconds after which a joining node inspects its data directory again within a pass
local ELECTIONS = 5 -- election timeouts that a cluster which has lost its leader gets to find another

-- The roll call is not answered, and the provider not waited for, any more.  Connections end as well: libcurl's own
-- descriptors would reach what a run ends in.
function look.stop(run)
	local _ <close> = run.connections
	run.connections = nil
	calling.stop(run)
	last_addresses.stop(run)
	names.stop(run)
	machines.stop(run)
	if run.approvals then run.approvals:stop() end
end

-- What this machine's disk holds now -> DataDir
function look.disk(run)
	local data = datadir.read(run.place, run.state:last())
	if data.state == "hidden" then data.trial = run.state:journal().trial or {} end
	return data
end

-- Seconds until the deadline.
function look.left(run)
	return run.deadline - task.now()
end

-- Recording ---------------------------------------------------------------------------------------

-- Whether a cluster without quorum may be about to elect a leader: in the first seconds of what this run
-- sees of it.
local function electing(run, f)
	local memory = state_of(run)
	memory.leaderless_since = facts.leaderless(f) and (memory.leaderless_since or task.now()) or nil
	if not memory.leaderless_since then return false end
	local timeout = tonumber(told.setting(run.policy, "election-timeout")) or 1000 -- milliseconds
	return task.now() - memory.leaderless_since < ELECTIONS * timeout / 1000
end

-- A record of such a cluster would keep this node from bootstrapping its own once the list is corrected.
local function is_likely_foreign(run, f)
	local partial = f.partial_list
	if not partial or not partial.doubt or run.overrides["incomplete-list"] then return false end
	local running = tables.filter(facts.voters(f.cluster), function(member) return not facts.silent(member, f.probes) end)
	return #running - #partial.unlisted < facts.majority(#facts.voters(f.cluster))
end

local function update_journal(run, f)
	local memory, record = state_of(run), run.state:journal()
	if f.partial_list and f.partial_list.foreign then memory.foreign = f.cluster.id end
	if f.cluster then memory.doubted = is_likely_foreign(run, f) and f.cluster.id end
	if #f.clusters == 1 and f.clusters[1].id == memory.foreign then -- also once its members have stopped
		journal.forget_foreign(record, f.clusters[1])
	elseif #f.clusters ~= 1 or f.clusters[1].id ~= memory.doubted then
		journal.note_timers(record, f, { now = task.time(), clock = task.now() }, responses_of(run.state))
		local found = multihomed.unproven(run, f)
		if not (found and tables.find(f.clusters, "id", found.cluster_id)) then journal.note_seen(record, f) end
	end
end

-- Every pass cancels the grace periods of the members that it saw alive. A command that records without holding the
-- lock does so on disk too, in all of its runs.
local function cancel_timers(run, f)
	journal.note_alive(run.state:journal(), f)
	local command = state_of(run.state)
	command.records = command.records or run.records
	if not (command.records and run.state.readonly) then return end
	local ok, message, code = states.amend(run.state.dir, function(stored) journal.note_alive(stored, f) end)
	if not ok and code ~= "conflict" and once.per_policy(run, "cancelled timers", message) then
		log.warn("cannot cancel the grace period of a member that is alive: " .. message)
	end
end

local function tell_oddities(run, f)
	local logged = state_of(run.state) -- which outlasts a supervisor's runs
	for _, cluster in ipairs(f.clusters) do
		for _, text in ipairs(oddities.of(cluster.members)) do
			if not logged[text] then log.warn(text) end
			logged[text] = true
		end
	end
end

-- Records the conclusion, and adds the facts that span several passes. No step here reads what another one writes.
local function record(run, f)
	f.fork = succession.record(run, f)
	f.twin = twin.last_seen(run, f)
	f.electing = electing(run, f)
	f.refused_since = rollcall.refused_since(state_of(run), f, task.now())
	update_journal(run, f)
	tell_oddities(run, f)
	if f.me.running and not multihomed.unproven(run, f) then known_members.update(run, f) end
	if f.cluster and f.me.running and (run.records or run.configured) then locator.confirm(run, f) end
	if f.cluster and f.data_dir.state == "empty" then calling.prepare(run, f, true) end
	if f.cluster and f.data_dir.state == "empty" and run.supervisor then witnesses.note_join(run.state, f.cluster) end
	machines.look_for(run, alive.missing(f))
	run.memory.probes, state_of(run).saw_quorum = f.probes, f.cluster ~= nil
end

-- Gathering ---------------------------------------------------------------------------------------

local function has_no_data(data)
	return data.state == "empty" or data.state == "hidden"
end

local function begin_facts(run)
	local policy, memory = run.policy, run.memory
	if not memory.early then memory.turn = memory.turn + 1 end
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

-- Returns the task that queries the provider, and a value that cancels it when closed. A node that has yet to join
-- leaves it running, so that its next pass gets the list of a slow provider.
local function ask_provider(run, f, delay)
	local asking = machines.ask(run, delay)
	return asking, setmetatable({}, { __close = function()
		if not run.acts or f.data_dir.state == "member" then machines.stop(run, asking) end
	end })
end

local function provider_timeout(run, data)
	local left, member = machines.patience(run), data.state == "member"
	return (member or run.acts) and math.min(machines.PATIENCE, member and left / 2 or left) or left
end

-- (waits) Returns this node's identity, and the instance list or why there is none.
local function identify(run, data, asking)
	local inventory, why = machines.await(run, asking, provider_timeout(run, data))
	local mine, problem = me.of(run, inventory, data)
	return mine, not problem and inventory or nil, problem or why
end

-- (waits) Prepares this node to send requests and to answer the roll call as `f.me`.
local function assume_identity(run, f)
	f.data_dir = locator.guard(run, f, f.data_dir)
	names.lead_home(run, f)
	obtain_certificate(run, f)
	if f.me.peer_urls[1] and run.once("certificates", true) then
		for _, text in ipairs(certificates.misnamed(run.policy.etcd, f.me)) do
			if once.per_policy(run, text, true) then log.warn(text) end
		end
	end
	peer_names.apply(run, f)
end

-- (waits) Ask every address, and call the roll where nothing but empty disks may be there.  A machine that waits to
-- join answers it too, so that nobody takes it for a member that is gone.
local function ask(run, f)
	-- A store that hangs must not delay a node with data. One that the locator guards may yet join in this pass.
	local store = (has_no_data(f.data_dir) or f.data_dir.state == "unknown") and run.policy.marker
	local marking = store and task.spawn(marker.look, store, machines.patience(run))
	local saw_quorum = state_of(run).saw_quorum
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
	f.marker_named = f.marker_unknown and marker.is_named(f.marker_unknown)
end

-- (waits) Reads the data directory again, since etcd may have started or a volume been mounted while the pass waited,
-- and then what depends on it. Only an empty node that is joining may reuse a recent reading: existing data is compared
-- with the probes, and a bootstrap cannot be undone.
local function inspect_node(run, f)
	local current = f.data_dir.state == "empty" and state_of(run).saw_quorum
		and task.now() - f.data_dir.read < DISK_MAX_AGE
	if not current then f.data_dir = locator.guard(run, f, look.disk(run)) end
	f.data_dir = locator.review(run, f.data_dir, conclude.preview(f).cluster)
	f.order, f.superseded_by = succession.recall(run, f.data_dir)
	local resolved = names.resolve(run, names.of(f))
	if f.inventory then f.inventory.resolved = resolved end
	f.me.addresses = names.mine(f.me, facts.myself(f.inventory), resolved)
	f.me.uncovered = f.data_dir.state == "member" and certificates.uncovered(run.policy.etcd, f.me) or nil
end

-- (waits) Adds to `f` all that the conclusion rests on. `asking` is the task that queries the provider.
local function gather(run, f, asking)
	f.desired = run.policy.size
	f.me, f.inventory, f.inventory_why = identify(run, f.data_dir, asking)
	assume_identity(run, f)
	ask(run, f)
	while multihomed.search(run, f) do
		f.me = me.of(run, f.inventory, f.data_dir)
		assume_identity(run, f)
		ask(run, f)
		if multihomed.has_weighed(run, f.probes) then break end
	end
	probes.doubt(run, f) -- needs the data directory as read before the probes: a later reading may be ahead of them
	if f.data_dir.state == "member" then removal.verify(run, f.probes, f.data_dir) end
	succession.observe(run, f, (known_members.recall(run)))
	neighbours.disregard(f, former_list.successor(run))
	inspect_node(run, f)
	local preview = conclude.preview(f)
	machines.look_for(run, alive.missing(preview))
	if f.inventory and machines.unasked(run) then
		-- The provider may know an unlisted member by its ID. While it is asked, this node must not offer to bootstrap.
		if preview.cluster and f.data_dir.state == "empty" then calling.prepare(run, f, true) end
		local lookup, _ <close> = ask_provider(run, f)
		local mine, inventory, why = identify(run, f.data_dir, lookup)
		f.me, f.inventory = mine, inventory or f.inventory
		-- Only the lookup can show that the member at this node's address is another instance's.
		if not inventory and f.data_dir.state == "hidden" then f.inventory, f.inventory_why = nil, why end
		assume_identity(run, f)
		probes.place(f)
		inspect_node(run, f)
		preview = conclude.preview(f)
	end
	if preview.me.running then listeners.check(run, f) end
	if run.thorough then comparison.revisions(run, preview) end
end

-- The pass ----------------------------------------------------------------------------------------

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

-- Returns the cluster to which only a secondary or a remembered address leads.
local function unproven(run, f)
	local found, cluster = multihomed.unproven(run, f), f.cluster
	if found or not cluster then return found end
	if former_list.leads(run, f) then return nil end
	return { cluster_id = cluster.id, peer_url = f.probes[cluster.witnesses[1]].peer_url,
		quorum = true, remembered = true }
end

-- (waits) The requests after the conclusion go to the cluster that it found, or to the store if there is none.
local function full_pass(run, f, asking)
	gather(run, f, asking)
	conclude.facts(f)
	local empty = has_no_data(f.data_dir)
	if empty and not f.me.running and not standby.is(run.policy) then
		f.unproven = not run.overrides["foreign-cluster"] and unproven(run, f) or nil
		if f.cluster then partial_list.observe(run, f) end
	elseif f.me.running then
		f.unproven = empty and not run.launch and multihomed.unproven(run, f) or nil -- that etcd may be a neighbour's
		f.unrecognizable = run.thorough and f.cluster and multihomed.any(f.inventory) and secondary.forecast(run, f) or nil
	end
	former_list.update(run, f)
	record(run, f)
	f.clock = task.now()
	if empty then observe_backups(run, f) end -- last, because a cluster that was just recorded counts as a previous one
	tentative.assume_member(run, f)
end

-- (waits) Returns the facts of a quick pass if that suffices for a restart, and otherwise those of a full pass.
local function pass(run)
	local f = begin_facts(run)
	if not run.memory.probes then machines.look_for(run, alive.missing(f)) end
	f.order, f.superseded_by = succession.recall(run, f.data_dir)
	local restarts = f.data_dir.state == "member" and not f.superseded_by
		and not next(locator.misplaced(run.policy, f.data_dir))
		and not (run.place.wal_dir and unseen_data.has_foreign_database(run.place, f.data_dir))
	local asking, _ <close> = ask_provider(run, f, restarts and restart.likely(run, f) and HEAD_START or nil)
	local version = etcd_version.ask(run, f.data_dir)
	local quick = restarts and restart.look(run, f, asking, version)
	if quick then conclude.restart(f, quick) else full_pass(run, f, asking) end
	cancel_timers(run, f)
	if restarts then obtain_certificate(run, f) end -- the member list may name another host of this node
	local guessed_from
	f.me.etcd_version, guessed_from = version:join()
	f.data_dir.standalone = restarts and known_members.standalone(run, f) or nil
	f.data_dir.unready = unready(run, f)
	if guessed_from then guessed_version.relax(run, f, guessed_from) end
	return f
end

-- (waits) Intact data leaves half of its time for the pass that follows a query through the store.
local function pass_with_store(run)
	local f = pass(run)
	if f.data_dir.state == "empty" and multihomed.follow_backup(run, f) then f = pass(run) end
	if f.data_dir.state ~= "member" or f.quick or f.cluster then return f end
	return twin.check_moved_disk(run, f, { timeout = look.left(run) / 2, observe = pass, resolve = names.resolve })
end

-- (waits) One look -> Facts
---@param run Run
---@return Facts
function look.look(run)
	local since = task.now()
	observers.notify(run.observers, "probing", run)
	local f = run.replay and run.replay.facts
		or run.anywhere and unlisted_host.observe(run, provider_timeout(run, look.disk(run))) or pass_with_store(run)
	if not run.replay then standing.update(run, f) end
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

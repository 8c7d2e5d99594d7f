-- Finds out which of the visible clusters replaced which, and records what the safety gate concludes (see
-- src/gate/succession.c): a fork in STATE_DIR/forks.json, or in superseded.json that this node's cluster was replaced.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local gate = require "core.gate"
local lazy = require "util.lazy"
local log = require "core.log"
local once = require "util.once"
local private = require "util.private"
local standing = require "standing.standing"
local tables = require "util.tables"
local task = require "util.task"
local cluster_file = require "standing.cluster_file"
local ancestry = lazy "history.timelines.ancestry"
local catalog = lazy "history.catalog"
local command_line = lazy "config.command_line"
local fork_state = lazy "standing.fork_state"
local forks = lazy "history.timelines.forks"
local guard = lazy "standing.guard"
local marker = lazy "standing.marker"
local metadata = lazy "history.metadata"
local order_file = require "standing.order_file"
local origin = lazy "standing.origin"
local quorum_log = lazy "standing.quorum_log"
local timeline_records = lazy "history.timelines.timeline_records"
local unfinished_restore = lazy "standing.unfinished_restore"
local wal = lazy "etcd.storage.wal"

local succession = {}

---@class DamagedData
---@field cluster_id Id?  that it is from
---@field rejoin string?  the command that joins that cluster's successor, if one has quorum

local state_of = private(function() return { catalog = {} } end) -- caches

local FILE = "superseded.json"
local TIMEOUT = 10 -- seconds for the store and the marker
local LOOKUP_INTERVAL = 15 -- seconds until they are asked again about the same clusters

local function decimal_ids(set)
	local list = {}
	for i, id in ipairs(tables.sorted(set)) do list[i] = etcd.decimal(id) end
	return list
end

-- Returns an emptied node's former cluster, if a cluster that responds may be its successor. One that was restored from
-- the same store for another environment may have a member's address, but not its name too.
local function lost_cluster(f, remembered)
	local function is_remembered(member)
		local known = tables.find(remembered, "name", member.name)
		return known and tables.contains(member.peer_urls, known.peer_urls[1])
	end
	for _, probe in pairs(f.data_dir.state == "empty" and f.probes or {}) do
		if tables.any(probe.members or {}, is_remembered) then return f.journal.clusters[#f.journal.clusters] end
	end
end

local function visible_clusters(f, remembered)
	local ids, lost = {}, lost_cluster(f, remembered or {})
	for _, id in pairs { f.data_dir.cluster_id, lost, f.superseded_by, (f.damaged or {}).cluster_id } do
		ids[etcd.hex(id)] = true
	end
	if f.marker and f.marker.confirmed then ids[etcd.hex(f.marker.cluster_id)] = true end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id then ids[etcd.hex(probe.cluster_id)] = true end
	end
	return tables.sorted(ids)
end

-- Returns the cluster that replaced all the others.
local function youngest(history, ids)
	for _, id in ipairs(ids) do
		local replaced, count = ancestry.replaced(history, id), 0
		for _, other in ipairs(ids) do count = count + (replaced[other] and 1 or 0) end
		if count == #ids - 1 then return id end
	end
end

local function read_history(run, records)
	local policy, history, message = run.policy, nil, nil
	local marking = policy.marker and task.spawn(marker.look, policy.marker, TIMEOUT)
	if policy.backup then
		history, message = catalog.within(TIMEOUT, policy.backup.to, { records = records, cache = state_of(run).catalog })
	end
	message = message or history and (history.unreadable or history.denied)
	if once.per_policy(run, "ancestry", message) then
		log.warn(("cannot tell whether one of the responding clusters has replaced another: %s"):format(message))
	end
	local seen = marking and marking:join()
	local marked = seen and seen.marker and timeline_records.of_marker(seen.marker)
	return catalog.extend(history or catalog.of_records(records), marked)
end

-- The store and the marker are asked only about clusters that this node's own records do not explain. A node whose
-- cluster is replaced and has no quorum keeps asking, because a peer may record a fork.
local function find_history(run, f, ids)
	local own = f.data_dir.cluster_id
	local settled = not own or clusters.works(f, own)
	local key, cached = ("%s %s"):format(table.concat(ids, " "), settled), state_of(run).lookup
	if cached and cached.key == key and task.now() < cached.expires then return cached.history end
	local records = origin.records(run.state)
	local history = catalog.of_records(records)
	local function explained()
		local id = youngest(history, ids)
		return id and (settled or id == etcd.hex(own))
	end
	if not explained() then history = read_history(run, records) end
	local expires = explained() and math.huge or task.now() + LOOKUP_INTERVAL
	state_of(run).lookup = { key = key, history = history, expires = expires }
	return history
end

---Forgets that this node's cluster was replaced, or has forked.
---@param state State
function succession.forget(state)
	cluster_file.remove(state, FILE)
	fork_state.forget(state)
end

---Returns the successor that the state directory records for a cluster.
---@param state State
---@param cluster_id Id?
---@return Id?
function succession.recorded(state, cluster_id)
	local by = cluster_file.read(state, FILE, cluster_id).by
	return type(by) == "string" and etcd.decimal(by) or nil
end

---Forgets a successor whose order was cancelled, and takes back its name and marker.
---@param run Run
---@param f Facts
---@param successor string
function succession.withdraw(run, f, successor)
	local own = f.data_dir.cluster_id
	if succession.recorded(run.state, own) == etcd.decimal(successor) then cluster_file.remove(run.state, FILE) end
	if own then fork_state.add(run, own, { inherited = { [successor] = true } }) end
end

---Returns the recorded order and successor that keep this data stopped. `--override superseded` discards them.
---@param run Run
---@param data DataDir
---@return OrderFacts?, Id?
function succession.recall(run, data)
	if not run.overrides.superseded then
		local order = not run.reissues and order_file.facts(run, data) or nil
		return order, order and order.successor or succession.recorded(run.state, data.cluster_id)
	elseif run.acts and data.cluster_id then
		cluster_file.remove(run.state, FILE)
		if order_file.binding(run.state, data) then order_file.write(run.state, { cancelled = {} }) end
	end
end

---Returns the cluster of this node's data. If damage hides that, it is the cluster of the last launch.
---@param run Run
---@param data DataDir
---@return Id?
function succession.cluster_of(run, data)
	if data.state ~= "damaged" then return data.cluster_id end
	local names = datadir.segments(run.place)
	local known = names and names[1] and wal.read(run.place.wal, names) or run.state:last()
	return known and known.cluster_id
end

---(waits) Sets `f.ancestry`, and the evidence of a fork, if more than one cluster is visible or recorded.
---@param run Run
---@param f Facts
---@param remembered Advertised[]?  the members of this node's last cluster
function succession.observe(run, f, remembered)
	f.damaged = f.data_dir.state == "damaged" and { cluster_id = succession.cluster_of(run, f.data_dir) } or nil
	local ids, own = visible_clusters(f, remembered), (f.damaged or f.data_dir).cluster_id
	if not ids[2] then return end
	local history = find_history(run, f, ids)
	f.ancestry, f.began = {}, {}
	for _, id in ipairs(ids) do
		local cluster_id = assert(etcd.decimal(id))
		f.ancestry[cluster_id] = decimal_ids(ancestry.replaced(history, id))
		local began = own and forks.began(history, id, etcd.hex(own))
		f.began[cluster_id] = began ~= math.huge and began or nil
	end
	if not own then return end
	f.forks = decimal_ids(fork_state.add(run, own, forks.records(history, etcd.hex(own))).forks)
	quorum_log.recall(run, f)
end

-- Records that this node's cluster has had quorum beside these successors, and beside which of them it keeps its name.
local function record_forks(run, cluster_id, history, successors)
	local more, known = forks.records(history, etcd.hex(cluster_id)), fork_state.read(run.state, cluster_id)
	for _, id in ipairs(successors) do
		local began = forks.began(history, id, etcd.hex(cluster_id))
		local judged = began or not known.forks[id] -- without a date, only the first sighting tells
		more.forks[id], more.kept[id] = true, more.kept[id] or judged and quorum_log.held_at(run, cluster_id, began) or nil
	end
	return fork_state.add(run, cluster_id, more)
end

local function side(f, history, cluster_id)
	local id, revision = etcd.hex(cluster_id), nil
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == cluster_id and probe.revision then revision = math.max(revision or 0, probe.revision) end
	end
	return { id = id, revision = revision, record = history.clusters[id] and history.clusters[id].record }
end

local function conclude_fork(run, f, history)
	local own, found, relative = assert(f.data_dir.cluster_id), gate.forks(f)
	local successors, forked = {}, clusters.works(f, own)
	for i, id in ipairs(found) do successors[i], forked = etcd.hex(id), forked or id == relative end
	if found[1] then record_forks(run, own, history, successors) end
	local writes = not run.state.readonly or run.records
	if writes and f.superseded_by and not f.successor then
		log.warn(("cluster %s has had quorum since cluster %s began, so it was not replaced, and this node may start")
			:format(etcd.hex(own), etcd.hex(f.superseded_by)))
		cluster_file.remove(run.state, FILE)
	end
	if not relative or f.successor or not forked then return end
	return forks.compare(side(f, history, own), side(f, history, relative),
		command_line(run.policy, "recover", "--rejoin", "--yes"))
end

-- Beside empty nodes only one cluster is visible. Restored data has applied one entry for each member, and no more.
local function find_unfinished(run, f)
	local unserved = not f.cluster and f.data_dir.used and f.founding and (f.data_dir.applied or 0) <= #f.founding.list
	local history = f.ancestry and state_of(run).lookup.history
		or unserved and catalog.of_records(origin.records(run.state))
	local found = history and unfinished_restore.find(run, f, history)
	return found and found.certain and found or nil
end

---Records what follows from complete facts: that this node's cluster has quorum, has forked or was replaced. The last
---keeps it down while its successor is unreachable. Returns the fork, if there is one.
---@param run Run
---@param f Facts
---@return Fork?
function succession.record(run, f)
	local own, successor = f.data_dir.cluster_id, f.successor
	if f.damaged and select(2, gate.forks(f)) then
		f.damaged.rejoin = command_line(run.policy, "recover", "--rejoin", "--yes")
	end
	f.unfinished_restore = find_unfinished(run, f)
	if f.data_dir.state ~= "member" or not own then return end
	quorum_log.note(run, f)
	local fork = f.forks and conclude_fork(run, f, state_of(run).lookup.history)
	if not successor then return fork end
	successor.command = command_line(run.policy, "recover", "--rejoin", "--yes")
	if successor.lasting and successor.id ~= f.superseded_by then
		cluster_file.write(run, FILE, own, { by = etcd.hex(successor.id) })
	end
end

local function publish(store, name)
	local ok, message, code = task.within(TIMEOUT, metadata.put, guard.bypass(store), name, {})
	if ok or code == "conflict" then return true end
	log.warn(("cannot record a fork in the backup store %s: %s"):format(store.what, message))
end

---Returns the hexadecimal IDs of the clusters that replace one.
---@param history History
---@param cluster_id Id
---@return string[]
function succession.successors(history, cluster_id)
	local list = {}
	for _, id in ipairs(tables.sorted(history.clusters)) do
		list[#list + 1] = ancestry.replaced(history, id)[etcd.hex(cluster_id)] and id or nil
	end
	return list
end

---(waits) Records every successor in the store as a fork, here and there. Returns whether the store took the records.
---@param run Run
---@param cluster_id Id  this node's, which has had quorum since the store was listed
---@param history History
---@return boolean
function succession.review(run, cluster_id, history)
	if standing.current().read_only then return true end
	local records = record_forks(run, cluster_id, history, succession.successors(history, cluster_id))
	for _, name in ipairs(forks.unpublished(history, etcd.hex(cluster_id), records)) do
		if not publish(run.policy.backup.to, name) then return false end
	end
	return true
end

---(waits) Records that an operator has given up one side of a fork, whose name and marker now go to the other.
---@param run Run
---@param cluster_id Id  has lost quorum because this node left it
---@param other Id
function succession.give_up(run, cluster_id, other)
	local id, store = etcd.hex(cluster_id), run.policy.backup and run.policy.backup.to
	fork_state.add(run, other, { inherited = { [id] = true } })
	local history = store and catalog.within(TIMEOUT, store)
	if history then publish(store, forks.ended_name(history, id, etcd.hex(other))) end
end

return succession

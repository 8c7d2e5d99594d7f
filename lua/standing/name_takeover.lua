-- Decides whose DNS records, targets and marker a cluster may take.
--
-- Invariant: a takeover is decided once, and recorded. It spares every cluster that was found alive, directly or
-- through the store, and no later silence changes that. Only an ancestor that had quorum at the takeover takes its
-- name back.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local fork_state = require "standing.fork_state"
local lazy = require "util.lazy"
local log = require "core.log"
local once = require "util.once"
local origin = require "standing.origin"
local probing = require "standing.probing"
local standing = require "standing.standing"
local tables = require "util.tables"
local task = require "core.task"
local copy_check = lazy "standing.copy_check"
local marker = lazy "standing.marker"
local store_query = lazy "standing.store_query"

local name_takeover = {}

local QUESTION = "whether the old cluster is still running"
local SPARED = "the old cluster %s may still be running%s, so the new one never takes over its marker, DNS records or "
	.. "targets, unless you set `adopt = true`. For a test, use `restore --drill`, or both clusters "
	.. "write to one backup store"

local function has_name(policy)
	return policy.register or policy.marker
end

-- Returns the replaced clusters that are seen with quorum, each with a peer URL. The second result is one of their last
-- known URLs at which a TLS handshake fails, which may hide any of them.
local function reachable(run, f, record)
	local alive, hidden = {}, nil
	for _, responses in ipairs { f.probes, probing.at(run, f, record.previous_urls or {}) } do
		for _, probe in pairs(responses) do
			local id = probe.cluster_id and etcd.hex(probe.cluster_id)
			if id and record.replaces[id] and clusters.proves_quorum(probe) then alive[id] = probe.peer_url end
			if not id and probe.code == "tls" and responses ~= f.probes then hidden = probe.peer_url end
		end
	end
	return alive, hidden
end

-- Adds the replaced clusters that answer through the store to `alive`. Returns whether the others had their time.
local function ask_store(run, query, record, alive, ordered)
	-- In a recovery, a new file does not show that the old cluster is alive: a survivor may have finished an upload.
	local options = { files = record.kind == "restore", question = run.once("takeover query", true) and QUESTION or nil }
	local result, message = query:await(record.parent ~= ordered and record.parent or nil, options)
	for id in pairs(record.replaces) do
		if id ~= ordered and query:result(id, options) == "alive" then alive[id] = alive[id] or true end
	end
	if once.per_policy(run, "takeover", result == "unknown" and message or nil) then
		log.warn(("cannot ask whether the old cluster is still running, because %s. DNS records and targets are taken over "
			.. "once `supervise` or `finish` can ask. To take them now, set the registrar's option `adopt = true`")
			:format(message))
	end
	return result ~= "unknown"
end

---Begins to ask through the store, if a restore or recovery has something to take over. Its other work need not wait.
---@param run Run
---@return StoreQuery?  to be closed
function name_takeover.begin(run)
	if not run.policy.backup or not has_name(run.policy) or standing.current().read_only then return nil end
	local query = store_query.new(run.policy.backup.to)
	query:poll()
	return query
end

---(waits) Decides the takeover of a new timeline, and completes its record.
---@param run Run
---@param f Facts
---@param record TimelineRecord
---@param query StoreQuery?
---@param history History  another node of the same restore may have decided already
---@param ordered string?  a cluster that an order stops, and that is therefore not spared
---@return table<string, string|true>?  the spared clusters, each with the peer URL at which it was found; nil for a
---drill, which takes nothing over
function name_takeover.decide(run, f, record, query, history, ordered)
	if record.drill then return nil end
	local alive, hidden = reachable(run, f, record)
	local others = tables.copy(record.replaces)
	if ordered then alive[ordered], others[ordered] = nil, nil end
	local stopped = history.clusters[ordered]
	for id in pairs(stopped and stopped.decided and stopped.replaces or {}) do -- it has taken their names already
		others[id] = stopped.spared[id] and others[id] or nil
	end
	local begun = history.clusters[record.cluster_id]
	for id in pairs(begun and begun.spared or {}) do alive[id] = alive[id] or true end
	record.decided = alive[record.parent] or not next(others) or not run.policy.backup
		or record.kind == "restore" and begun and begun.decided
	if query and not record.decided then record.decided = ask_store(run, query, record, alive, ordered) end
	record.began = math.floor(task.time()) -- an ancestor that lost quorum while it was asked must not take the name back
	record.decided, record.spared = record.decided and true or nil, next(alive) and tables.sorted(alive) or nil
	-- That is no proof of quorum, so such a cluster keeps its name, but its nodes stay down if they see this one.
	for id in pairs(hidden and others or {}) do alive[id] = alive[id] or hidden end
	for id, url in pairs(alive) do
		record.replaces[id] = { revision = 0 } -- it goes on, so none of its backups is replaced
		log.warn(SPARED:format(id, url == true and ", as the backup store shows" or " at " .. url))
	end
	return alive
end

-- Later ------------------------------------------------------------------------------------------

-- The revision 0 alone marks a cluster behind a failed TLS handshake, or one that an earlier release found running.
local function spared_by(record)
	local spared, parent = {}, record.replaces[record.parent]
	for _, id in ipairs(record.spared or {}) do spared[id] = true end
	if parent and parent.revision == 0 and not record.derived then spared[record.parent] = true end
	return spared
end

local function is_decided(run, record, known)
	return record.decided or known.decided or not run.policy.backup or spared_by(record)[record.parent]
end

---(waits) Makes the decisions that are still open on a member with quorum: whether it is a copy, and a takeover for
---which the store could not be asked.
---@param run Run
---@param f Facts
function name_takeover.settle(run, f)
	local id = f.data_dir.cluster_id
	if not id or not run.policy.backup or not f.cluster or f.cluster.id ~= id then return end
	if copy_check.settle(run, f).refusal then return end
	fork_state.add(run, id, { peer_url = standing.current().peer_url })
	local record, alive = has_name(run.policy) and origin.find(run, id), {}
	if not record or not next(record.replaces or {}) then return end
	if is_decided(run, record, fork_state.read(run.state, id)) then return end
	origin.publish(run, record)
	local query <close> = store_query.new(run.policy.backup.to)
	if ask_store(run, query, record, alive) then fork_state.add(run, id, { decided = true, spared = alive }) end
end

---(waits) Returns the clusters whose entries count as those of the working cluster.
---@param run Run
---@param f Facts
---@param options {once: boolean?}?  once: leave out a takeover that this node has completed
---@return Id[]
---@return boolean? final  they include all that the takeover gives
function name_takeover.inherited(run, f, options)
	local id, ids = f.cluster and f.cluster.id, {}
	if not id then return ids end
	local known, record = fork_state.read(run.state, id), origin.find(run, id)
	local taken, final = {}, nil
	local completed = options and options.once and known.registered
	if record and record.replaces and is_decided(run, record, known) and not completed then
		local alive, hidden = reachable(run, f, record)
		local spared = spared_by(record)
		known, final = fork_state.add(run, id, { spared = alive }), not hidden
		for old in pairs(not hidden and record.replaces or {}) do
			taken[old] = not spared[old] and not known.spared[old] or nil
		end
	end
	-- A cluster that left the name to its parent has none to take back, also once that parent is replaced.
	local parent = record and record.replaces and record.parent
	local nameless = parent and (spared_by(record)[parent] or known.spared[parent]) and not known.inherited[parent]
	for other in pairs(not nameless and known.kept or {}) do taken[other] = true end
	for other in pairs(known.inherited) do taken[other] = true end
	for other in pairs(known.yielded) do taken[other] = known.inherited[other] end
	for i, other in ipairs(tables.sorted(taken)) do ids[i] = etcd.decimal(other) end
	return ids, final
end

---(waits) Records in the marker that the working cluster has had quorum. Logs a failure, and returns its message.
---@param run Run
---@param f Facts
---@return string?
---@return Code?  "conflict" if the marker names another cluster
function name_takeover.confirm_marker(run, f)
	if not run.policy.marker or not f.cluster or standing.current().read_only then return nil end
	local _, message, code = marker.confirm(run.policy.marker, f.cluster.id,
		{ facts = f, state = run.state, create = true, replaces = name_takeover.inherited(run, f) })
	if once.per_policy(run, "marker confirmation", message) then
		log.warn(("%s. etcd keeps running, but the guard against a second bootstrap (policy key `marker`) "
			.. "was not updated"):format(message))
	end
	return message, code
end

return name_takeover

-- The standing: what this node's data is, and what the node may therefore do. Every pass derives it anew.
-- A process acts for one node, so it has one standing.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local fork_state = lazy "standing.fork_state"
local launched = lazy "launch.launched"
local launches = lazy "launch.launches"
local origin = lazy "standing.origin"
local states = lazy "etcd.storage.state"

local standing = {}

---@class Standing
---@field kind "own"|"forked"|"superseded"|"drill"|"copy"|"possible copy"  other packages use the fields below instead
---@field refusal string?  why the node must not write to the backup store, the marker or the registrars
---@field read_only boolean?  the refusal is final (a drill or a confirmed copy), so callers skip work that would write
---@field unverified boolean?  another etcd may run as this member, so the node does not update the member's peer URL
---@field withheld boolean?  the node does not act as the coordinator, even if it holds the lease
---@field advice string?  the next step, if the refusal is a problem that needs an operator
---@field problem string?  the refusal with its cause, which may differ at each retry
---@field peer_url string?  of the local etcd

---@class CopyCheck  The last result of copy_check.lua. It is kept in memory too, since the state directory may be full.
---@field failure string?  why it could not decide
---@field peer_url string?  at which this member is known to be the original
---@field original string?  as in the evidence, if that could not be saved

---@class StandingEvidence
---@field cluster_id Id?  of the data
---@field state_dir string?
---@field drill boolean?  the cluster comes from `restore --drill`
---@field original string|false|nil  the peer URL at which the original of this copy has answered
---@field moved boolean?  the member's address has changed since it was last known not to be a copy
---@field check CopyCheck?
---@field superseded boolean?
---@field forked boolean?

local DRILL = "this cluster comes from `etcd-bootstrap restore --drill`, and writes nothing to the store"
local COPY = "this node is a copy of cluster %s, which runs at %s, so it takes no backups and registers nothing. If "
	.. "the original is permanently gone, delete %s/forks.json"
local COPY_ADVICE = "stop this node, or make a test cluster with `etcd-bootstrap restore --drill --aside`"
local MOVED = "this node's address has changed, and the node has not yet confirmed through the backup store that its "
	.. "disk was moved and not copied from a running member"
local MOVED_ADVICE = "fix that; the node keeps asking, and takes no backups and registers nothing meanwhile"

---Returns the standing that follows from the evidence. Pure. Forked and superseded data may write, because its last
---writes belong in the store; the safety gate decides whether it may start.
---@param evidence StandingEvidence
---@return Standing
function standing.derive(evidence)
	if evidence.drill then return { kind = "drill", refusal = DRILL, read_only = true } end
	if evidence.original then
		local text = COPY:format(etcd.hex(evidence.cluster_id), evidence.original, evidence.state_dir)
		return { kind = "copy", refusal = text, read_only = true, unverified = true, withheld = true, advice = COPY_ADVICE }
	end
	if evidence.moved then -- after a failed query the node may coordinate, so a store outage does not stop maintenance
		local failure = evidence.check and evidence.check.failure
		return { kind = "possible copy", refusal = MOVED, unverified = true, withheld = not failure,
			problem = failure and ("%s: %s"):format(MOVED, failure), advice = failure and MOVED_ADVICE }
	end
	return { kind = evidence.superseded and "superseded" or evidence.forked and "forked" or "own" }
end

local current = standing.derive {}
local last = {} ---@type StandingEvidence
local declared = {} ---@type StandingEvidence  by a command that writes on behalf of other data than the disk's

-- Returns this node's identity with the URLs of its running etcd, which an edited policy does not describe. The state
-- is read again, because a command may have begun before that launch. A launch at another host is the original's.
local function running_as(run, f)
	if run.launch or not (f.me.running or f.data_dir.locked) then return f.me end
	local state = states.open(run.state.dir, { readonly = true })
	local launch = state and launches.read(state).running
	local me = launch and launched.me(f.me, launch) or f.me
	local here = me.address == f.me.address or clusters.is_here(me.address, f.me, f.inventory and f.inventory.resolved)
	return here and me or f.me
end

-- Without a recorded peer URL, the member list shows a move. If no member responds, the last result stands.
local function has_moved(f, me, recorded_url, before)
	local data, url = f.data_dir, me.peer_urls[1]
	if f.twin and not f.me.running then return true end
	if recorded_url and url then return recorded_url ~= url end
	local cluster = url and (clusters.original(f, data.cluster_id) or f.cluster)
	local member = cluster and cluster.id == data.cluster_id and clusters.find(cluster.members, data.member_id)
	if not member then return before end
	return clusters.moved(member, me, f.inventory and f.inventory.resolved)
end

---Derives the standing from the facts of a pass and the records in the state directory, and makes it the current one.
---@param run Run
---@param f Facts
---@param check CopyCheck?  if one has just ended
---@return Standing
function standing.update(run, f, check)
	local own = f.data_dir.cluster_id or f.me.running and f.me.running.cluster_id
	local id = declared.cluster_id or own or f.cluster and f.cluster.id
	local known, before = id and fork_state.read(run.state, id) or {}, last.cluster_id == id and last or {}
	local me = run.policy.backup and own and id == own and running_as(run, f) -- without a store, a node cannot ask
	check = check or before.check or {}
	last = {
		cluster_id = id, state_dir = run.state.dir, drill = id and origin.is_drill(run.state, id),
		original = known.original or check.original, check = check,
		moved = me and has_moved(f, me, check.peer_url or known.peer_url, before.moved),
		superseded = f.successor ~= nil, forked = f.fork ~= nil,
	}
	for key, value in pairs(declared) do last[key] = value end
	current = standing.derive(last)
	current.peer_url = me and me.peer_urls[1] or nil
	return current
end

---@return Standing
function standing.current()
	return current
end

---Declares, before its first pass, that this command creates a new cluster, which is no copy whatever the disk holds.
---@param options {drill: boolean?}  by default, the new cluster is a drill if the old one is
function standing.for_new_cluster(options)
	declared = { drill = options.drill, original = false, moved = false }
end

---Declares that this command backs up `f.cluster`. If the local etcd is stopped, the snapshot comes from another
---member, so a change of this node's address does not block the backup.
---@param run Run
---@param f Facts
function standing.for_backup(run, f)
	declared = { cluster_id = f.cluster.id }
	if not f.me.running then declared.moved = false end
	standing.update(run, f)
end

return standing

-- Holds back a member's disk that boots at a new address and reaches no member, if its cluster has quorum without it.
--
-- Such a disk was either moved or copied, and only a member can show which. A copy's etcd would connect as soon as the
-- network heals, and acknowledge entries in the original's name, which then panics. Waiting costs a moved disk nothing:
-- it has no member to form a quorum with. Without an answer through the store, the disk starts.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local local_node = require "reconcile.observe.local_node"
local log = require "core.log"
local task = require "util.task"
local origin = lazy "history.origin"
local store_query = lazy "history.store_query"

local moved_disk = {}

-- Returns the remembered members and this member's last peer URL, if the node's address has changed since that start
-- and no member responds. A rejected probe is a response: etcd's own connections may work.
local function cut_off(run, f)
	local data, last, members = f.data_dir, run.state:recall "me", run.state:recall "members"
	if data.state ~= "member" or data.locked or f.me.running or not last or not members then return nil end
	if members.cluster_id ~= data.cluster_id or not members.addresses[2] then return nil end
	if f.me.address == last.address and local_node.remembered(run, data) then return nil end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == data.cluster_id or clusters.is_rejected(probe) then return nil end
	end
	return members, last.peer_urls[1]
end

local function has_quorum(store, cluster_id)
	local query <close>, answered = store_query.new(store), false
	query:await(function(answer)
		answered = answer.member ~= nil and answer.cluster_id == cluster_id
		return answered
	end)
	return answered
end

---(waits) Asks through the store, once per run, and remembers an answer until etcd starts here. Returns whether it has
---asked, which makes the facts stale.
---@param run Run
---@param f Facts
---@param timeout number  seconds
---@return boolean
function moved_disk.ask(run, f, timeout)
	local backup = run.acts and timeout > 0 and not f.twin and not f.successor and run.policy.backup
	local members = backup and cut_off(run, f)
	if not backup or not members or members.quorum_elsewhere then return false end
	if origin.is_drill(run.state, members.cluster_id) or not run.once("moved disk", true) then return false end
	local id = etcd.hex(members.cluster_id)
	log.info(("this node's address has changed, and no member responds; asking through the backup store whether cluster "
		.. "%s is running (at most %d s)"):format(id, store_query.TIMEOUT))
	if task.within(math.min(timeout, store_query.TIMEOUT), has_quorum, backup.to, id) then
		log.warn(("cluster %s has quorum, but this node cannot reach it. This disk may be a copy, so etcd starts only once a "
			.. "member responds"):format(id))
		members.quorum_elsewhere = true
		run.state:remember("members", members) -- the next start replaces that record
	end
	return true
end

---Sets `f.twin` to the member's last peer URL while the disk is held back.
---@param run Run
---@param f Facts
function moved_disk.recall(run, f)
	local members, peer_url = cut_off(run, f)
	if members and members.quorum_elsewhere then f.twin = f.twin or peer_url end
end

return moved_disk

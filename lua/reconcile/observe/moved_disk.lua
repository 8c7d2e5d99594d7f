-- Holds back a member's disk that boots at a new address and reaches no member, if its cluster has quorum without it.
--
-- Such a disk was either moved or copied, and only a member can show which. A copy's etcd would connect as soon as the
-- network heals, and acknowledge entries in the original's name, which then panics. Waiting must cost a moved disk
-- nothing, so it starts whenever its etcd might connect to a member, and if there is no answer through the store.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local hostnames = require "reconcile.observe.hostnames"
local lazy = require "util.lazy"
local log = require "core.log"
local net = require "core.net"
local private = require "util.private"
local tables = require "util.tables"
local task = require "util.task"
local origin = lazy "standing.origin"
local store_query = lazy "standing.store_query"

local moved_disk = {}

local state_of = private() -- `waited`: this run has asked, or was held back

-- (waits) Returns whether the other members find this node at a peer URL, as when a host name has followed it.
local function leads_here(run, f, peer_url)
	local url = net.url(peer_url)
	local resolved = url and not net.address(url.host) and hostnames.resolve(run, { [url.host] = true }) or nil
	return not clusters.moved({ peer_urls = { peer_url } }, f.me, resolved)
end

-- (waits) Returns the remembered members and this member's last peer URL, if the node's address has changed since that
-- start and no member responds. A rejected probe is a response: etcd's own connections may work. Without an instance
-- list, etcd may know of members that were not probed, because they have moved or joined since that start.
local function cut_off(run, f)
	local data, last, members = f.data_dir, run.state:recall "me", run.state:recall "members"
	if data.state ~= "member" or data.locked or f.me.running or not last or not members then return nil end
	if members.cluster_id ~= data.cluster_id or not members.addresses[2] then return nil end
	if not f.inventory or f.me.address == last.address then return nil end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == data.cluster_id or clusters.is_rejected(probe) then return nil end
	end
	local own = tables.find(members.addresses, "name", last.name)
	if own and leads_here(run, f, own.peer_url) then return nil end
	return members, last.peer_urls[1]
end

local function has_quorum(store, cluster_id)
	local query <close> = store_query.new(store)
	return query:await(cluster_id) == "alive"
end

---(waits) Asks through the store, once per run, and remembers an answer until etcd starts here. It keeps probing
---meanwhile, since a member that starts may need this one for quorum. Returns the newest facts.
---@param run Run
---@param f Facts
---@param timeout number  seconds
---@param gather fun(run: Run): Facts
---@return Facts
function moved_disk.ask(run, f, timeout, gather)
	local backup = run.acts and timeout > 0 and not f.twin and not f.successor and run.policy.backup
	local members = backup and cut_off(run, f)
	if not backup or not members or members.quorum_elsewhere then return f end
	if state_of(run).waited or origin.is_drill(run.state, members.cluster_id) then return f end
	state_of(run).waited = true
	local id, ended, answered = etcd.hex(members.cluster_id), false, false
	log.info(("this node's address has changed, and no member responds; asking through the backup store whether cluster "
		.. "%s is running (at most %d s)"):format(id, store_query.TIMEOUT))
	local query = task.spawn(function()
		answered = task.within(math.min(timeout, store_query.TIMEOUT), has_quorum, backup.to, id)
		ended = true
	end)
	local _ <close> = setmetatable({}, { __close = function() query:cancel() end })
	repeat
		task.within(run.policy.interval, query.join, query)
		f = gather(run)
		if not cut_off(run, f) then return f end
	until ended
	if answered then
		log.warn(("cluster %s has quorum, but this node cannot reach it. This disk may be a copy, so etcd starts only once a "
			.. "member responds"):format(id))
		members.quorum_elsewhere = true
		run.state:remember("members", members) -- the next start replaces that record
	end
	return f
end

---(waits) Sets `f.twin` to the member's last peer URL while the disk is held back. After any wait it clears
---`f.electing`: the member that has ended the wait may need this one to elect a leader.
---@param run Run
---@param f Facts
function moved_disk.recall(run, f)
	local members, peer_url = cut_off(run, f)
	if members and members.quorum_elsewhere then f.twin, state_of(run).waited = f.twin or peer_url, true end
	if run.acts and state_of(run).waited then f.electing = false end
end

return moved_disk

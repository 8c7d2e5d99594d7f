-- Detects that a stopped node's disk may be a copy of a member that runs elsewhere. `f.twin` is then that member's peer
-- URL, and etcd does not start: once the network heals, it would acknowledge entries in the original's name, and the
-- original would panic.
--
-- There are two signs. Another etcd has responded as this member (`last_seen`). Or the disk boots at a new address and
-- reaches no member, while its cluster has quorum without it (`check_moved_disk`). Such a disk may merely have moved,
-- so etcd still starts if it might be able to reach a member, or if the cluster does not answer through the store.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local log = require "core.log"
local net = require "core.net"
local private = require "util.private"
local tables = require "util.tables"
local task = require "util.task"
local origin = lazy "standing.origin"
local store_query = lazy "standing.store_query"

local twin = {}

---@class MovedDiskOptions
---@field timeout number  seconds for the query through the store
---@field observe fun(run: Run): Facts  makes another pass
---@field resolve fun(run: Run, hosts: table<string, boolean>): table<string, string[]>

local state_of = private() -- `waited`: this run has asked, or was held back

---Returns where another etcd was last seen as this stopped node's member, in a cluster of several. That is
---remembered until etcd runs here, because losing sight of it does not show that it is gone.
---@param run Run
---@param f Facts
---@return string? peer_url
function twin.last_seen(run, f)
	local data, known = f.data_dir, run.state:recall "twin"
	for _, probe in pairs(data.state == "member" and not f.me.running and f.probes or {}) do
		local same = probe.cluster_id == data.cluster_id and probe.member_id == data.member_id
		if same and (probe.members or {})[2] then known = { member_id = data.member_id, peer_url = probe.peer_url } end
	end
	if type(known) ~= "table" or known.member_id ~= data.member_id or data.locked then known = nil end
	run.state:remember("twin", known)
	return known and known.peer_url
end

-- (waits) Returns whether the other members find this node at a peer URL, as when a host name has followed it.
local function leads_here(run, f, peer_url, resolve)
	local url = net.url(peer_url)
	local resolved = url and not net.address(url.host) and resolve(run, { [url.host] = true }) or nil
	return not clusters.moved({ peer_urls = { peer_url } }, f.me, resolved)
end

-- (waits) Returns the remembered members and this member's last peer URL, if the node's address has changed since that
-- start and no member responds. A rejected probe is a response: etcd's own connections may work. Without an instance
-- list, etcd may know of members that were not probed, because they have moved or joined since that start.
local function cut_off(run, f, resolve)
	local data, last, members = f.data_dir, run.state:recall "me", run.state:recall "members"
	if data.state ~= "member" or data.locked or f.me.running or not last or not members then return nil end
	if members.cluster_id ~= data.cluster_id or not members.addresses[2] then return nil end
	if not f.inventory or f.me.address == last.address then return nil end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == data.cluster_id or clusters.is_rejected(probe) then return nil end
	end
	local own = tables.find(members.addresses, "name", last.name)
	if own and leads_here(run, f, own.peer_url, resolve) then return nil end
	return members, last.peer_urls[1]
end

-- (waits) Asks through the store, once per run, and remembers an answer until etcd starts here. It keeps probing
-- meanwhile, since a member that starts may need this one for quorum. Returns the newest facts.
local function ask_through_store(run, f, options)
	local backup = run.acts and options.timeout > 0 and not f.twin and not f.successor and run.policy.backup
	local members = backup and cut_off(run, f, options.resolve)
	if not backup or not members or members.quorum_elsewhere then return f end
	if state_of(run).waited or origin.is_drill(run.state, members.cluster_id) then return f end
	state_of(run).waited = true
	local id, ended, answered = etcd.hex(members.cluster_id), false, false
	local question = "whether cluster %s is running, since this node's address has changed and no member responds"
	local asking <close> = store_query.new(backup.to)
	local query = task.spawn(function()
		answered = task.within(math.min(options.timeout, store_query.TIMEOUT), asking.await, asking, id,
			{ question = question:format(id) }) == "alive"
		ended = true
	end)
	local _ <close> = setmetatable({}, { __close = function() query:cancel() end })
	repeat
		task.within(run.policy.interval, query.join, query)
		f = options.observe(run)
		if not cut_off(run, f, options.resolve) then return f end
	until ended
	if answered then
		log.warn(("cluster %s has quorum, but this node cannot reach it. This disk may be a copy, so etcd starts only once a "
			.. "member responds"):format(id))
		members.quorum_elsewhere = true
		run.state:remember("members", members) -- the next start replaces that record
	end
	return f
end

---(waits) Returns the newest facts. If the disk may be a copy and etcd must not start, `twin` is the member's last peer
---URL. If this check has delayed the start, it clears `electing`, so that the node does not also wait for an election
---that may need its vote.
---@param run Run
---@param f Facts
---@param options MovedDiskOptions
---@return Facts
function twin.check_moved_disk(run, f, options)
	f = ask_through_store(run, f, options)
	local members, peer_url = cut_off(run, f, options.resolve)
	if members and members.quorum_elsewhere then f.twin, state_of(run).waited = f.twin or peer_url, true end
	if run.acts and state_of(run).waited then f.electing = false end
	return f
end

return twin

-- Members whose registered peer URL is not the one at which their listed instance responds. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local net = require "core.net"

local stale_urls = {}

---@class StaleUrl
---@field member Member
---@field detail string
---@field advice string

-- Only the peer port reports the cluster version.
local function serves_peers(probe)
	return probe ~= nil and probe.cluster_version ~= nil
end

local function is_loopback(url)
	local host = assert(net.url(url)).host
	return host == "localhost" or host == "127.0.0.1" or host == "::1" or host == "0.0.0.0"
end

local function has_moved(f, member, instance, probe)
	local resolved, addresses = f.inventory.resolved or {}, {}
	if instance.id == f.me.id then return clusters.moved(member, f.me, resolved) end
	for _, address in pairs(instance.addresses) do
		table.insert(addresses, address)
		for _, found in ipairs(resolved[address] or {}) do table.insert(addresses, found) end
	end
	return clusters.moved(member, { peer_urls = { probe.peer_url }, addresses = addresses }, resolved)
end

-- Another node may have addresses that its provider does not list, and this node may be unable to reach any peer port.
local function is_stale(f, member, instance, probe)
	if not member.peer_urls[1] or not has_moved(f, member, instance, probe) then return false end
	if instance.id == f.me.id and serves_peers(probe) then return true end
	for _, url in ipairs(member.peer_urls) do
		if serves_peers(clusters.probe_at(f, url)) then return false end
	end
	return serves_peers(probe) or is_loopback(member.peer_urls[1])
end

-- Before a start, the update needs quorum without this member, which two voters do not have.
local function remedy(f, member, instance, probe)
	local voters = #clusters.voters(f.cluster)
	if instance.id == f.me.id and f.me.uncovered then return f.me.uncovered end
	if voters > 2 or member.learner then
		return ("restart etcd through etcd-bootstrap on %s while the other voters are healthy"):format(instance.id)
	elseif not serves_peers(probe) then
		return ("stop etcd on %s, and start it through etcd-bootstrap"):format(instance.id)
	elseif voters == 2 then
		return ("run `etcdctl member update %s --peer-urls=%s`"):format(etcd.hex(member.id), probe.peer_url)
	end
	return ("run `etcd-bootstrap finish` on %s, or let its supervisor update the URL. If the policy has a backup "
		.. "store, that must be writable, because the node first asks there whether it is a copy"):format(instance.id)
end

---Returns the stale peer URLs of the cluster with quorum.
---@param f Facts
---@return StaleUrl[]
function stale_urls.of(f)
	local found = {}
	for _, instance in ipairs(f.cluster and f.inventory and f.inventory.instances or {}) do
		local probe = instance.state ~= "dead" and f.probes[instance.id]
		local member = probe and probe.cluster_id == f.cluster.id and clusters.find(f.cluster.members, probe.member_id)
		if probe and member and is_stale(f, member, instance, probe) then
			table.insert(found, { member = member, advice = remedy(f, member, instance, probe),
				detail = ("member %s on %s has the stale peer URL %s instead of %s"):format(etcd.hex(member.id), instance.id,
					table.concat(member.peer_urls, ","), probe.peer_url) })
		end
	end
	return found
end

---Returns an `update` plan if the local etcd is the only voter, and listens at another peer URL than its registered
---one. Any other voter is updated before it starts, through another member.
---@param f Facts
---@return Plan?
function stale_urls.own_update(f)
	if not f.me.running or not f.cluster or not f.inventory then return nil end
	local voters = clusters.voters(f.cluster)
	local member, own = not voters[2] and voters[1], clusters.probe_at(f, f.me.peer_urls[1])
	if not member or member.id ~= f.data_dir.member_id or not serves_peers(own) or f.me.uncovered then return nil end
	if not clusters.moved(member, f.me, f.inventory.resolved) then return nil end
	return { action = "update", member = member.id,
		reason = ("this node's peer URL changed from %s to %s; updating member %s, the only voter"):format(
			table.concat(member.peer_urls, ","), table.concat(f.me.peer_urls, ","), etcd.hex(member.id)) }
end

return stale_urls

-- Members whose registered peer URL is not the one at which their listed instance responds. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local etcdctl = require "etcd.etcdctl"
local net = require "core.net"
local step_list = require "util.step_list"

local stale_urls = {}

---@class StaleUrl
---@field member Member
---@field detail string
---@field advice string  see step_list.attach_hidden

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

local function update_command(member, probe, access)
	if not access then return "update the URL with the command that `etcd-bootstrap status` prints" end
	return ("run `%s`"):format(etcdctl.command(access, { probe.client_url }, "member", "update", etcd.hex(member.id),
		"--peer-urls=" .. probe.peer_url))
end

-- A node with hidden data cannot prove whose data it has, so it updates no URL. Some etcd versions turn a learner into
-- a voter when it is updated.
local function manual_update(member, instance, update)
	return ("make sure that no other etcd runs as that member, %sand %s"):format(member.learner
		and ("promote it with `etcd-bootstrap finish` on %s, "):format(instance.id) or "", update)
end

-- Before a start, the update needs quorum without this member, which two voters do not have.
local function visible_data_remedy(f, member, instance)
	if #clusters.voters(f.cluster) > 2 or member.learner then
		return ("restart etcd through etcd-bootstrap on %s while the other voters are healthy"):format(instance.id)
	end
	return ("run `etcd-bootstrap finish` on %s, or let its supervisor update the URL. If the policy has a backup "
		.. "store, that must be writable, because the node first asks there whether it is a copy"):format(instance.id)
end

-- Another node's policy is unknown here, but the manual update works under any.
local function remedy(f, member, instance, probe, access)
	local voters, here = #clusters.voters(f.cluster), instance.id == f.me.id
	local hidden, update = f.data_dir.state == "hidden", update_command(member, probe, access)
	if here and f.me.uncovered then return f.me.uncovered end
	if not serves_peers(probe) and (hidden or voters <= 2 and not member.learner) then
		return ("stop etcd on %s, and start it through etcd-bootstrap"):format(instance.id)
	elseif hidden then
		return "with etcd.data_dir = false, a restart does not update it, so " .. manual_update(member, instance, update)
	elseif voters == 2 and not member.learner then
		return update
	end
	local text = visible_data_remedy(f, member, instance)
	if here or not serves_peers(probe) then return text end
	return { text, "If that node has etcd.data_dir = false, instead " .. manual_update(member, instance, update) }
end

---Returns the stale peer URLs of the cluster with quorum.
---@param f Facts
---@param access EtcdctlAccess?  without it, the advice has no etcdctl command
---@return StaleUrl[]
function stale_urls.of(f, access)
	local found = {}
	for _, instance in ipairs(f.cluster and f.inventory and f.inventory.instances or {}) do
		local probe = instance.state ~= "dead" and f.probes[instance.id]
		local member = probe and probe.cluster_id == f.cluster.id and clusters.find(f.cluster.members, probe.member_id)
		if probe and member and is_stale(f, member, instance, probe) then
			local detail = ("member %s on %s has the stale peer URL %s instead of %s"):format(etcd.hex(member.id), instance.id,
				table.concat(member.peer_urls, ","), probe.peer_url)
			local stale = { member = member, detail = detail }
			table.insert(found, step_list.attach_hidden(stale, remedy(f, member, instance, probe, access)))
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

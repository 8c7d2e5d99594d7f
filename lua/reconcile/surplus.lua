-- What `leave --if-surplus` proposes. Pure: facts -> plan.
--
-- Invariant: the only change that it proposes is the removal of this node's own member, and only if this pass's
-- instance list marks the node as surplus and leaving, and the desired size is above 0.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local leave = require "reconcile.leave"
local net = require "core.net"
local plan = require "sdk.plan"
local tables = require "util.tables"

local surplus = {}

surplus.STAYS = "the provider does not report this instance as surplus, so its member is kept"

---Returns whether the cluster is to go on without this node. `leaving` alone may only mean a restart.
---@param list Inventory
---@param desired integer?  the desired size
---@return boolean
function surplus.is(list, desired)
	local own = clusters.myself(list) or {}
	return own.surplus == true and own.state == "leaving" and (desired or 0) > 0
end

---Returns whether the data directory still holds a member that its cluster has removed.
---@param f Facts
---@return boolean
function surplus.is_removed(f)
	local data = f.data_dir
	return data.state == "member" and f.cluster ~= nil and not clusters.listed(f.cluster, data.member_id)
end

local function host_name(url)
	local host = url and (net.url(url) or {}).host
	return host and not net.address(host) and host or nil
end

---Returns whether a node whose provider rejects it should keep running. A pod that was deleted by force loses its host
---name for good. If the other members have lost theirs too, the cluster is being uninstalled.
---@param f Facts
---@param is_gone fun(host: string): boolean?  whether a host name has no address, or nil if DNS does not say
---@param overdue boolean  the rejection has lasted too long for a restart of the API server
---@return boolean
function surplus.may_be_needed(f, is_gone, overdue)
	local own = host_name(f.me.peer_urls[1])
	local has_peer = tables.any(f.probes, function(probe)
		local host = host_name(probe.peer_url)
		return host ~= nil and host ~= own and not is_gone(host)
	end)
	return has_peer and (not overdue or own ~= nil and is_gone(own) ~= false)
end

---Returns the next step of a node that has been surplus. Only a list with a desired size shows that it no longer is.
---@param f Facts
---@return Plan  `standby` if nothing is left to do
function surplus.decide(f)
	if not f.cluster and f.data_dir.state == "empty" then
		return plan.of("standby", "this node has no data, and no cluster has quorum")
	end
	local step, list = leave.decide(f), f.inventory
	if step.action == "standby" or list and surplus.is(list, f.desired) then return step end
	if list and list.desired then return plan.of("standby", surplus.STAYS) end
	return plan.wait("cannot confirm that this node is still to be removed: "
		.. (f.inventory_why or "the provider no longer reports a desired size"))
end

return surplus

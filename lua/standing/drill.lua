-- Marks a cluster from `restore --drill` as a drill, in its timeline record and for the nodes that join it later.
--
-- The nodes that know grant a lease that never expires. Unlike a key, it changes no revision. Its ID derives from the
-- cluster ID, so it means nothing in a cluster that is restored from a snapshot of the drill.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local lazy = require "util.lazy"
local lease = lazy "etcd.lease"
local log = require "core.log"
local origin = lazy "standing.origin"
local private = require "util.private"
local standing = require "standing.standing"

local drill = {}

local state_of = private() -- the cluster and the role in which the run last succeeded

local TTL = "4000000000" -- seconds

local function exchange(run, cluster, record)
	local via, id = gateway.via(run, cluster), lease.derived_id("drill " .. etcd.hex(cluster.id))
	local granted, message = lease.exists(via, id)
	if granted == nil then return nil, message end
	if record and not granted then return gateway.call(via, "/lease/grant", { ID = id, TTL = TTL }) end
	if record or not granted then return true end
	log.info "this cluster comes from `etcd-bootstrap restore --drill`; this node writes to no store, marker or registrar"
	return origin.save(run.state,
		{ cluster_id = etcd.hex(cluster.id), kind = "restore", first_revision = 0, drill = true })
end

---(waits) Announces a drill that this node knows of, or records one that another node has announced. A node that
---becomes the coordinator asks again, in case it joined before the announcement. A failure is left for the next call.
---@param run Run
---@param f Facts
function drill.share(run, f)
	local policy, cluster, memory = run.policy, f.cluster, state_of(run)
	if not cluster or not (policy.backup or policy.marker or policy.register) then return end
	local role = ("%s %s"):format(cluster.id, f.keeps)
	if memory.shared == role then return end
	local record, ok, message = origin.of(run.state, cluster.id), true, nil ---@type TimelineRecord?, any, string?
	if not record or record.drill then ok, message = exchange(run, cluster, record) end
	if not record and origin.is_drill(run.state, cluster.id) then standing.update(run, f) end
	memory.shared = ok and role or nil
	if not ok then log.debug(("cannot tell or learn whether the cluster is a drill: %s"):format(message)) end
end

---Marks the record of a new timeline if this command creates a drill, and returns it.
---@param record TimelineRecord
---@return TimelineRecord
function drill.label(record)
	if standing.current().kind == "drill" then record.drill, record.backup_by = true, nil end
	return record
end

---Returns whether a drill may replace a node's cluster: only if it has none, or that is a drill too.
---@param state State
---@param cluster_id Id?
---@return boolean
function drill.may_replace(state, cluster_id)
	return not cluster_id or origin.is_drill(state, cluster_id)
end

return drill

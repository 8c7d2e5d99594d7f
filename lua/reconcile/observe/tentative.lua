-- A tentative start: hidden data was started without peers, in a cluster that may be a neighbour's. It is remembered so
-- that it can be repeated while no member responds, as after a power failure.
--
-- Invariant: it leads to nothing but another start without peers, and is no evidence that the cluster is this node's.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local tentative = {}

---@class Tentative : Me
---@field cluster_id Id

---Returns this node at its last start, if that was tentative, and the author of that record.
---@param run Run
---@param data DataDir
---@return Tentative?, User?
function tentative.recall(run, data)
	if data.state ~= "hidden" then return nil end
	return run.state:recall "tentative"
end

---Returns the cluster of that start, if this node still has the same address and this pass has nothing to judge it by.
---@param run Run
---@param f Facts
---@return Unproven?
function tentative.unproven(run, f)
	local last = tentative.recall(run, f.data_dir)
	if not last or last.address ~= f.me.address or f.inventory and f.clusters[1] then return nil end
	return { cluster_id = last.cluster_id, peer_url = f.me.peer_urls[1], quorum = f.cluster ~= nil, tentative = true }
end

---Shows this node to the policy and the safety gate as a former member. The stored journal stays as it is.
---@param f Facts  whose `unproven` is from `tentative.unproven`
function tentative.assume_member(f)
	f.journal = tables.copy(f.journal)
	f.journal.clusters = tables.copy(f.journal.clusters)
	table.insert(f.journal.clusters, f.unproven.cluster_id)
end

return tentative

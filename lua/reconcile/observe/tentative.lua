-- A tentative start: hidden data was started without peers, in a cluster that may be a neighbour's. It is remembered so
-- that it can be repeated while no member responds, as after a power failure.
--
-- Invariant: it leads to nothing but another start without peers, and is no evidence that the cluster is this node's.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local identity = require "facts.identity"
local net = require "core.net"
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
	local cidr, last, author = run.policy.etcd.address, run.state:recall "tentative"
	if last and type(cidr) == "string" and cidr:find "/" and not net.inside(last.address or "", cidr) then return nil end
	return last, author
end

-- Returns that start if this node still has its address, and this pass has nothing to judge the cluster by.
local function repeatable(run, f)
	local last = tentative.recall(run, f.data_dir)
	return last and last.address == f.me.address and not (f.inventory and f.clusters[1]) and last or nil
end

---Returns the cluster of a start that is being repeated, unless the policy has since chosen that address.
---@param run Run
---@param f Facts
---@return Unproven?
function tentative.unproven(run, f)
	local last, mine, url = repeatable(run, f), clusters.myself(f.inventory), f.me.peer_urls[1]
	if not last or mine and (identity.variants(run.policy, f.inventory, mine)[1] or mine).peer_url == url then
		return nil
	end
	return { cluster_id = (f.clusters[1] or {}).id or last.cluster_id, peer_url = url, quorum = f.cluster ~= nil }
end

---If the start can be repeated, shows this node to the policy and the safety gate as a former member. The stored
---journal stays as it is.
---@param run Run
---@param f Facts
function tentative.assume_member(run, f)
	local last = repeatable(run, f)
	if not last then return end
	f.journal = tables.copy(f.journal)
	f.journal.clusters = { last.cluster_id, table.unpack(f.journal.clusters) }
end

return tentative

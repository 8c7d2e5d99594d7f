-- Collects the facts for the safety rule foreign-cluster, if this node would join a cluster that it lists only in part.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local gate = require "core.gate"
local lazy = require "util.lazy"
local gateway = lazy "etcd.gateway"
local token_record = lazy "etcd.token_record"

local partial_list = {}

---@class PartialList
---@field unlisted string[]  the names of the running voters that the instance list lacks
---@field own string?  the digest of this node's `etcd.token`; nil if that is the default, and the record has another
---@field recorded string?  the digest that the cluster's coordinator has recorded
---@field unknown string?  why that could not be read in this pass
---@field foreign string?  the refusal of the safety gate, if the digests show that the cluster is a neighbour's

local DEFAULT_TOKEN = "etcd-cluster" -- a node that joins through a seed has never needed a token
local NO_RESPONSE = { timeout = true, unreachable = true, refused = true }

---(waits) Sets `f.partial_list`. A cluster that does not let this node read its record counts as having none.
---@param run Run
---@param f Facts  with a cluster
function partial_list.observe(run, f)
	local unlisted = clusters.unlisted_voters(f)
	if not unlisted[1] then return end
	local recorded, message, code = token_record.read(gateway.via(run, f.cluster), run.policy.keep, f.cluster.id)
	local transient = NO_RESPONSE[code] or message and message:find "HTTP status 50[34]"
	local own = token_record.digest(f.me)
	f.partial_list = { unlisted = unlisted, own = (f.me.token ~= DEFAULT_TOKEN or own == recorded) and own or nil,
		recorded = recorded or nil, unknown = transient and message or nil }
	f.partial_list.foreign = recorded and not run.overrides["foreign-cluster"] and gate.foreign_cluster(f) or nil
end

return partial_list

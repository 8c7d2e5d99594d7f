-- Collects the facts for the safety rule foreign-cluster, if this node would join a cluster that it lists only in part.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local former_list = require "reconcile.observe.former_list"
local gate = require "core.gate"
local lazy = require "util.lazy"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tokens = require "etcd.tokens"
local gateway = lazy "etcd.gateway"
local token_record = lazy "etcd.token_record"

local partial_list = {}

---@class PartialList
---@field unlisted string[]  the names of the running voters that the instance list lacks
---@field own string?  the digest of this node's `etcd.token`; nil if that is the default, and the record has another
---@field recorded string?  the digest that the cluster's coordinator has recorded
---@field present string?  the digest of this node's token, even if that is the default
---@field former string?  the digest of the token under which this node was a member
---@field successor boolean  this node has moved its data aside to join this cluster
---@field state_dir string  for messages
---@field unknown string?  why that could not be read in this pass
---@field foreign string?  the refusal of the safety gate, if the cluster is a neighbour's or only remembered
---@field fault string?  the first part of that refusal
---@field advice string?  the rest
---@field steps string[]?  the same as a list
---@field doubt {detail: string, advice: string, steps: string[]}?  nothing shows whose cluster it is

local DEFAULT_TOKEN = tokens.DEFAULT -- a node that joins through a seed has never needed a token

-- This evidence removes the doubt about a cluster with unlisted voters. It must show that this very node has a part in
-- the cluster, since a wrong list leads any node to a neighbour. Only the safety gate permits the join.
local has_taken_part = affiliation.accepting {
	started = true, asked_remove = true, ordered = true, peer_url = true,
	data = false, superseded_by = false, -- only a node with data has these
	claim = false, -- the claimed member has this node's peer URL, as long as it exists
	marker = false, -- a copied policy names the same marker
	rejoining = false, -- without an order, the store may name another environment's cluster
	listed = false, -- one wrong address makes a neighbour listed
}

-- While discovery fails, `f.me` is the identity of the last start.
local function present_token(run, f)
	local configured = not f.inventory and run.policy.etcd.token
	return type(configured) == "string" and configured or f.me.token
end

local function doubt(f, unlisted)
	local through = table.concat(tables.filter(f.cluster.witnesses, function(key)
		return clusters.instance(f.inventory, key)
	end), ", ")
	return step_list.attach({
		detail = ("cluster %s may be a neighbour's: this node's instance list lacks its running %s %s")
			:format(etcd.hex(f.cluster.id), unlisted[2] and "voters" or "voter", table.concat(unlisted, ", ")),
	}, {
		"check the policy key `discover` for a wrong address or filter",
		("If that cluster belongs to another environment, take %s out of this node's list"):format(through),
		"Otherwise list all of its members",
	})
end

---(waits) Sets `f.partial_list`. A cluster that does not let this node read its record counts as having none.
---@param run Run
---@param f Facts  with a cluster
function partial_list.observe(run, f)
	local unlisted = clusters.unlisted_voters(f)
	if not unlisted[1] then return end
	local recorded, message, code, status = token_record.read(gateway.via(run, f.cluster), run.policy.keep, f.cluster.id)
	local transient = token_record.is_transient(code, status)
	local token = present_token(run, f)
	local own = token_record.digest { token = token }
	local evidence = affiliation.evidence(f, former_list.successor(run))[f.cluster.id] or {}
	f.partial_list = { unlisted = unlisted, own = (token ~= DEFAULT_TOKEN or own == recorded) and own or nil,
		recorded = recorded or nil, unknown = transient and message or nil, present = own,
		former = former_list.token(run), successor = evidence.ordered == true, state_dir = run.state.dir }
	local decided = f.unproven and f.inventory or not f.unproven and not transient
	if decided and not run.overrides["foreign-cluster"] then
		local partial = f.partial_list
		partial.foreign, partial.fault, partial.advice, partial.steps = gate.foreign_cluster(f)
	end
	local ours = own == recorded and token ~= DEFAULT_TOKEN or run.overrides["foreign-cluster"] or has_taken_part(evidence)
	f.partial_list.doubt = f.inventory and not ours and doubt(f, unlisted) or nil
end

return partial_list

-- Detects an instance list that is missing, lacks members, or leads to a neighbour's cluster. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local clusters = require "facts.clusters"
local gate = require "core.gate"
local health = require "report.health"
local missing_instances = require "report.missing_instances"
local plan = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

local discovery = {}

-- A provider's list may trail a new member. A copy of a member's disk does not belong in the cluster at all.
local function of_list(f, add)
	if f.twin then return end
	local unlisted = tables.filter(f.cluster and f.inventory and clusters.unlisted_voters(f) or {}, function(name)
		return not assert(tables.find(f.cluster.members, "name", name)).instance
	end)
	if not unlisted[1] then return end
	local surplus = tables.filter(f.cluster.members, function(member)
		return tables.contains(unlisted, member.name) and missing_instances.is_surplus(f, member)
	end)
	local problem = add("member-unlisted",
		("%s's instance list lacks %s of cluster %s: %s"):format(advice.here(f), plan.count(#unlisted, "running voter"),
			plan.hex(f.cluster.id), advice.names(unlisted)),
		#surplus == #unlisted and missing_instances.advise_surplus(f, f.cluster, surplus)
			or "make the policy key `discover` list every member, or run `etcd-bootstrap leave` on a node that is to go")
	problem.expected = f.inventory.lag > 0
end

---@type Detector
function discovery.detect(s, add)
	local f = s.probed
	if not f then return end
	local partial = f.partial_list or {}
	if partial.foreign then
		add("foreign-cluster", partial.fault or assert(partial.foreign), step_list.from(partial))
	elseif f.unproven and not f.clusters[1] then
		local _, fault, _, steps = gate.foreign_cluster(f)
		add("address-ambiguous/waiting", fault --[[@as string]], steps)
	elseif partial.doubt then
		add("member-unlisted", partial.doubt.detail, step_list.from(partial.doubt)).expected = f.inventory.lag > 0
	elseif health.is_own_quorum(f) then
		of_list(f, add)
	end
	if f.unrecognizable then
		add("address-ambiguous", f.unrecognizable.detail, f.unrecognizable.advice).expected = f.unrecognizable.passing
	end
	if not f.inventory and not (s.supervisor or {}).own then -- a supervisor's job reports it once it persists
		add("discovery-failed", "discovery failed: " .. (f.inventory_why or "no instance list"),
			"check the provider in the policy key `discover`")
	end
end

return discovery

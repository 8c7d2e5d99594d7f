-- registration.lua - keeps DNS records and load balancers current.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local job = require "supervisor.job"
local links = require "reconcile.observe.links"
local registrars = require "reconcile.registration"
local standing = require "standing.standing"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"

---@class RegistrationJob : Job
---@field private results Registered[]  of the last update
local registration = job.class(function()
	return { results = {} }
end)
function registration.needs_policy(policy) return policy.register end

-- Besides the coordinator, an extra voter that the provider has not put in service runs the registrars, because a
-- coordinator without keep.resize would never complete its launch hook.
local function is_responsible(f)
	if not f or not f.cluster then return false end
	return f.keeps or supervised.resize_state(f) == "booting" and #clusters.voters(f.cluster) - 1 == f.desired
end

-- A launch hook is released only if any node may be replaced, which depends on the connections between the members.
function registration:step(f)
	local launching = tables.find(f.inventory and f.inventory.instances, "state", "booting")
	if launching and self.services.policy.register and is_responsible(f) then links.survey(self.services.run, f) end
	self.results = is_responsible(f) and registrars.keep(self.services.run, f) or self.results
end

function registration:report(f)
	local samples, failure, conflict = {}, nil, false
	for i, result in ipairs(self.results) do
		samples[i] = { result.ok and 1 or 0, what = result.what }
		failure = failure or not result.ok and ("%s: %s"):format(result.what, result.why) or nil
		conflict = conflict or result.code == "conflict"
	end
	local failed = failure and self.services.policy.register and is_responsible(f)
	local refused = standing.current().refusal
	return {
		condition = failed and "failed" or "ok", critical = failed and conflict, error = failure, status = self.results,
		part_of = failed and (conflict or refused) and "fork" or nil,
		advice = failed and not (conflict or refused)
			and "check the policy key `register`, and this node's access to that service" or nil,
		metrics = {
			{ "registration_current", "gauge", "1 if the last update of a DNS record or load balancer succeeded, by target.",
				samples },
			{ "registration_conflict", "gauge", "1 if a name that this cluster registers belongs to another cluster or tool.",
				self.results[1] and (failed and conflict and 1 or 0) },
		},
	}
end

return registration

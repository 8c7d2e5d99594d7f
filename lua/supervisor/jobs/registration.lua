-- registration.lua - keeps DNS records and load balancers current, and completes launch hooks.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local job = require "supervisor.job"
local launch_hooks = require "cloud.aws.launch_hooks"
local lazy = require "util.lazy"
local links = require "reconcile.observe.links"
local log = require "core.log"
local registrars = require "reconcile.registration"
local stalled_launch = lazy "supervisor.stalled_launch"
local standing = require "standing.standing"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"

---@class RegistrationJob : Job
---@field private results Registered[]  of the last update
---@field private stalled StalledLaunch?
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

---@private
function registration:resolve_stall(f)
	local hooks = launch_hooks.named_by(self.services.policy)
	local responsible = f.keeps and f.cluster and f.inventory and not standing.current().refusal
	local stalled = responsible and hooks[1] and stalled_launch.resolve(f, hooks) or nil
	if self.once("stalled", stalled and stalled.detail) and stalled then
		log.warn(stalled.advice and ("%s; %s"):format(stalled.detail, stalled.advice) or stalled.detail)
	end
	self.stalled = stalled and not stalled.released and stalled or nil
end

-- A launch hook is released only if any node may be replaced, which depends on the connections between the members.
function registration:step(f)
	local launching = tables.find(f.inventory and f.inventory.instances, "state", "booting")
	if launching and self.services.policy.register and is_responsible(f) then links.survey(self.services.run, f) end
	self.results = is_responsible(f) and registrars.keep(self.services.run, f) or self.results
	self:resolve_stall(f)
end

local function worst_failure(results)
	local failures = tables.filter(results, function(result) return not result.ok end)
	return tables.filter(failures, function(result) return result.advice end)[1]
		or tables.filter(failures, function(result) return result.code ~= "quorum" end)[1] or failures[1]
end

-- A launch hook that holds an instance until the cluster is healthy has not failed.
---@private
---@return JobReport
function registration:verdict(f, failure, conflict)
	local refused, stalled = standing.current().refusal, self.stalled or {}
	if not (self.services.policy.register and is_responsible(f)) then return { condition = "ok" } end
	if failure and failure.advice then
		local at_risk = tables.find(f.inventory and f.inventory.instances, "state", "booting") ~= nil
		return { condition = "failed", advice = failure.advice, critical = at_risk }
	elseif failure and (conflict or refused) then
		return { condition = "failed", critical = conflict, part_of = "fork" }
	elseif failure and failure.code ~= "quorum" and not stalled.detail then
		return { condition = "failed", advice = "check the policy key `register`, and this node's access to that service" }
	end
	local detail = stalled.detail or failure and failure.why
	return { condition = detail and "waiting" or "ok", detail = detail, advice = stalled.advice }
end

function registration:report(f)
	local samples, conflict = {}, tables.find(self.results, "code", "conflict") ~= nil
	for i, result in ipairs(self.results) do samples[i] = { result.ok and 1 or 0, what = result.what } end
	local failure = worst_failure(self.results)
	local report = self:verdict(f, failure, conflict)
	report.error, report.status = failure and ("%s: %s"):format(failure.what, failure.why), self.results
	report.metrics = {
		{ "registration_current", "gauge", "1 if the last update of a DNS record or load balancer succeeded, by target.",
			samples },
		{ "registration_conflict", "gauge", "1 if a name that this cluster registers belongs to another cluster or tool.",
			self.results[1] and (report.critical and conflict and 1 or 0) },
	}
	return report
end

return registration

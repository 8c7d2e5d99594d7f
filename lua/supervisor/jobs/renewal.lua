-- renewal.lua - renews the certificate of etcd.tls.issue, and warns daily of others that expire. This disrupts nothing,
-- so it takes no lock.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local certificates = require "etcd.certificates"
local job = require "supervisor.job"
local lazy = require "util.lazy"
local tables = require "util.tables"
local tls_renewal = lazy "tls.renewal"

local CHECKS_PER_LIFETIME, DAY = 60, 86400

---@class RenewalJob : Job
---@field private tracker Tracker
---@field private certificate CertificateState?
---@field private warning_due number  on the monotonic clock
local renewal = job.class(function(services)
	return { tracker = services.operations:track("certificate", "renew the certificate"), warning_due = task.now() + DAY }
end)
function renewal.needs_policy(policy) return policy.etcd.tls.issue end

---Records the result of an attempt, including one made before etcd's start.
---@param result RenewalReport
function renewal:renewed(result)
	self.certificate = result.state
	local message = result.renewed or result.failed
	if not message then return self.tracker:wait(result.waiting, "warn") end
	self.tracker:record(result.renewed, message)
	self.tracker.waiting = result.failed
end

---@private
function renewal:warn_of_expiry()
	if task.now() < self.warning_due then return end
	self.warning_due = task.now() + DAY
	certificates.tell(self.services.policy.etcd, task.time())
end

local function current_facts(services)
	local f = tables.copy(services.history.facts)
	f.now, f.paused, f.pause_unknown = math.floor(task.time()), services.state_dir.store:paused()
	return f
end

-- Has its own timer, so that slow probes or a long keep.interval cannot delay a renewal.
function renewal:step()
	local services = self.services
	self:warn_of_expiry()
	while services.policy.etcd.tls.issue do
		local result = tls_renewal.attempt(services.run, current_facts(services), "running")
		self:renewed(result)
		local lifetime = result.state.expires and result.state.expires - result.state.issued or math.huge
		task.sleep(math.min(services.policy.keep.interval, math.max(0.25, lifetime / CHECKS_PER_LIFETIME)))
		self:warn_of_expiry()
	end
	self.certificate = nil
	self.tracker:reset()
end

function renewal:reload()
	self.warning_due = 0
end

function renewal:report()
	local advice = "check the policy key etcd.tls.issue; the renewal is retried"
	local report, certificate = self.tracker:report(advice), self.certificate or {}
	if certificate.problem then
		report.condition, report.error, report.advice = "failed", report.error or certificate.problem, advice
	elseif certificate.expires then
		report.summary = "Certificate expires: " .. os.date("!%Y-%m-%d %H:%M:%S UTC", certificate.expires)
	end
	report.metrics = { { "certificate_expiry_timestamp_seconds", "gauge",
		"Unix time when the TLS certificate issued for this node (etcd.tls.issue) expires; 0 if it is unusable.",
		certificate.problem and 0 or certificate.expires } }
	return report
end

return renewal

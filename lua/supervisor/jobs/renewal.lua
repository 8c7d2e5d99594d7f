-- renewal.lua - renews the certificate of etcd.tls.issue, and watches all TLS files. This disrupts nothing,
-- so it takes no lock.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local job = require "supervisor.job"
local lazy = require "util.lazy"
local tables = require "util.tables"
local tls = require "report.tls"
local tls_files = require "report.tls_files"
local tls_renewal = lazy "tls.renewal"

local CHECKS_PER_LIFETIME = 60

---@class RenewalJob : Job
---@field private tracker Tracker
---@field private certificate CertificateState?
---@field private untrusted boolean?  see RenewalReport
local renewal = job.class(function(services)
	return { tracker = services.operations:track("certificate", "renew the certificate") }
end)
function renewal.needs_policy(policy) return policy.etcd.tls.issue end

---Records the result of an attempt, including one made before etcd's start.
---@param result RenewalReport
function renewal:renewed(result)
	self.certificate, self.untrusted = result.state, result.untrusted
	if result.untrusted then self.tracker:forget() end
	local message = result.renewed or result.failed
	if not message then return self.tracker:wait(result.waiting, result.untrusted and "info" or "warn", result.cause) end
	self.tracker:record(result.renewed, message)
	self.tracker:wait(nil)
	self.tracker.waiting = result.failed
end

local function current_facts(services)
	local f = tables.copy(services.history.facts)
	f.now, f.paused, f.pause_unknown = math.floor(task.time()), services.state_dir.store:paused()
	return f
end

-- Has its own timer, so that slow probes or a long keep.interval cannot delay a renewal.
function renewal:step()
	local services = self.services
	while services.policy.etcd.tls.issue do
		local result = tls_renewal.attempt(services.run, current_facts(services), "running")
		self:renewed(result)
		local lifetime = result.state.expires and result.state.expires - result.state.issued or math.huge
		task.sleep(math.min(services.policy.keep.interval, math.max(0.25, lifetime / CHECKS_PER_LIFETIME)))
	end
	self.certificate = nil
	self.tracker:reset()
end

-- With an expired certificate, this node could no longer see that the cause of its wait is gone.
function renewal:idle(f)
	local services = self.services
	if not services.policy.etcd.tls.issue or services.policy.last_good or not f.me.address then return end
	self:renewed(tls_renewal.attempt(services.run, current_facts(services), "running"))
end

function renewal:report(f)
	local advice = self.untrusted and self.tracker.waiting or "check the policy key etcd.tls.issue; the renewal is retried"
	local report, certificate = self.tracker:report(advice), self.certificate or {}
	if certificate.problem then
		report.condition, report.error, report.advice = "failed", report.error or certificate.problem, advice
	elseif certificate.expires then
		report.summary = "Certificate expires: " .. os.date("!%Y-%m-%d %H:%M:%S UTC", certificate.expires)
	end
	local state = self.services.state_dir.store
	local files = tls_files.inspect(self.services.policy, state, f, task.time())
	if next(files.leaves) then state:remember("certificates", files.leaves) end
	local invalid, expiring = tls.faults(files, f)
	report.cause = tables.find(invalid, "remedy", "issue") and "certificate-invalid"
		or tables.find(expiring, "remedy", "issue") and "certificate-expiring" or nil
	report.waits_for = report.detail and (report.waits_for or report.cause)
	local unusable = certificate.problem or invalid[1] or files.denied[1]
	report.status, report.metrics = files, {
		{ "certificate_expiry_timestamp_seconds", "gauge",
			"Unix time when the first TLS certificate that this node uses expires; 0 if one is unusable.",
			unusable and 0 or files.expires },
		{ "certificate_problem", "gauge",
			"1 if a TLS certificate of this node is unusable, or expires soon and is not being renewed in time.",
			(unusable or expiring[1]) and 1 or 0 },
	}
	return report
end

return renewal

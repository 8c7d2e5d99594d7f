-- Applies policies.rules.certificate, at a start and beside a running etcd, with backoff after failures.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local fs = require "core.fs"
local hosts = require "tls.hosts"
local issuer = require "tls.issuer"
local keypair = require "tls.keypair"
local log = require "core.log"
local maintenance = require "config.maintenance"
local task = require "core.task"
local once = require "util.once"
local trust = require "tls.trust"
local private = require "util.private"

---@class RenewalReport
---@field state CertificateState  after the attempt, if there was one
---@field renewed string?  describes the new certificate
---@field failed string?  why this attempt failed
---@field waiting string?  why a renewal that is due was not attempted or completed
---@field cause string?  the cause code of `waiting`
---@field untrusted boolean?  the issuer works, and the renewal waits until every member trusts its CA

local renewal = {}

local state_of = private() -- the cache of keypair.inspect, and the backoff

local TIMEOUT = 30 -- seconds for the issuer command
local RESTART_TIMEOUT = 10 -- the same, while intact data is waiting to start
local MAX_BACKOFF = 60 -- seconds

-- Returns the reason to renew, or nil and the reason to wait.
local function decide(run, f, state, starting)
	if starting and state.problem then return state.problem end
	if starting and run.supervisor and f.data_dir.state == "member" then return nil end -- the supervisor renews later
	local plan, broken = maintenance.decide(run.policy, "certificate", f, state)
	if plan and plan.action == "wait" then return nil, plan.reason, plan.cause end
	local reason = plan and plan.reason or broken and state.problem
	if reason and f.paused then
		return nil, f.pause_unknown or "this node is paused; run etcd-bootstrap resume to allow the renewal", "paused"
	end
	return reason, broken
end

local function timeout_at_start(run, f)
	local limit = f.data_dir.state == "member" and RESTART_TIMEOUT or TIMEOUT
	return math.max(1, math.min(limit, run.deadline - task.now()))
end

-- A slow failure lengthens the delay, so that a hung issuer does not hold up every reconcile pass of a start.
local function back_off(memory, state, message, elapsed)
	local cap = state.expires and (state.expires - state.issued) / 20 or MAX_BACKOFF / 4
	memory.failures, memory.error = (memory.failures or 0) + 1, message
	local delay = backoff.delay(memory.failures,
		{ base = 1, cap = math.max(1, math.min(MAX_BACKOFF, cap)), jitter = 0.5 })
	memory.retry_at = task.now() + math.max(delay, 2 * elapsed)
end

---(waits) Renews the certificate if that is due.
---@param run Run
---@param f Facts
---@param when "starting"|"running"
---@return RenewalReport
function renewal.attempt(run, f, when)
	local etcd, memory, starting = run.policy.etcd, state_of(run), when == "starting"
	local required = hosts.required(etcd, f, not starting and run.state:recall "me" or nil)
	local state, covered = keypair.inspect(etcd, required, task.time(), memory)
	local reason, waiting, cause = decide(run, f, state, starting)
	if not reason then return { state = state, waiting = waiting, cause = cause } end
	if task.now() < (memory.retry_at or 0) then
		if not memory.untrusted_chain then return { state = state, waiting = memory.error } end
		-- The backoff spares only the issuer. A member that has restarted must not be named any longer.
		local obstacle, untrusted = trust.obstacle(run, f, memory.untrusted_chain)
		if untrusted then return { state = state, waiting = obstacle, untrusted = true } end
	end
	local began = task.now()
	memory.untrusted_chain, memory.retry_at = nil, nil
	local function veto(chain)
		local obstacle, untrusted = trust.obstacle(run, f, chain)
		memory.untrusted_chain = untrusted and chain
		return obstacle
	end
	local certificate, message = issuer.renew(etcd, {
		required = required, requested = hosts.requested(etcd, f, required, covered),
		timeout = starting and timeout_at_start(run, f) or TIMEOUT,
		veto = not starting and keypair.loadable(etcd.tls) and veto or nil,
	})
	if not certificate then
		back_off(memory, state, message, task.now() - began)
		if memory.untrusted_chain then return { state = state, waiting = message, untrusted = true } end
		return { state = state, failed = message }
	end
	memory.failures, memory.error = nil, nil
	return {
		state = keypair.inspect(etcd, required, task.time(), memory),
		renewed = ("%s; obtained a certificate for %s, valid until %s"):format(reason, table.concat(required, ", "),
			keypair.date(certificate.not_after)),
	}
end

local function log_report(run, report)
	local obstacle = report.failed or report.waiting
	if report.renewed then log.info(report.renewed) end
	if once.per_policy(run, "renewal", obstacle) then log.warn("cannot obtain a TLS certificate: " .. obstacle) end
end

local function ensure_loadable(run)
	local tls = run.policy.etcd.tls
	if keypair.loadable(tls) then return end
	local ok, message = issuer.install_placeholder(tls)
	message = ok and ("using a temporary self-signed certificate so that etcd can start. Peers and clients will "
		.. "reject it, so fix the certificate error "
		.. "logged above%s"):format(run.supervisor and "" or ", then restart the service")
		or "etcd cannot start without a TLS certificate, and writing a temporary certificate failed: " .. message
	if once.per_policy(run, "placeholder", message) then log.warn(message) end
end

local function warn_if_unreadable(run)
	local path = run.policy.etcd.tls.key
	local key, data = fs.stat(path), run.place.path and fs.stat(run.place.path, { follow = true })
	if key and data and key.uid == 0 and data.uid ~= 0 and once.per_policy(run, "key owner", true) then
		log.warn(("only root can read %s, but the data directory belongs to uid %d, so etcd may be unable to load the key; "
			.. "set the policy key etcd.tls.issue.dir to a directory that etcd's user owns"):format(path, data.uid))
	end
end

---(waits) Provides the certificate before etcd starts. Sets f.me.no_certificate if there is no usable one.
---@param run Run
---@param f Facts
---@return boolean renewed
function renewal.prepare(run, f)
	if not f.me.address then return false end
	local report = renewal.attempt(run, f, "starting")
	if run.supervisor then run.supervisor.renewed(report) else log_report(run, report) end
	local problem, data = report.state.problem, f.data_dir.state
	local obstacle = report.failed or report.waiting
	f.me.no_certificate = problem
		and (obstacle and ("%s. A new certificate cannot be "
			.. "obtained: %s"):format(problem, obstacle) or problem .. "; retrying")
	if problem and run.acts and (data == "member" or data == "hidden") then ensure_loadable(run) end
	warn_if_unreadable(run)
	return report.renewed ~= nil
end

---Explains why the probes of a read-only command may fail.
---@param run Run
function renewal.warn_if_unusable(run)
	local problem = keypair.inspect(run.policy.etcd, {}, task.time(), {}).problem
	if problem then
		log.warn(("queries to the members may fail: %s. If the certificate is missing or invalid, start the "
			.. "etcd-bootstrap service to obtain a new one"):format(problem))
	end
end

return renewal

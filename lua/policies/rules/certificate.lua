-- When etcd.tls.issue renews this node's certificate. At a start, the facts have no probes or cluster yet.
-- Whatever this file returns, a start replaces an unusable certificate, and a pause postpones every other renewal.
-- SPDX-License-Identifier: MIT
local plan = require "sdk.plan"

---@class CertificateState
---@field problem string?  why it is unusable: missing, expired, untrusted, or not valid for this node's address
---@field issued number?  when this node obtained it, in Unix time; set unless there is a problem
---@field expires number?  when it or one of its CA certificates expires; set unless there is a problem
---@field old_issuer boolean?  it was not signed with the current ca_key

local certificate = {}

local RENEW_AT = 2 / 3 -- of the lifetime

---Returns a "renew" or "wait" plan, or nil if no renewal is due.
---@param f Facts
---@param settings IssueSettings
---@param state CertificateState
---@return MaintenancePlan|Plan|nil
function certificate.decide(f, settings, state)
	if not state.problem and not state.old_issuer then
		local lifetime = math.min(state.expires - state.issued, settings.lifetime or math.huge)
		if f.now < state.issued + RENEW_AT * lifetime then return nil end
	end
	if f.paused then return plan.wait(plan.paused(f), { cause = "paused" }) end
	local reason = state.problem or state.old_issuer and "the CA key has changed" or "scheduled renewal"
	return { action = "renew", reason = reason }
end

return certificate

-- Renews the certificate of etcd.tls.issue beside a running etcd. This disrupts nothing, so it takes no lock.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local operations = require "supervisor.operations"
local task = require "core.task"
local tls_renewal = lazy "cluster.tls.renewal"

local renewal = {}

local CHECKS_PER_LIFETIME = 60

---Publishes a report in the log, the events, the metrics and the status page.
---@param node Kept
---@param report RenewalReport
function renewal.publish(node, report)
	node.certificate = report.state
	local result = report.renewed or report.failed
	if result then
		operations.record(node, "certificate", report.renewed, result)
		operations.of(node).waiting.certificate = report.failed
	else
		operations.waiting(node, "certificate", report.waiting, "warn")
	end
end

local function current_facts(node)
	local f = {}
	for key, value in pairs(node.facts) do f[key] = value end
	f.now, f.paused = math.floor(task.time()), node.store:paused()
	return f
end

---(waits) Runs until cancelled. It has its own timer, so slow probes or a long keep.interval cannot delay a renewal.
---@param node Kept
function renewal.maintain(node)
	while node.run and node.run.policy.etcd.tls.issue do
		local report = tls_renewal.attempt(node.run, current_facts(node), "running")
		renewal.publish(node, report)
		local lifetime = report.state.expires and report.state.expires - report.state.issued or math.huge
		task.sleep(math.min(node.policy.keep.interval, math.max(0.25, lifetime / CHECKS_PER_LIFETIME)))
	end
	node.certificate = nil
	operations.waiting(node, "certificate", nil)
end

return renewal

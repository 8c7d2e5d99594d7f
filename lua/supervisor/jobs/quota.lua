-- quota.lua - reports how much of its space quota the local database takes.
-- SPDX-License-Identifier: MIT
local alarms = require "report.alarms"
local backend = require "etcd.backend"
local clusters = require "facts.clusters"
local etcdctl = require "etcd.etcdctl"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local size = require "report.members".size

---@class QuotaJob : Job
---@field private child Child?  the etcd process whose quota is known
---@field private bytes integer?  nil if it has none
local quota = job.class()

local NEARLY_FULL = 0.8 -- as in examples/alerts.yaml

local function own_probe(f)
	local id = f and f.me.running and f.me.running.member_id
	for _, probe in pairs(id and f.probes or {}) do
		if probe.member_id == id and probe.db_size then return probe end
	end
end

-- The quota is fixed for the life of the process, and /metrics is large, so it is read once.
function quota:step(f)
	local child, probe = self.services.etcd.child, own_probe(f)
	if self.child == child or not f.cluster or not probe then return end
	local via = gateway.via(self.services.run, f.cluster)
	via.endpoints = { probe.client_url }
	local bytes = backend.metrics(via)[probe.client_url].quota
	if bytes then self.child, self.bytes = child, bytes > 0 and bytes or nil end
end

function quota:report(f)
	local limit = self.child == self.services.etcd.child and self.bytes
	local used = limit and (own_probe(f) or {}).db_size
	local ratio = used and used / limit
	local report = { condition = "ok", metrics = {
		{ "quota_bytes", "gauge", "The local etcd's space quota.", limit },
		{ "quota_used_ratio", "gauge", "The local database file's share of the space quota.", ratio },
	} }
	if not limit or not used then return report end
	local usage = ("%d %% of its quota (%s of %s)"):format(100 * used // limit, size(used), size(limit))
	report.summary = "Database: " .. usage
	if ratio >= NEARLY_FULL and not (f.cluster and clusters.out_of_space(f.cluster)) then -- the alarm says it all
		report.condition = "waiting"
		report.detail = ("the database takes %s, and etcd rejects writes at 100 %%"):format(usage)
		local access = etcdctl.access(self.services.run.policy.etcd)
		report.advice = alarms.free_space(access, { own_probe(f).client_url })
	end
	return report
end

return quota

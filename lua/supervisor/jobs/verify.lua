-- verify.lua - keep.verify: compares the members' hashes periodically, and reports members whose data differs.
--
-- A member applies no writes while it hashes. So the first node that finds a comparison due takes a lock, hashes the
-- members in turn, and publishes the result if they agree. After any other result, each node compares for itself.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local clusters = require "facts.clusters"
local comparison = require "reconcile.observe.comparison"
local divergence = require "report.divergence"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local reprobe = require "reconcile.observe.reprobe"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"
local verify_keys = require "etcd.verify_keys"

---@class VerifyJob : Job
---@field private tracker Tracker
---@field private last number?  Unix time of the last comparison since etcd started
---@field private wanted {at: number, revision: integer?}?  since when one is due; it must begin after this revision
---@field private unsettled boolean?  it was incomplete, or found a difference
---@field private alarmed boolean?  a CORRUPT alarm was active then
---@field private covered table<Id, true>  the voters that responded then
---@field private announced string?  the differences that were last logged
local verify = job.class(function(services)
	return { tracker = services.operations:track("verify", "compare the members' hashes"), covered = {} }
end)
function verify.needs_policy(policy) return policy.keep.verify end

local RECHECK_INTERVAL = 300 -- seconds

local function responding(f)
	local ids = {}
	for _, voter in ipairs(clusters.voters(f.cluster)) do
		ids[voter.id] = clusters.answered(voter, f.probes, "quorum") and true or nil
	end
	return ids
end

-- The periods follow the wall clock, so that all nodes find a difference at the same time. keep.repair alone compares
-- hashes after a join, and under a CORRUPT alarm, which etcd 3.4 and 3.5 raise without naming a member.
---@private
function verify:due(f)
	local keep, now, cluster = self.services.policy.keep, task.time(), f.cluster
	if not keep.verify and not keep.repair then return false end
	if tables.find(cluster.alarms, "alarm", "CORRUPT") and not self.alarmed then return true end
	for id in pairs(comparison.newcomers(self.services.run, cluster)[1] and responding(f) or {}) do
		if not self.covered[id] then return true end -- a newcomer must also agree with a voter that was down
	end
	if not self.last then return keep.verify or comparison.hashes_differ(self.services.run, cluster) end
	if self.unsettled and math.abs(now - self.last) >= RECHECK_INTERVAL then return true end
	return keep.verify and now // keep.verify ~= self.last // keep.verify
end

---@private
function verify:announce(f)
	local lines = divergence.lines(f)
	local text = table.concat(lines, "\n")
	if not f.cluster or text == (self.announced or "") then return end
	self.announced = text
	for _, line in ipairs(lines) do
		self.services.history:event(line)
	end
end

---@private
function verify:conclude(f, complete)
	local cluster = f.cluster
	self.last, self.wanted, self.alarmed = task.time(), nil, tables.find(cluster.alarms, "alarm", "CORRUPT") ~= nil
	self.unsettled = not complete or comparison.hashes_differ(self.services.run, cluster)
	self.covered = responding(f)
	self.tracker:wait(nil)
	self.tracker:record(complete, not complete and "not every voter returned a hash of the same revision" or nil)
end

---(waits) Returns the digests if the voters agree.
---@private
function verify:compare(seen)
	local f = reprobe(self.services.run, seen)
	if not f.cluster then return nil end
	local complete, digests = comparison.hashes(self.services.run, f)
	self:conclude(f, complete)
	return not self.unsettled and digests or nil
end

---(waits) Returns whether another node's comparison serves for the one that is due.
---@private
function verify:adopt(f, via)
	local keep, wanted = self.services.policy.keep, assert(self.wanted)
	local agreement = verify_keys.read(via, keep)
	if not agreement or agreement.revision <= (wanted.revision or 0) then return false end
	local period, at = keep.verify, agreement.at_ms / 1000
	if period and (at // period < wanted.at // period or at > task.time() + period) then return false end
	if not comparison.accept(self.services.run, f, agreement.digests) then return false end
	self:conclude(f, true)
	return true
end

-- Without access to the keys, as under an alarm, the node compares without the lock.
---@private
function verify:compare_in_turn(f)
	local keep, via = self.services.policy.keep, gateway.via(self.services.run, f.cluster)
	if f.cluster.alarms[1] then return self:compare(f) end
	via.routine = true
	if self:adopt(f, via) then return end
	local lock <close>, message, code = verify_keys.lock(via, keep, f.me.name or "")
	if code == "auth" then return self:compare(f) end
	if not lock then return self.tracker:wait(message) end
	local digests = not self:adopt(f, via) and self:compare(f)
	if not digests then return end
	verify_keys.write(via, keep, { at_ms = math.floor(task.time() * 1000), revision = lock.revision, digests = digests })
end

function verify:step(f)
	self:announce(f)
	if not f.cluster or not supervised.healthy(f) then return end
	self.alarmed = self.alarmed and tables.find(f.cluster.alarms, "alarm", "CORRUPT") ~= nil
	if not self:due(f) then
		self.wanted = nil
		return self.tracker:wait(nil)
	end
	if #clusters.voters(f.cluster) == 1 then return self:conclude(f, true) end
	if not self.wanted then
		local outdated = self.unsettled or not self.last and self.services.policy.keep.verify -- etcd has just started
		local own = outdated and clusters.answered({ id = f.me.running.member_id }, f.probes, "quorum")
		self.wanted = { at = task.time(), revision = own and own.revision or nil }
	end
	self:compare_in_turn(f)
end

function verify:launch()
	self.last, self.wanted, self.covered = nil, nil, {}
end

function verify:report(f)
	local report = self.tracker:report "check that this node reaches every peer port, and that etcd is 3.4.4 or later"
	local counts = { outvoted = 0, disputed = 0 }
	for _, member in ipairs(f and f.cluster and f.cluster.members or {}) do
		local verdict = clusters.divergence(member, f.probes)
		if verdict then counts[verdict] = counts[verdict] + 1 end
	end
	local line = f and divergence.lines(f)[1]
	if line then report.condition, report.error, report.advice, report.cause = "failed", line, nil, "data-diverged" end
	report.metrics = {
		{ "diverged_members", "gauge", "Members whose data differs from the others', by verdict: outvoted or disputed.",
			f and f.cluster and { { counts.outvoted, verdict = "outvoted" }, { counts.disputed, verdict = "disputed" } } },
	}
	return report
end

return verify

-- Tests the local etcd as a member: its leader, lag, alarms and login, and its figures for fsync and leader changes.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local backend = require "etcd.backend"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local duration = require "util.duration"
local login = require "etcd.login"
local members = require "report.members"
local plan = require "sdk.plan"
local tables = require "util.tables"
local task = require "util.task"

---@class MemberMeasurement
---@field metrics BackendMetrics?
---@field login {error: string?, code: Code?}?  if the policy has a user

local member = { name = "etcd" }

local function own_probe(f)
	return clusters.probe_at(f, f.me.peer_urls[1]) or {}
end

-- Some versions answer the probes without a login, but backups and membership changes need one.
local function try_login(input, probe)
	local policy = input.run.policy
	if not policy.etcd.user then return nil end
	if input.run.memory.login.token then return {} end
	if probe.verdict ~= "quorum" then return { error = "local etcd is not known to be healthy" } end
	local session = login.new(policy.etcd, certificates.for_clients(policy.etcd.tls))
	local _, message, code = task.within(input.timeout, login.renew, session, { probe.client_url }, probe.api)
	return { error = message, code = code }
end

---@param input CheckInput
---@return MemberMeasurement
function member.measure(input)
	local url = input.facts.me.running and own_probe(input.facts).client_url
	local via = { endpoints = { url }, api = "/v3", tls = certificates.for_clients(input.run.policy.etcd.tls) }
	local attempt = task.spawn(try_login, input, own_probe(input.facts))
	local metrics = url and (task.within(input.timeout, backend.metrics, via) or {})[url]
	return { metrics = metrics or nil, login = attempt:join() }
end

local function judge_leader(cluster, probe, view)
	local leader = cluster and clusters.find(cluster.members, probe.leader or cluster.leader)
	local name = leader and (leader.name ~= "" and leader.name or plan.hex(leader.id))
	if clusters.proves_quorum(probe) or probe.verdict == "learner" and probe.leader then
		view.ok("etcd-leader", nil, not name and "local etcd has a leader" or leader.id == probe.member_id
			and "local etcd is the leader" or "local etcd follows " .. name)
	elseif clusters.is_etcd(probe) then
		view.fail("etcd-leader", nil, name and ("%s is the leader, but local etcd is not healthy"):format(name)
			or "local etcd is not healthy, and no leader is known")
	else
		view.skip("etcd-leader", nil, view.running and "local etcd cannot be queried" or "no running etcd is visible")
	end
end

-- A healthy member has applied all that was committed at its probe, so its lag only shows the time between two probes.
local function judge_lag(cluster, probe, view)
	local status = cluster and tables.find(members.of(view.facts, cluster), "probe", probe) or {}
	if not status.raft_lag then return view.skip("etcd-lag", nil, "local etcd reports no Raft index") end
	local behind = status.raft_lag > 0 and probe.verdict == "no-quorum"
	local report = behind and view.fail or view.ok
	report("etcd-lag", nil, ("%d %s behind"):format(status.raft_lag,
		status.raft_lag == 1 and "entry" or "entries"))
end

local function judge_alarms(cluster, view)
	local kinds = {}
	for _, alarm in ipairs(cluster and cluster.alarms or {}) do
		if not tables.contains(kinds, alarm.alarm) then table.insert(kinds, alarm.alarm) end
	end
	if kinds[1] then return view.fail("etcd-alarms", nil, advice.names(kinds)) end
	if cluster and cluster.quorum then return view.ok("etcd-alarms", nil, "none") end
	view.skip("etcd-alarms", nil, "no member with quorum responds")
end

local function judge_login(attempt, view)
	if not attempt.error then return view.ok("etcd-login", nil, "etcd does not reject etcd.user") end
	if attempt.code ~= "auth" then return view.skip("etcd-login", nil, attempt.error) end
	view.fail("etcd-login", nil, attempt.error)
	view.blame { stage = "latent", detail = "this node can neither take backups nor change members: " .. attempt.error }
end

local function judge_figures(metrics, view)
	local fsync = metrics.fsync
	local reason = view.running and "etcd's /metrics is unavailable, or lacks it" or "no running etcd is visible"
	if fsync then
		view.ok("etcd-fsync", nil, ("%s on average since etcd started%s"):format(duration.measured(fsync.mean),
			fsync.p99 < math.huge and (", 99 %% within %s"):format(duration.measured(fsync.p99)) or ""))
	else
		view.skip("etcd-fsync", nil, reason)
	end
	if not metrics.leader_changes then return view.skip("etcd-leader-changes", nil, reason) end
	view.ok("etcd-leader-changes", nil,
		("%d since etcd started, counting the first election"):format(metrics.leader_changes))
end

---@param measured MemberMeasurement
---@param view CheckView
function member.judge(measured, view)
	local cluster, probe = clusters.own(view.facts), own_probe(view.facts)
	judge_leader(cluster, probe, view)
	judge_lag(cluster, probe, view)
	judge_alarms(cluster, view)
	if measured.login then judge_login(measured.login, view) end
	judge_figures(measured.metrics or {}, view)
end

return member

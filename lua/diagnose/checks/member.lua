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
---@field uptime number?  seconds since etcd started
---@field login {error: string?, code: Code?}?  if the policy has a user

local member = { name = "etcd" }

local FAR_BEHIND = 5000 -- entries; a leader keeps that many for a slow follower, and then sends a snapshot
local HEARTBEAT = 0.1 -- seconds; etcd's default interval
local ADVISED_FSYNC = 0.01 -- seconds, by etcd's FAQ
local ALERT_FSYNC = 1.024 -- seconds; the bucket above which the 99th percentile raises etcd's own critical alert
local MIN_SYNCS = 100 -- so that the 99th percentile leaves out a single stall
local ALERT_CHANGES = 4 / 900 -- leader changes a second, at which etcd's own alert fires
local MANY_CHANGES, EXTREME_CHANGES = 5, 20 -- more than a rollout causes, and more than one outage does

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
	return { metrics = metrics or nil, uptime = metrics and metrics.started and task.time() - metrics.started or nil,
		login = attempt:join() }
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
	local detail = ("%d %s behind"):format(status.raft_lag, status.raft_lag == 1 and "entry" or "entries")
	if status.raft_lag > 0 and probe.verdict == "no-quorum" then return view.fail("etcd-lag", nil, detail) end
	if status.raft_lag < FAR_BEHIND then return view.ok("etcd-lag", nil, detail) end
	if probe.verdict == "quorum" then
		return view.unusual("etcd-lag", nil, detail .. " the leader's later probe, but it was up to date at its own")
	end
	view.fail("etcd-lag", nil, detail)
	view.blame { stage = "latent", inferred = true, detail = "local etcd is " .. detail,
		advice = "wait for it to catch up. If that number does not fall, check this node's disk and its link to the leader" }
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

local function skip_figure(name, view)
	view.skip(name, nil, view.running and "etcd's /metrics is unavailable, or lacks it" or "no running etcd is visible")
end

-- A figure since etcd's start may describe a fault that is over. So it fails no test, and its step says so.
local function note_history(view, detail, step)
	view.blame { stage = "latent", inferred = true, detail = detail,
		advice = ("that may be over. If %s"):format(step) }
end

local function judge_fsync(fsync, view)
	if not fsync then return skip_figure("etcd-fsync", view) end
	local detail = ("%s on average since etcd started%s"):format(duration.measured(fsync.mean),
		fsync.p99 < math.huge and (", 99 %% within %s"):format(duration.measured(fsync.p99)) or "")
	local often = fsync.count >= MIN_SYNCS and fsync.mean > HEARTBEAT and fsync.p99 / 2 > HEARTBEAT
	local extreme = often or fsync.count >= 10 * MIN_SYNCS and fsync.p99 > ALERT_FSYNC
	local report = (extreme or fsync.mean > ADVISED_FSYNC) and view.unusual or view.ok
	report("etcd-fsync", nil, detail)
	if not extreme then return end
	note_history(view, "syncs of etcd's WAL have been very slow: " .. detail,
		"the metric etcd_disk_wal_fsync_duration_seconds still shows slow ones, check the volume's I/O limits and load, "
			.. "or move etcd to a faster disk")
end

local function judge_elections(count, uptime, view)
	if not count then return skip_figure("etcd-leader-changes", view) end
	local detail = ("%d since etcd started%s, counting the first election"):format(count,
		uptime and (" %s ago"):format(duration.format(math.floor(uptime))) or "")
	local daily = count >= MANY_CHANGES and count >= (uptime or 0) / 86400
	local report = daily and view.unusual or view.ok
	report("etcd-leader-changes", nil, detail)
	if not uptime or count < math.max(EXTREME_CHANGES, ALERT_CHANGES * uptime) then return end
	note_history(view, "the leader has changed very often: " .. detail,
		"that number still rises, run `etcd-bootstrap diagnose` on the other nodes, and look for a slow disk, CPU or link")
end

---@param measured MemberMeasurement
---@param view CheckView
function member.judge(measured, view)
	local cluster, probe = clusters.own(view.facts), own_probe(view.facts)
	judge_leader(cluster, probe, view)
	judge_lag(cluster, probe, view)
	judge_alarms(cluster, view)
	if measured.login then judge_login(measured.login, view) end
	local metrics = measured.metrics or {}
	judge_fsync(metrics.fsync, view)
	judge_elections(metrics.leader_changes, measured.uptime, view)
end

return member

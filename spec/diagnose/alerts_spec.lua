-- `diagnose` explains each alert of examples/alerts.yaml. A case puts a supervisor into a situation, checks the metric
-- on which the alert fires, and runs `diagnose` on that supervisor's /status.
-- SPDX-License-Identifier: MIT
local alerts = require "diagnose.checks.alerts"
local diagnosis = require "spec.support.diagnosis"
local duration = require "util.duration"
local episodes = require "supervisor.episodes"
local etcd_process = require "supervisor.etcd_process"
local exit_reasons = require "supervisor.exit_reasons"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local full_store = require "backup.full_store"
local host = require "report.host"
local http = require "core.http"
local json = require "core.json"
local local_supervisor = require "diagnose.supervisor"
local report = require "supervisor.report"
local restart = require "supervisor.states.restart"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local tables = require "util.tables"
local task = require "core.task"
local tls_files = require "report.tls_files"
local yaml = require "core.yaml"

local MINUTE, HOUR = 60, 3600
local NOW = select(3, diagnosis.run {}).facts.now
local RULES = assert(yaml.decode(assert(fs.read "examples/alerts.yaml"))).groups[1].rules

local undo = {}

local function replace(target, key, value)
	local original = target[key]
	target[key] = value
	table.insert(undo, function() target[key] = original end)
end

local function date(ago) return os.date("!%Y-%m-%dT%H:%M:%SZ", NOW - ago) end

-- A supervisor on node a of a situation of spec/support/diagnosis.lua. It is the coordinator, and its clock is a model.
local Node = {}
Node.__index = Node

local function start(situation, policy)
	local self = setmetatable({ situation = situation or {}, pages = {}, time = NOW }, Node)
	self.facts = select(3, diagnosis.run(self.situation)).facts
	self.facts.keeps = true
	replace(task, "time", function() return self.time end)
	replace(host, "inspect", function() return tables.copy(self.situation.host) end)
	self.node = supervisor.node(self.facts, policy)
	self.services, self.jobs, self.seat = self.node.services, self.node.jobs, self.node.services.coordinator.seat
	self.node.running_since, self.node.failures, self.seat.till = self.node.since, 0, math.huge
	self.services.etcd.started, self.services.etcd.record_exit = task.now(), etcd_process.record_exit
	self.endpoints = fresh("supervisor.endpoints", { ["supervisor.report"] = report, ["core.serve"] = { listen = function()
		return { set = function(_, path, body) self.pages[path] = body end }
	end } }).new()
	return self
end

-- Publishes a report that many seconds before `diagnose` runs.
function Node:publish(ago)
	self.time = NOW - ago
	local lines = scratch.logged(self.endpoints.publish, self.endpoints, self.node)
	assert.no_matches("internal error", table.concat(lines))
end

function Node:exit(ago, how)
	self.time = NOW - ago
	restart.record_exit(self.node, exit_reasons.read(how or { signal = 9 }, how and how.output or "", true))
	self.services.etcd.child, self.services.etcd.last_exit.recovered = {}, true
end

function Node:refuse(first, last, rule)
	for ago = first, last, -30 do
		self.time = NOW - ago
		self.services.history:step { action = "remove", rule = rule or "quorum-after", message = "two voters would be left" }
	end
end

function Node:fail_backup(ago)
	self.time = NOW - ago
	scratch.logged(self.jobs.backup.fail, self.jobs.backup, "cannot write to the store: timed out")
end

-- Replaces the record with what a new supervisor reads from the state directory.
function Node:restart()
	local saved = json.decode(json.encode(self.services.state_dir.store:recall "supervise"))
	self.services.history.episodes = episodes.new(saved)
end

-- Returns the lines of advice, the tests of alerts, and the findings. `edit` may change the object `supervise`.
function Node:diagnose(edit)
	self:publish(0)
	local status, situation = json.decode(self.pages["/status"]), tables.copy(self.situation)
	if edit then edit(status.supervise) end
	local request = http.request
	http.request = function() return { body = json.encode(status) } end
	situation.supervisor = local_supervisor.read(self.services.run)
	http.request = request
	local found = select(3, diagnosis.run(situation))
	return found.advice, tables.filter(found.checks, function(check) return check.name == "alert" end), found
end

local function backs_up(keys)
	keys.to = { what = "the store" }
	return { backup = keys }
end

local function archives(node, lag)
	local archive = node.jobs.archive
	archive.facts, archive.active = node.facts, lag and { waiting_since = task.now() - lag }
end

local function has_certificate(node, kind, expires)
	local files = { leaves = {}, denied = {}, paths = {}, expires = NOW + expires,
		findings = { { kind = kind, path = "/pki/a.crt", remedy = "renew", text = "the certificate /pki/a.crt is " .. kind } } }
	replace(tls_files, "inspect", function() return files end)
	node.situation.host = { tls = files }
end

local function registers(node, code)
	node.jobs.registration.results = { { what = "DNS name etcd", ok = false, why = "it was rejected", code = code } }
end

local function has_no_coordinator(node) node.seat.till = nil end

local NO_QUORUM = { answers = { a = "no-quorum", b = "refused", c = "refused" } }
local REGISTERS = { register = {} }
local SECOND_CLUSTER = { answers = { c = { cluster_id = "255", member_id = "1", leader = "1", members = {
	{ id = "1", name = "c", peer_urls = { "http://10.0.0.13:2380" }, client_urls = {}, started = true, learner = false } } } } }

-- By alert: the sample of /metrics on which it fires, a pattern for the first advice, and how the situation comes
-- about. It has then lasted for the alert's `for`. If the alert has a rule of `diagnose`, no problem explains it.
local CASES = {
	EtcdProblemCritical = { 'problem{cause="no-quorum",severity="critical"} 1', "quorum", situation = NO_QUORUM },
	EtcdProblemWarning = { 'problem{cause="member-down",severity="warning"} 1', "c is unreachable",
		situation = { answers = { c = "refused" } } },
	EtcdQuorumLost = { "quorum 0", "quorum", situation = NO_QUORUM },
	EtcdMemberDown = { "healthy_voters 2", "only 2 of 3 voters are healthy", situation = { answers = { c = "refused" } } },
	EtcdQuotaNearlyFull = { "quota_used_ratio 0.8", "takes 80 %% of its quota", function(node)
		node.jobs.quota.child, node.jobs.quota.bytes, node.facts.probes.a.db_size = node.services.etcd.child, 1000, 800
	end },
	EtcdNeedsAPerson = { 'state{state="person"} 1', "waiting for an operator: a flag is wrong", function(node)
		node.node.state, node.node.person = "person", "a flag is wrong"
	end, situation = { disk = "member" } },
	EtcdAlarmActive = { 'alarm{type="NOSPACE"} 1', "NOSPACE",
		situation = { answers = { b = { alarms = { { alarm = "NOSPACE" } } } } } },
	EtcdDataDiverged = { 'diverged_members{verdict="outvoted"} 1', "data", situation = { answers = { c = { outvoted = true } } } },
	EtcdJobFails = { 'job_failed{name="defrag"} 1', "job defrag: failed: it timed out", function(node)
		scratch.logged(function() node.services.operations.trackers.defrag:record(false, "it timed out") end)
	end },
	EtcdPolicyInvalid = { "policy_valid 0", "policy was rejected", function(node) node.node.policy_error = "a typo" end },
	EtcdStateDirUnusable = { "state_dir_usable 0", "state directory is unusable",
		function(node) node.services.state_dir.error = "input/output error" end },
	EtcdKeepsEnding = { 'child_restarts_total{class="killed"} 3', "^etcd exited 3 times, between .*signal 9", function(node)
		for _, ago in ipairs { 29 * MINUTE, 20 * MINUTE, 10 * MINUTE } do node:exit(ago) end
	end },
	EtcdNotServing = { 'state{state="run"} 0', "an etcd that the supervisor did not start", function(node)
		node.node.state, node.node.running_since, node.services.etcd.child = "boot", nil, nil
	end },
	EtcdHouseNotKept = { "keeper 0", "no supervisor is known to be the coordinator.*keep.house = false", has_no_coordinator,
		policy = { keep = { house = false } } },
	EtcdChangeRefused = { 'refusals_total{rule="quorum-after"} 71', "quorum%-after kept refusing.*two voters would be left",
		function(node) node:refuse(HOUR, 25 * MINUTE) end },
	EtcdNotRegistered = { 'registration_current{what="DNS name etcd"} 0', "no longer updates.*it was rejected", function(node)
		registers(node, "http")
		node.facts.keeps, node.seat.till, node.seat.holder = false, nil, "b"
	end, policy = REGISTERS },
	EtcdCertificateNotRenewed = { 'operation_waiting{operation="certificate"} 1', "due for renewal.*b does not trust the CA",
		function(node)
			scratch.logged(node.jobs.renewal.renewed, node.jobs.renewal, { state = {}, waiting = "b does not trust the CA" })
		end },
	EtcdCertificateExpiring = { "certificate_problem 1", "a.crt is expiring",
		function(node) has_certificate(node, "expiring", 7 * 24 * HOUR) end },
	EtcdCertificateCritical = { "certificate_expiry_timestamp_seconds 0", "a.crt is invalid",
		function(node) has_certificate(node, "invalid", 0) end },
	EtcdBackupOld = { "last_backup_timestamp_seconds " .. NOW - 191 * MINUTE, "newest known backup .* 3h11m ago",
		function(node) node.seat.backup = { taken = NOW - 191 * MINUTE } end, policy = backs_up { every = 2 * HOUR } },
	EtcdBackupFails = { "backup_failures_total 1", "^a backup failed once, at .*timed out", function(node)
		node:fail_backup(59 * MINUTE)
		node.seat.backup = { taken = NOW - 58 * MINUTE }
	end, policy = backs_up {} },
	EtcdArchiveBehind = { "archive_lag_seconds 90", "WAL archive is more than a minute behind",
		function(node) archives(node, 90) end, policy = backs_up { continuous = 10 } },
	EtcdArchiveStopped = { "archive_interval_seconds 10", "no node is known to archive", archives,
		policy = backs_up { continuous = 10 } },
	EtcdArchiveShortened = { "archive_shortened 1", "covers less than backup.window", function(node)
		archives(node, 0)
		replace(full_store, "shortened", function() return true end)
	end, policy = backs_up { continuous = 10 } },
	EtcdRestoreTestFailed = { "restore_test_success 0", "restore_test: failed: the key is missing", function(node)
		node.jobs.restore_test.record = { finished = NOW - HOUR, ok = false, message = "the key is missing" }
	end, policy = backs_up { test_restore = 24 * HOUR } },
	EtcdRestoreTestOverdue = { "restore_test_timestamp_seconds " .. NOW - 28 * HOUR, "no restore test has finished",
		function(node) node.jobs.restore_test.record = { finished = NOW - 28 * HOUR, ok = true, message = "passed" } end,
		policy = backs_up { test_restore = 24 * HOUR } },
	EtcdNameTaken = { "registration_conflict 1", "DNS name etcd: it was rejected",
		function(node) registers(node, "conflict") end, policy = REGISTERS },
	EtcdTimelineForked = { "timeline_forked 1", "split brain", situation = SECOND_CLUSTER },
}

local function arrange(name, ago)
	local case = assert(CASES[name], "spec/diagnose/alerts_spec.lua has no case for " .. name)
	local node = start(tables.copy(case.situation), case.policy)
	if case[3] then case[3](node) end
	if node.time == NOW then node:publish(ago) end -- otherwise the case has its own times
	return node, case
end

local function assert_quiet(node, edit)
	local advice, checks = node:diagnose(edit)
	assert.matches("^nothing", advice[1])
	assert.same({}, checks)
end

describe("diagnose", function()
	after_each(function()
		while undo[1] do table.remove(undo)() end
	end)

	for _, rule in ipairs(RULES) do
		local lasts, own = duration.parse(rule["for"] or "0s"), tables.find(alerts.RULES, "name", rule.alert)

		it("explains " .. rule.alert, function()
			local node, case = arrange(rule.alert, lasts)
			local advice, checks, found = node:diagnose()
			assert.matches("\netcd_bootstrap_" .. case[1], node.pages["/metrics"], 1, true)
			assert.matches("etcd_bootstrap_" .. case[1]:match "^[%l_]+", rule.expr, 1, true)
			assert.matches(case[2], advice[1])
			assert.no_matches("^nothing", advice[1])
			if not own then return end
			assert.matches(("The condition of the alert %s holds until"):format(rule.alert), advice[1], 1, true)
			assert.same({ 1, rule.alert, "failed" }, { #checks, checks[1].subject, checks[1].result })
			assert.same({}, tables.filter(found.problems, function(problem) return problem.severity ~= "notice" end))
			assert.no_matches("\netcd_bootstrap_problem{[^}]*[lg]\"} 1", node.pages["/metrics"]) -- critical or warning
		end)

		if own then
			it("has the thresholds and the runbook of " .. rule.alert, function()
				local range, count = rule.expr:match "increase%(.*%[(%w+)%]%)+ > ([1-9]?)"
				local hours = rule.expr:match "> (%d+) %* 3600"
				assert.same({ rule.annotations.runbook, lasts, range and duration.parse(range) or hours and hours * HOUR, tonumber(count) },
					{ "docs/" .. own.runbook, own.lasts or 0, own.window, own.count })
			end)
		end
		if own and own.ends and not own.window then
			it("is quiet until the condition of " .. rule.alert .. " has lasted", function()
				assert_quiet((arrange(rule.alert, lasts - 1)))
			end)
		end
	end

	it("has no rule and no case for an alert that does not exist", function()
		for _, own in ipairs(alerts.RULES) do assert.truthy(CASES[own.name], own.name) end
		for name in pairs(CASES) do assert.truthy(tables.find(RULES, "alert", name), name) end
	end)

	it("takes the WAL archive to be behind at the alert's margin", function()
		local margin = tonumber(tables.find(RULES, "alert", "EtcdArchiveBehind").expr:match "%+ (%d+)")
		for lag, count in pairs { [10 + margin - 5] = 0, [10 + margin + 1] = 1 } do
			local node = start({}, backs_up { continuous = 10 })
			archives(node, lag)
			node:publish(HOUR)
			assert.equal(count, #select(2, node:diagnose()))
		end
	end)

	it("blames nothing on a healthy coordinator or follower", function()
		for _, holder in ipairs { "a", "b" } do
			local node = start({}, backs_up { continuous = 10, test_restore = 24 * HOUR })
			archives(node, 0)
			node.seat.till, node.seat.holder, node.seat.backup = holder == "a" and math.huge or nil, holder, { taken = NOW - 189 * MINUTE }
			node.jobs.restore_test.record = { finished = NOW - 23 * HOUR, ok = true, message = "passed" }
			node:publish(4 * HOUR)
			assert_quiet(node)
		end
	end)

	it("does not take a suspended job for a failed registration", function()
		local node = start({}, REGISTERS)
		node.services.policy.last_good = { jobs = { registration = true } }
		node:publish(HOUR)
		assert.same({}, (select(2, node:diagnose())))
	end)

	it("blames nothing on a standby", function()
		local node = start()
		node.node.state, node.node.running_since, node.node.standby = "boot", nil, { problem = function() end }
		node.services.history.turn.final, node.services.history.turn.plan.action = true, "standby"
		node:publish(HOUR)
		assert_quiet(node)
	end)

	it("does not add up planned restarts, or changes of the coordinator", function()
		local node = start()
		for ago = 20 * MINUTE, 0, -2 * MINUTE do
			node.node.state, node.seat.till = "run", math.huge
			node:publish(ago + MINUTE)
			node.node.state, node.seat.till = "start", nil
			node:publish(ago)
		end
		assert_quiet(node)
	end)

	it("gives the number, times and reasons of exits, and when the condition ends", function()
		local node = start()
		node:exit(40 * MINUTE)
		node:exit(20 * MINUTE, { status = 1, output = "open /data: too many open files" })
		for _, ago in ipairs { 300, 200, 100 } do node:exit(ago) end
		local advice = node:diagnose()[1]
		assert.matches(("etcd exited 4 times, between %s and %s."):format(date(20 * MINUTE), date(100)), advice, 1, true)
		assert.matches("holds until about " .. date(300 - 30 * MINUTE), advice, 1, true)
		assert.matches("last reason %(3 times%): etcd exited with signal 9.*earlier reason %(once%): .*too many open files", advice)
		assert.no_matches("resource limits", advice) -- the advice for an exit may no longer be right
	end)

	for name, happen in pairs {
		["two exits"] = function(node) for ago = 2, 1, -1 do node:exit(ago) end end,
		["exits that have left the window"] = function(node) for ago = 32, 1, -15 do node:exit(ago * MINUTE) end end,
		["exits before the clock was set back"] = function(node) for ago = 3, 1, -1 do node:exit(ago - HOUR) end end,
		["a backup that failed over an hour ago"] = function(node) node:fail_backup(62 * MINUTE) end,
		["refusals for less than an hour"] = function(node) node:refuse(59 * MINUTE, 0) end,
		["refusals that have ended"] = function(node) node:refuse(2 * HOUR, 32 * MINUTE) end,
		["refusals that were interrupted"] = function(node) node:refuse(2 * HOUR, HOUR) node:refuse(20 * MINUTE, 0) end,
		["refusals by different rules"] = function(node) node:refuse(HOUR, 40 * MINUTE, "paused") node:refuse(40 * MINUTE, 0) end,
	} do
		it("is quiet after " .. name, function()
			local node = start()
			happen(node)
			assert_quiet(node)
		end)
	end

	it("bounds the record, and says so", function()
		local node = start()
		for ago = 50, 1, -1 do node:exit(ago, { status = 1, output = "panic: " .. ("é"):rep(400) .. ago }) end
		assert.matches("^etcd exited at least 10 times", node:diagnose()[1])
		assert.equal(10, #node.services.state_dir.store:recall "supervise".episodes)
	end)

	it("changes the saved record at most once a minute while refusals or a condition go on", function()
		local node, versions = start(), {}
		has_no_coordinator(node)
		for ago = 595, 0, -5 do
			node:refuse(ago, ago)
			node:publish(ago)
			versions[json.encode(node.services.state_dir.store:recall "supervise")] = true
		end
		assert.equal(10, #tables.sorted(versions))
	end)

	it("remembers events through a restart of the supervisor, and explains them while it is stopped", function()
		local node = arrange "EtcdKeepsEnding"
		node:publish(MINUTE)
		node:restart()
		node.services.etcd.exits, node.services.etcd.last_exit = {}, nil
		assert.matches("^etcd exited 3 times", node:diagnose()[1])
		local saved = tables.copy(node.services.state_dir.store:recall "supervise")
		saved.running = false
		assert.matches("^etcd exited 3 times", select(3, diagnosis.run { supervisor = saved }).advice[1])
	end)

	for downtime, count in pairs { [MINUTE] = 1, [HOUR] = 0 } do
		it(("continues a condition only after a short restart: %d s"):format(downtime), function()
			local node = arrange("EtcdHouseNotKept", 2 * HOUR)
			node:publish(downtime)
			node:restart()
			assert.equal(count, #select(2, node:diagnose()))
		end)
	end

	it("says what may hold for a supervisor of an earlier release", function()
		local function earlier(status) status.episodes = nil end
		assert.matches("^etcd exited 3 times since the supervisor started.*EtcdKeepsEnding may hold",
			arrange "EtcdKeepsEnding":diagnose(earlier)[1])
		assert.matches("EtcdBackupOld holds", arrange("EtcdBackupOld", 0):diagnose(earlier)[1])
		local node = start()
		for ago = 35, 32, -1 do node:exit(ago * MINUTE) end
		assert_quiet(node, earlier)
	end)

	it("ignores entries that are malformed, or of an alert that it does not know", function()
		assert_quiet(start(), function(status)
			status.last_backup, status.episodes = -1, { 7, { alert = "EtcdBackupFails", since = NOW, last = "now", detail = "" },
				{ alert = "EtcdLater", since = 0, last = NOW, detail = "", ongoing = true } }
		end)
	end)

	it("puts a past cause after every present fault", function()
		local node = start { answers = { c = "refused" }, measured = { program = { path = "/bin/etcd", error = "etcd is missing" } } }
		CASES.EtcdKeepsEnding[3](node)
		local advice = node:diagnose()
		assert.equal(3, #advice)
		assert.matches("^etcd exited 3 times", advice[3])
	end)

	for name, begin in pairs {
		EtcdBackupFails = function()
			local node = start({}, backs_up {})
			node:fail_backup(MINUTE)
			return node
		end,
		EtcdKeepsEnding = function()
			local node = start(NO_QUORUM)
			CASES.EtcdKeepsEnding[3](node)
			return node
		end,
	} do
		it("adds no step beside a problem that has the advice, or a loss of quorum: " .. name, function()
			local advice, checks = begin():diagnose()
			assert.equal(name, checks[1].subject)
			assert.no_matches(name, table.concat(advice))
		end)
	end

	for name, policy in pairs { EtcdBackupOld = { backup_every = 24 * HOUR }, EtcdHouseNotKept = { coordinates = false } } do
		it(("explains %s without asking for a step if the policy intends it"):format(name), function()
			local node = arrange(name, HOUR)
			policy.scraped, node.situation.measured = true, { alert = policy }
			local advice, checks = node:diagnose()
			assert.same({ "nothing: etcd on this node is healthy", "ok", true }, { advice[1], checks[1].result, checks[1].stands_out })
			assert.matches("The condition of the alert " .. name .. " holds", advice[2])
		end)
	end

	it("names a failed test that has no step of its own before a past cause", function()
		local node = arrange("EtcdKeepsEnding", 0)
		node.situation.measured = { port = { client = { outcome = "silent" } } }
		local advice = node:diagnose()
		assert.matches("^the test port failed", advice[1])
		assert.matches("EtcdKeepsEnding", advice[2])
	end)

	it("has nothing to explain without keep.listen, which serves the metrics", function()
		assert.is_false(alerts.measure { run = { policy = { keep = { listen = false } } } }.scraped)
		local node = arrange "EtcdKeepsEnding"
		node.situation.measured = { alert = { scraped = false } }
		assert_quiet(node)
	end)
end)

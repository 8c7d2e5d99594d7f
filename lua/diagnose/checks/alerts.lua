-- Explains the alerts of examples/alerts.yaml that can fire while no problem is listed, from the supervisor's record.
-- Every other alert fires only beside a problem. Prometheus is not visible here, so this says that a condition holds.
-- SPDX-License-Identifier: MIT
local duration = require "util.duration"
local episodes = require "supervisor.episodes"
local tables = require "util.tables"

---@class AlertRule  Times are in seconds. They and the runbook are those of examples/alerts.yaml.
---@field name string
---@field runbook string
---@field find fun(rule: AlertRule, status: SupervisorStatus, now: integer): AlertFinding[]
---@field window integer?  in which events count, or the age at which a backup is old
---@field lasts integer?  the alert's `for`
---@field count integer?  of events. `increase` extrapolates, so it exceeds a threshold that the count only reaches
---@field event string?  what has happened
---@field ends string?  what ends a condition
---@field job string?  a problem of this job has the advice
---@field causes string[]?  and so has one with any of these causes
---@field advice string|string[]
---@field is_intended (fun(policy: AlertPolicy, status: SupervisorStatus, now: integer): boolean)?  then it is a notice

---@class AlertPolicy
---@field scraped boolean  the supervisor has metrics, without which no alert fires
---@field coordinates boolean?  keep.house
---@field backup_every number?

---@class AlertFinding
---@field summary string
---@field ends string  completes "the condition holds"
---@field reasons string?  as they were recorded
---@field uncertain boolean?

local alerts = { name = "alert" }

local MINUTE, HOUR = 60, 3600
local MAX_REASONS = 3
local NODE, JOBS = "runbooks/node-will-not-join.md", "runbooks/job-fails.md"

-- Their step is to start or recover etcd. It may be printed last, and nothing else should come before it.
local OUTAGES = { "no-quorum", "not-started" }

local function date(time) return os.date("!%Y-%m-%dT%H:%M:%SZ", time) end

local function times(count) return count == 1 and "once" or count .. " times" end

local function until_expired(rule, last)
	return ("until about %s, unless that happens again"):format(date(last + rule.window))
end

-- Prometheus learns of an event with its next scrape, so the window ends that much later.
local function is_in_window(rule, time, now)
	return time <= now + episodes.RESOLUTION and now <= time + rule.window + episodes.RESOLUTION
end

local function recorded(rule, status, test)
	return tables.filter(status.episodes or {}, function(episode) return episode.alert == rule.name and test(episode) end)
end

-- Returns the distinct reasons, newest first, each with its count.
local function describe_reasons(events)
	local counts, distinct = {}, {}
	for i = #events, 1, -1 do
		local detail = events[i].detail
		if not counts[detail] then table.insert(distinct, detail) end
		counts[detail] = (counts[detail] or 0) + 1
	end
	local parts = {}
	for i = 1, math.min(#distinct, MAX_REASONS) do
		local label = i > 1 and "An earlier reason" or distinct[2] and "The last reason" or "The reason"
		parts[i] = ("%s%s: %s"):format(label, distinct[2] and (" (%s)"):format(times(counts[distinct[i]])) or "", distinct[i])
	end
	return table.concat(parts, ". ")
end

local function find_events(rule, status, now)
	local events = recorded(rule, status, function(event) return is_in_window(rule, event.last, now) end)
	if #events < rule.count then return {} end
	local first, last = date(events[1].last), date(events[#events].last)
	return { { reasons = describe_reasons(events), ends = until_expired(rule, events[#events - rule.count + 1].last),
		summary = ("%s %s%s, %s"):format(rule.event, #events >= episodes.LIMIT and "at least " or "", times(#events),
			first == last and "at " .. last or ("between %s and %s"):format(first, last)) } }
end

-- A supervisor without a record has only a total, and the last exit.
local function find_exits(rule, status, now)
	if status.episodes then return find_events(rule, status, now) end
	local exit = status.last_exit
	if not exit or (status.restarts or 0) < rule.count or not is_in_window(rule, exit.at, now) then return {} end
	return { { uncertain = true, ends = until_expired(rule, exit.at),
		reasons = exit.class and "The last exit had the class " .. exit.class,
		summary = ("%s %s since the supervisor started, last at %s; its release does not record the other times")
			:format(rule.event, times(status.restarts), date(exit.at)) } }
end

local function find_runs(rule, status, now)
	local found = {}
	for i, run in ipairs(recorded(rule, status, function(run)
		return now >= run.since + rule.lasts and is_in_window(rule, run.last, now)
	end)) do
		found[i] = { reasons = "The last reason: " .. run.detail, ends = until_expired(rule, run.last),
			summary = ("the safety rule %s %s between %s and %s"):format(run.subject, rule.event, date(run.since),
				date(run.last)) }
	end
	return found
end

local function find_condition(rule, status, now)
	local held = recorded(rule, status, function(episode) return episode.ongoing and now >= episode.since + rule.lasts end)
	if not status.running or not held[1] then return {} end
	return { { summary = ("since %s, %s"):format(date(held[1].since), held[1].detail), ends = rule.ends } }
end

-- In any other state, the node may not have learned of the newest backup.
local function find_old_backup(rule, status, now)
	local taken = status.running and status.state == "run" and status.last_backup
	if not taken or now <= taken + rule.window + rule.lasts then return {} end
	return { { ends = rule.ends,
		summary = ("the newest known backup was taken at %s, %s ago"):format(date(taken), duration.format(now - taken)) } }
end

---@type AlertRule[]  those whose cause is past come last
alerts.RULES = {
	{ name = "EtcdNotServing", runbook = NODE, find = find_condition, lasts = 10 * MINUTE,
		ends = "until the supervisor's own etcd is a healthy voter", causes = { "not-ready", "etcd-down" },
		advice = { "read the service's log on this node",
			"If it names an unsupervised etcd, stop and disable that one while the other members are healthy. The "
				.. "supervisor then starts its own" } },
	{ name = "EtcdHouseNotKept", runbook = JOBS .. "#there-is-no-coordinator", find = find_condition, lasts = 10 * MINUTE,
		ends = "until a supervisor becomes the coordinator", job = "membership", causes = { "alarm" },
		is_intended = function(policy) return policy.coordinates == false end,
		advice = "make sure that a healthy voter runs a supervisor with keep.house = true, and reload it after an edit" },
	{ name = "EtcdNotRegistered", runbook = JOBS .. "#dns-records-and-load-balancers", find = find_condition,
		lasts = 15 * MINUTE, ends = "until an update by this node succeeds, or its service is restarted",
		job = "registration",
		advice = "fix that error, unless it is past, since any node may become the coordinator" },
	{ name = "EtcdCertificateNotRenewed", runbook = JOBS .. "#a-certificate-is-not-renewed", find = find_condition,
		lasts = 15 * MINUTE, ends = "until the certificate is renewed", job = "renewal", causes = { "paused" },
		advice = "remove that obstacle before the certificate expires; the renewal is retried" },
	{ name = "EtcdBackupOld", runbook = JOBS .. "#backups", find = find_old_backup, window = 3 * HOUR, lasts = 10 * MINUTE,
		ends = "until the next backup", job = "backup",
		is_intended = function(policy, status, now) return now - status.last_backup <= (policy.backup_every or 0) end,
		advice = "check the job `backup` on the coordinator, which takes the backups" },
	{ name = "EtcdArchiveBehind", runbook = JOBS .. "#backups", find = find_condition, lasts = 5 * MINUTE,
		ends = "until the archive has caught up", job = "archive",
		advice = "check how fast this node can write to the backup store, and the `encrypt` command if there is one" },
	{ name = "EtcdArchiveStopped", runbook = JOBS .. "#backups", find = find_condition, lasts = 10 * MINUTE,
		ends = "until a coordinator archives it", job = "archive",
		advice = "make sure that there is a coordinator, that its etcd is healthy, and that its policy has that key" },
	{ name = "EtcdRestoreTestOverdue", runbook = JOBS .. "#backups", find = find_condition, lasts = 3 * HOUR,
		ends = "until a test finishes", job = "restore_test",
		advice = "check the job `restore_test` on the coordinator, which needs that key in its policy, and a backup" },
	{ name = "EtcdChangeRefused", runbook = NODE .. "#a-safety-rule-refuses", find = find_runs, window = episodes.RUN_GAP,
		lasts = HOUR, event = "kept refusing this node's next step", job = "membership", causes = { "refused", "paused" },
		advice = "Unless the refusals have stopped, meet that rule's requirement" },
	{ name = "EtcdKeepsEnding", runbook = NODE .. "#faults-outside-etcd", find = find_exits, window = 30 * MINUTE,
		count = 3, event = "etcd exited", causes = { "crash-loop", "etcd-down" },
		advice = "To find what ended etcd, read the service's log and the kernel log (dmesg) at those times" },
	{ name = "EtcdBackupFails", runbook = JOBS .. "#backups", find = find_events, window = HOUR, count = 1,
		event = "a backup failed", job = "backup",
		advice = "The supervisor retries a failed backup. Unless that error was temporary, fix it" },
}

local function has_other_advice(rule, problems)
	return tables.any(problems, function(problem)
		return tables.contains(OUTAGES, problem.cause) or problem.severity ~= "notice"
			and (problem.subject == rule.job or tables.contains(rule.causes, problem.cause))
	end)
end

local function explain(rule, finding, intended, view)
	local holds = ("%s %s"):format(finding.uncertain and "may hold" or "holds", finding.ends)
	local report = intended and view.unusual or view.fail
	report("alert", rule.name, ("%s. Its condition %s"):format(finding.summary, holds))
	if has_other_advice(rule, view.problems) then return end
	local detail = ("%s. The condition of the alert %s %s"):format(finding.summary, rule.name, holds)
	view.blame { stage = intended and "notice" or "alert", runbook = rule.runbook,
		detail = table.concat({ detail, finding.reasons }, ". "),
		advice = intended and "The policy asks for that, so adjust the alert if you use it" or rule.advice }
end

---@param input CheckInput
---@return AlertPolicy
function alerts.measure(input)
	local policy = input.run.policy
	return { scraped = policy.keep.listen ~= false, coordinates = policy.keep.house,
		backup_every = policy.backup and policy.backup.every }
end

---@param policy AlertPolicy
---@param view CheckView
function alerts.judge(policy, view)
	local status, now = view.facts.supervisor, view.facts.now
	if not status or not policy.scraped then return end
	for _, rule in ipairs(alerts.RULES) do
		for _, finding in ipairs(rule.find(rule, status, now)) do
			explain(rule, finding, rule.is_intended and rule.is_intended(policy, status, now), view)
		end
	end
end

return alerts

-- metrics.lua - the supervisor's report in Prometheus's text format 0.0.4. Pure.
-- SPDX-License-Identifier: MIT
local causes = require "report.causes"
local clusters = require "facts.clusters"
local gate = require "core.gate"
local health = require "report.health"

---@class Metric
---@field [1] string  the name, after `etcd_bootstrap_`
---@field [2] "gauge"|"counter"|"summary"
---@field [3] string  the help text
---@field [4] number|table[]|false|nil  the value, or samples such as { 1, label = "text" }; otherwise it is left out

local metrics = {}

local STATES <const> = { "boot", "start", "run", "pause", "stop", "person" }
local MACHINES <const> = { "booting", "live", "leaving", "dead", "unknown" }

local RULES <const>, CHANGES <const> = {}, {}
for i, rule in ipairs(gate.rules()) do RULES[i] = rule.name end
for _, action in ipairs(gate.actions()) do CHANGES[#CHANGES + 1] = action.changes and action.name or nil end

-- Counts by one label.  Each of `names` is there from the beginning, with 0: of a counter that appears with its first
-- event Prometheus sees no increase.
local function by(label, names, counts, result)
	local list, all = {}, {}
	for _, name in ipairs(names) do all[name] = 0 end
	for name, n in pairs(counts) do all[name] = n end
	for name, n in pairs(all) do list[#list + 1] = { n, [label] = name, result = result } end
	return list
end

local function by_result(label, names, counts)
	local done, failed = by(label, names, counts.done, "done"), by(label, names, counts.failed, "failed")
	return table.move(failed, 1, #failed, #done + 1, done)
end

-- Returns a value of each operation's tracker, by the operation's name.
local function per_operation(r, value)
	local values = {}
	for kind, tracker in pairs(r.operations) do values[kind] = value(tracker) end
	return values
end

local function members(cluster)
	if not (cluster and cluster.quorum) then return end
	local voters = #clusters.voters(cluster)
	return by("kind", {}, { voter = voters, learner = #cluster.members - voters })
end

local function instances(f)
	if not (f and f.inventory) then return end
	local counts = {}
	for _, one in ipairs(f.inventory.instances) do counts[one.state] = (counts[one.state] or 0) + 1 end
	return by("state", MACHINES, counts)
end

-- Members report their alarms without quorum too.
local function alarms(cluster)
	if not cluster then return end
	local active = {}
	for _, alarm in ipairs(cluster.alarms) do active[alarm.alarm] = 1 end
	return by("type", { "NOSPACE", "CORRUPT" }, active)
end

-- An absent cause has a sample at its default severity, so that a query can tell "absent" from "not scraped".
local function problems(listed)
	local values, samples = {}, {}
	for code, cause in pairs(causes.TABLE) do values[code] = cause.commands_only and {} or { [cause.severity] = 0 } end
	for _, problem in ipairs(listed) do values[problem.cause][problem.severity] = 1 end
	for code, severities in pairs(values) do
		for severity, value in pairs(severities) do table.insert(samples, { value, cause = code, severity = severity }) end
	end
	return samples
end

---Returns the supervisor's own metrics, followed by those of its jobs.
---@param r SupervisorReport
---@return Metric[]
function metrics.of(r)
	local f, counts = r.history.facts, r.history.counts
	local cluster, own = f and not r.stale and health.of(f), f and clusters.own(f)
	local list = {
		{ "info", "gauge", "The etcd-bootstrap version.", { { 1, version = r.version } } },
		{ "state", "gauge", "1 for the current state of etcd-bootstrap supervise, 0 for the others.",
			by("state", STATES, { [r.state] = 1 }) },
		{ "problem", "gauge", "1 while /status lists a problem with this cause and severity.", problems(r.problems) },
		{ "standby_ready", "gauge", "1 on a standby that is ready. It stays in the state boot.",
			r.state == "boot" and not r.unready and r.history.turn.plan.action == "standby" and 1 or 0 },
		{ "quorum", "gauge", "1 if this node sees its etcd cluster with quorum.",
			f and health.expected(f) and (cluster and cluster.quorum and 1 or 0) },
		{ "healthy_voters", "gauge", "Voters that respond to this node and have quorum.", cluster and cluster.healthy },
		{ "desired_voters", "gauge", "The desired size of the cluster.", f and f.desired },
		{ "child_restarts_total", "counter", "Unexpected exits of etcd, by cause.", by("class", r.exit_classes, r.exits) },
		{ "turns_total", "counter", "Completed checks of the cluster's state.", counts.passes },
		{ "changes_total", "counter", "etcd membership changes requested by this node, by action and result.",
			by_result("action", CHANGES, counts) },
		{ "operations_total", "counter", "Finished maintenance operations on this node, such as defrag, by result.",
			by_result("operation", {}, { done = per_operation(r, function(tracker) return tracker.done end),
				failed = per_operation(r, function(tracker) return tracker.failed end) }) },
		{ "operation_running", "gauge", "1 while this node runs the labeled maintenance operation.",
			by("operation", {}, per_operation(r, function(tracker) return tracker:current() and 1 or 0 end)) },
		{ "operation_waiting", "gauge", "1 while the labeled maintenance operation is due but cannot start.",
			by("operation", {}, per_operation(r, function(tracker) return tracker.waiting and 1 or 0 end)) },
		{ "refusals_total", "counter", "Actions, such as membership changes, that a safety rule refused, by rule.",
			by("rule", RULES, counts.refusals) },
		{ "members", "gauge", "etcd cluster members, by kind: voter or learner.", members(own) },
		{ "instances", "gauge", "Instances listed by the discovery provider, by state.", instances(f) },
		{ "alarm", "gauge", "Whether an etcd alarm of this type is active on any member.", alarms(own) },
		{ "paused", "gauge", "1 while this node is paused (etcd-bootstrap pause) and makes no membership changes.",
			f and f.paused and 1 or 0 },
		{ "policy_valid", "gauge", "0 while the policy file is not in force, because it was rejected at a start or reload.",
			r.policy_error and 0 or 1 },
		{ "state_dir_usable", "gauge", "1 if etcd-bootstrap can lock and write its state directory.",
			r.state_dir_error and 0 or 1 },
		{ "keeper", "gauge", "1 on the node that coordinates cluster maintenance, such as member removal and backups.",
			r.coordinator.held and 1 or 0 },
		{ "look_seconds", "summary", "Duration of each cluster check (discovery and etcd probes).",
			{ { counts.seconds, suffix = "_sum" }, { counts.passes, suffix = "_count" } } },
	}
	local failed = {}
	for i, job in ipairs(r.jobs) do
		failed[i] = { job.condition == "failed" and 1 or 0, name = job.name }
		for _, metric in ipairs(job.metrics or {}) do list[#list + 1] = metric end
	end
	list[#list + 1] = { "job_failed", "gauge", "1 while the named job of the supervisor reports a failure.", failed }
	return list
end

local function escaped(text)
	return (text:gsub("[\\\"\n]", { ["\\"] = "\\\\", ["\""] = "\\\"", ["\n"] = "\\n" }))
end

local function sample(name, one)
	local labels = {}
	for key, value in pairs(one) do
		if key ~= 1 and key ~= "suffix" then labels[#labels + 1] = ("%s=\"%s\""):format(key, escaped(value)) end
	end
	table.sort(labels)
	local set = labels[1] and "{" .. table.concat(labels, ",") .. "}" or ""
	return ("%s%s%s %.14g"):format(name, one.suffix or "", set, one[1])
end

---@param r SupervisorReport
---@return string
function metrics.text(r)
	local lines = {}
	for _, row in ipairs(metrics.of(r)) do
		local name, value, samples = "etcd_bootstrap_" .. row[1], row[4], {}
		if type(value) ~= "table" then value = { value and { value } or nil } end
		for i, one in ipairs(value) do samples[i] = sample(name, one) end
		table.sort(samples)
		if samples[1] then
			lines[#lines + 1] = ("# HELP %s %s\n# TYPE %s %s"):format(name, row[3], name, row[2])
			table.move(samples, 1, #samples, #lines + 1, lines)
		end
	end
	return table.concat(lines, "\n") .. "\n"
end

return metrics

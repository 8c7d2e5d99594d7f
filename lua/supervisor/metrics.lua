-- metrics.lua - what is counted of a kept machine, as Prometheus reads it (text format 0.0.4).  Pure.
--
-- A row: the name behind `etcd_bootstrap_`, its type, what it means, and a function of Kept that returns a number or a
-- list of {value, label = text}; nothing: there is no such sample yet.
-- SPDX-License-Identifier: MIT
local backups = require "cluster.backups"
local endings = require "supervisor.exit_reasons"
local gate = require "core.gate"
local operations = require "supervisor.operations"
local origin = require "cluster.timeline.origin"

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

local function running_operation(kept)
	local current = operations.of(kept).current
	return by("operation", operations.KINDS, current and { [current.kind] = 1 } or {})
end

local function waiting_operations(kept)
	local waiting = {}
	for kind in pairs(operations.of(kept).waiting) do waiting[kind] = 1 end
	return by("operation", operations.KINDS, waiting)
end

local function members(kept)
	local cluster, voters = kept.facts and kept.facts.cluster, 0
	if not cluster then return end
	for _, member in ipairs(cluster.members) do voters = voters + (member.learner and 0 or 1) end
	return { { voters, kind = "voter" }, { #cluster.members - voters, kind = "learner" } }
end

local function instances(kept)
	local inventory, list = kept.facts and kept.facts.inventory, {}
	if not inventory then return end
	for i, state in ipairs(MACHINES) do
		list[i] = { 0, state = state }
		for _, one in ipairs(inventory.instances) do
			if one.state == state then list[i][1] = list[i][1] + 1 end
		end
	end
	return list
end

-- Includes clusters without quorum, whose members still report their alarms.
local function alarms(kept)
	local clusters, active = kept.facts and kept.facts.clusters or {}, {}
	if not clusters[1] then return end
	for _, cluster in ipairs(clusters) do
		for _, alarm in ipairs(cluster.alarms) do active[alarm.alarm] = 1 end
	end
	return by("type", { "NOSPACE", "CORRUPT" }, active)
end

local function registered(kept)
	local list = {}
	for i, one in ipairs(kept.registered or {}) do list[i] = { one.ok and 1 or 0, what = one.what } end
	return list
end

-- Returns a sampler for a value of the restore that created this node's cluster.
local function restored(value)
	return function(kept)
		local record = kept.facts and origin.of(kept.store, kept.facts.data_dir.cluster_id)
		local restored_here = record and (record.member or record.derived) and record.began
		local backup = restored_here and backups.parse((record.source or "") .. ".db")
		return backup and value(backup, record.began)
	end
end

metrics.rows = {
	{ "info", "gauge", "The etcd-bootstrap version.", function(kept) return { { 1, version = kept.version } } end },
	{ "state", "gauge", "1 for the current state of etcd-bootstrap supervise, 0 for the others.", function(kept)
		local list = {}
		for i, state in ipairs(STATES) do list[i] = { kept.state == state and 1 or 0, state = state } end
		return list
	end },
	{ "child_restarts_total", "counter", "Unexpected exits of etcd, by cause.",
		function(kept) return by("class", endings.CLASSES, kept.counts.restarts) end },
	{ "turns_total", "counter", "Completed checks of the cluster's state.", function(kept) return kept.counts.turns end },
	{ "changes_total", "counter", "etcd membership changes requested by this node, by action and result.",
		function(kept) return by_result("action", CHANGES, kept.counts) end },
	{ "operations_total", "counter", "Finished maintenance operations on this node, such as defrag, by result.",
		function(kept) return by_result("operation", operations.KINDS, operations.of(kept)) end },
	{ "operation_running", "gauge", "1 while this node runs the labeled maintenance operation.", running_operation },
	{ "operation_waiting", "gauge", "1 while the labeled maintenance operation is due but cannot start.",
		waiting_operations },
	{ "certificate_expiry_timestamp_seconds", "gauge",
		"Unix time when the TLS certificate issued for this node (etcd.tls.issue) expires; 0 if it is unusable.",
		function(kept) return kept.certificate and (kept.certificate.problem and 0 or kept.certificate.expires) end },
	{ "refusals_total", "counter", "Actions, such as membership changes, that a safety rule refused, by rule.",
		function(kept) return by("rule", RULES, kept.counts.refusals) end },
	{ "members", "gauge", "etcd cluster members, by kind: voter or learner.", members },
	{ "instances", "gauge", "Instances listed by the discovery provider, by state.", instances },
	{ "alarm", "gauge", "Whether an etcd alarm of this type is active on any member.", alarms },
	{ "paused", "gauge", "1 while this node is paused (etcd-bootstrap pause) and makes no membership changes.",
		function(kept) return kept.facts and kept.facts.paused and 1 or 0 end },
	{ "state_dir_usable", "gauge", "1 if etcd-bootstrap can lock and write its state directory.",
		function(kept) return kept.state_dir_error and 0 or 1 end },
	{ "keeper", "gauge", "1 on the node that coordinates cluster maintenance, such as member removal and backups.",
		function(kept) return kept.keeps() and 1 or 0 end },
	{ "last_backup_timestamp_seconds", "gauge", "Unix time of the cluster's last backup.",
		function(kept) return kept.seat.backup and kept.seat.backup.taken or (kept.backups or {}).misdated and 0 or nil end },
	{ "timeline_forked", "gauge", "1 if another cluster with the same origin also writes backups to the store.",
		function(kept) return ({ [true] = 1, [false] = 0 })[(kept.backups or {}).forked] end },
	{ "last_backup_bytes", "gauge", "Size of the last backup in bytes.",
		function(kept) return kept.seat.backup and kept.seat.backup.size end },
	{ "backup_failures_total", "counter", "Failed backup attempts on this node.",
		function(kept) return kept.policy.backup and (kept.counts.backup_failures or 0) end },
	{ "restored_revision", "gauge", "etcd revision of the backup that this node restored.",
		restored(function(backup) return backup.revision end) },
	{ "restored_backup_age_seconds", "gauge", "Age of the restored backup at the time of the restore.",
		restored(function(backup, at) return math.max(0, at - backup.at) end) },
	{ "restored_timestamp_seconds", "gauge", "Unix time when this node restored its data from a backup.",
		restored(function(_, at) return at end) },
	{ "registration_current", "gauge", "1 if the last update of a DNS record or load balancer succeeded, by target.",
		registered },
	{ "look_seconds", "summary", "Duration of each cluster check (discovery and etcd probes).", function(kept)
		return { { kept.counts.seconds, suffix = "_sum" }, { kept.counts.looks, suffix = "_count" } }
	end },
}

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

---@param kept Kept
---@return string
function metrics.text(kept)
	local lines = {}
	for _, row in ipairs(metrics.rows) do
		local name, value, samples = "etcd_bootstrap_" .. row[1], row[4](kept), {}
		if type(value) ~= "table" then value = { value and { value } } end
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

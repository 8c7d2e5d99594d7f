-- The findings as the object that `diagnose --json` prints. Pure.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local overview = require "report.status"
local plan_report = require "report.plan"
local report = require "diagnose.report"
local tables = require "util.tables"

local json_report = {}

local clean, or_null, hex, hex_or_null = plan_report.clean, plan_report.or_null, etcd.hex, plan_report.hex

local function extent(log)
	return log and { committed = or_null(log.committed), index = log.index, term = log.term } or json.null
end

local function claim_object(claim)
	if not claim then return json.null end
	return { cluster_id = hex(claim.cluster_id), kind = claim.kind, member_id = hex(claim.member_id),
		backup = claim.backup and claim.backup.name }
end

local function data_object(found)
	local data = found.facts.data_dir
	return {
		asides = found.asides, claim = claim_object(data.claim), cluster_id = hex_or_null(data.cluster_id),
		locked = data.locked, log = extent(found.log), member_id = hex_or_null(data.member_id), path = or_null(data.path),
		state = data.state, unused = data.unused, why = clean(data.why),
	}
end

local function marker_object(f)
	local m = f.marker
	return {
		cluster_id = hex_or_null(m and m.cluster_id), configured = f.marker_configured, confirmed = m ~= nil and m.confirmed,
		unknown = f.marker_unknown and clean(f.marker_unknown) or json.null,
	}
end

local function survivor_objects(survivors)
	local list = json.list {}
	for i, one in ipairs(survivors or {}) do
		list[i] = {
			applied = or_null(one.applied), client_url = or_null(one.client_url), log = extent(one.log),
			me = one.mine, member = hex_or_null(one.member_id), name = or_null(one.name),
			revision = or_null(one.revision), term = or_null(one.term), why = clean(one.why or ""),
		}
	end
	return list
end

local function restore_object(r)
	if not r then return json.null end
	local machines = json.list {}
	for i, one in ipairs(r.machines) do machines[i] = { commands = json.list(one.commands), name = one.name } end
	return {
		cluster_id = hex(r.cluster_id), file = r.file, machines = machines, snapshot = json.list(r.snapshot),
		token = r.token,
	}
end

local function cleaned(texts)
	local list = json.list {}
	for i, text in ipairs(texts) do list[i] = clean(text) end
	return list
end

local function check_objects(found)
	local list = json.list {}
	for i, check in ipairs(found.checks or {}) do
		list[i] = { name = check.name, subject = or_null(check.subject and clean(check.subject)),
			result = check.result, detail = clean(check.detail) }
	end
	return list
end

---Returns the report as one line.
---@param found Findings
---@return string
function json_report.of(found)
	local f, recommended = found.facts, found.recommendation
	local o, step = overview.object(f, found.registered, found.problems or {}), recommended.step
	o.advice, o.checks = cleaned(found.verdict.advice), check_objects(found)
	o.data_dir, o.journal, o.marker = data_object(found), cleaned(report.history(f.journal)), marker_object(f)
	o.plan, o.row = plan_report.plan_object(found.turn), or_null(found.turn.plan.row)
	o.supervise = found.supervisor and tables.copy(found.supervisor)
	if o.supervise then o.supervise.problems = nil end -- they are part of the advice
	o.lost, o.survivors = hex_or_null(recommended.lost and recommended.lost.id), survivor_objects(recommended.survivors)
	o.restore, o.recover = restore_object(recommended.restore), or_null(recommended.recover)
	o.restore_command = recommended.restore_command
	o.cluster_command = recommended.cluster_command or recommended.cluster_attempt
	o.command_risk = recommended.risk and clean(recommended.risk)
	o.next_step = step and { command = step.command, first = step.first, node = step.node,
		refusal = step.refusal and clean(step.refusal) }
	return json.encode(o) .. "\n"
end

return json_report

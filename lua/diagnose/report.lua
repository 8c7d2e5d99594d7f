-- report.lua - what diagnose.lua found, as a text for a person and as one object.  Pure.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local etcd = require "core.etcd"
local json = require "core.json"
local installer = require "etcd.storage.installer"
local overview = require "report.status"
local report = require "report.plan"
local steps = require "diagnose.steps"
local tables = require "util.tables"
local terminal = require "util.terminal"

local diagnosis = {}

-- As a text --------------------------------------------------------------------------------------

local hex = etcd.hex

local function printable(text)
	return terminal.escape(report.clean(text))
end

local function told_me(me)
	if not me.peer_urls[1] then
		return ("%s, etcd %s"):format(me.name or me.id or "unknown", me.etcd_version or "of unknown version")
	end
	return ("%s, peer %s, client %s, etcd %s%s"):format(me.name or me.id or "unknown", table.concat(me.peer_urls, ","),
		table.concat(me.client_urls, ","), me.etcd_version or "of unknown version", me.running and ", running" or "")
end

local function told_data(data)
	if data.state == "hidden" then return "not inspected (etcd.data_dir = false in the policy)" end
	local text = data.path .. ": " .. data.state
	if data.state == "member" then
		text = ("%s: member %s of cluster %s"):format(data.path, hex(data.member_id), hex(data.cluster_id))
	end
	if data.unused or data.blank then
		text = text .. (data.blank and ", nothing received yet" or ", bootstrap not completed")
	end
	if data.incomplete then text = text .. ", incomplete" end
	if data.locked then text = text .. ", in use" end
	return data.why ~= "" and text .. ", " .. data.why or text
end

local function told_log(log, data)
	return ("last index %d, term %d, commit index %s"):format(log.index, log.term,
		log.committed or "0") .. advice.beyond_wal(log.index, data)
end

local function told_claim(claim)
	local verb = claim.backup and ("restore backup %s into"):format(claim.backup.name)
		or claim.kind == "founding" and "bootstrap" or claim.kind
	return ("this node is prepared to %s cluster %s as member %s, but etcd has not started yet"):format(verb,
		hex(claim.cluster_id), hex(claim.member_id))
end

local function told_marker(f)
	if f.marker_unknown then return "unknown: " .. f.marker_unknown end
	if not f.marker_configured then return "the optional bootstrap marker is not configured" end
	local m = f.marker
	if not m then return "the bootstrap marker does not exist yet" end
	local text = m.confirmed and "the bootstrap marker records cluster %s, which has had quorum (written by %s)"
		or "the bootstrap marker records that a bootstrap of cluster %s was begun (by %s), but not that it finished"
	return text:format(hex(m.cluster_id), m.founder)
end

local function describe_backups(backups)
	if backups.unknown then return "unknown: " .. backups.unknown end
	return ("%d in %s%s"):format(backups.count, backups.store, backups.newest and ", newest " .. backups.newest.name or "")
end

local function told_journal(journal)
	local list = {}
	for _, asked in ipairs(journal.asked_remove) do
		table.insert(list, ("this node requested the removal of member %s of cluster %s"):format(hex(asked.member_id),
			hex(asked.cluster_id)))
	end
	for _, aside in ipairs(journal.asides) do table.insert(list, ("this node moved data to %s"):format(aside.path)) end
	for _, id in ipairs(journal.clusters) do
		table.insert(list, ("this node started as a member of cluster %s"):format(hex(id)))
	end
	return list
end

local function told_survivor(one, d)
	local text = one.name or "this node"
	if one.revision then
		text = ("%s: revision %d, applied index %s, term %s"):format(text, one.revision, one.applied or "unknown",
			one.term or "unknown")
	else
		text = ("%s: status unavailable: %s%s"):format(text, one.why,
			(one.mine or d.step) and "" or ". Run `etcd-bootstrap diagnose` on that node")
	end
	if one.log then text = text .. "; WAL: " .. told_log(one.log, d.facts.data_dir) end
	return text
end

-- The findings of a recording may lack `step`, and then their commands are unchecked.
local function list_commands(lines, d, otherwise, command)
	if d.step then
		lines[#lines + 1] = d.step.first and printable("First, " .. d.step.first)
		command = d.step.command
	elseif d.cluster_command then
		table.insert(lines, "    " .. printable(d.cluster_command))
		table.insert(lines, "If that is refused because too few nodes respond, " .. otherwise)
	end
	table.insert(lines, "    " .. printable(command))
end

local function recommend_recovery(lines, d, number)
	local condition, best = "only if most members have lost their data for good, ", d.survivors[1]
	if d.moved then condition = "only if most members cannot return to their registered peer URLs with their data, " end
	for _, probe in pairs(d.facts.probes) do condition = probe.passed_over and "" or condition end
	local node = d.step and d.step.node or best and not d.survivors[2] and best.name
	if d.step and d.step.tied then node = ("the node with the newest WAL (on %s if all are equal)"):format(node) end
	table.insert(lines, ("\n%s%srun the command below on %s. It rebuilds the cluster from that node's data. Without "
		.. "--yes, it only shows what may be lost"):format(number, condition,
		node and printable(node) or "the node with the highest WAL term and index"))
	local command = d.recover or "etcd-bootstrap recover POLICY" -- older recordings lack it
	list_commands(lines, d, "make sure that they stay down, and run", command)
end

local function recommend_restore(lines, d, number)
	local reason = d.repeats_rollback and "This restore repeats the rollback that the backup store records"
		or not d.survivors[1] and "No reachable node has data to recover from"
		or d.damaged and not d.survivors[2] and "This node's data is damaged, and no other survivor is reachable"
		or d.backup and ("Backup %s has better data than any reachable survivor"):format(d.backup.name)
		or d.corrupt and "A CORRUPT alarm names the only reachable survivor"
		or "No reachable survivor has usable data"
	local each_node = "stop the service on all nodes, run the command below on each, and start the service again"
	table.insert(lines, ("\n%s%s. If the other members have lost their data for good, %s"):format(number, reason,
		d.cluster_command and "run the command below on this node. Without --yes, it only shows what would be lost"
			or each_node))
	list_commands(lines, d, each_node, d.restore_command)
end

local function recommend(lines, d, number)
	local step = d.step or { kind = d.restore_command and "restore" }
	if d.risk then table.insert(lines, "\n" .. printable(d.risk)) end
	if step.refusal then
		table.insert(lines, "\n" .. printable(("No %s can run yet%s: %s"):format(step.kind,
			step.node and step.node ~= d.facts.me.name and " on " .. step.node or "", step.refusal)))
	elseif step.kind == "restore" then
		recommend_restore(lines, d, number)
	else
		recommend_recovery(lines, d, number)
	end
end

local function advice_of(d)
	return d.first_step and { d.first_step, table.unpack(d.advice) } or d.advice
end

local function describe_supervisor(say, status)
	local exit = status.last_exit
	if exit then say("exit", ("%s: %s"):format(os.date("!%Y-%m-%dT%H:%M:%SZ", exit.at), exit.reason)) end
	for _, job in ipairs(status.jobs) do
		local text = job.condition == "failed" and job.error or job.detail
		if job.condition ~= "ok" then say("job", table.concat({ job.name, job.condition, text }, ": ")) end
	end
end

local function tell_disk(say, d)
	local f = d.facts
	say("node", told_me(f.me))
	say("data", told_data(f.data_dir))
	if f.data_dir.state == "member" then say("WAL", d.log and told_log(d.log, f.data_dir) or d.log_why) end
	if f.data_dir.claim then say("pending", told_claim(f.data_dir.claim)) end
	if d.asides > 0 then
		say("old data", ("%s/member.aside-* (%d found, limit %d); delete the directories that you no longer need"):format(
			f.data_dir.path or "DATA_DIR", d.asides, installer.ASIDES_KEPT))
	end
	if d.supervisor then describe_supervisor(say, d.supervisor) end
	say("marker", told_marker(f))
	if f.backups then say("backups", describe_backups(f.backups)) end
	say("paused", f.pause_unknown and "unknown: " .. f.pause_unknown
		or f.paused and ("yes (%s exists)"):format(d.pause) or "no")
	for _, text in ipairs(told_journal(f.journal)) do say("history", text) end
end

local function list_checks(lines, d, refer)
	local rows = { { "TEST", "RESULT", "MEASUREMENT" } }
	for _, check in ipairs(d.checks or {}) do -- a recording from before 0.8.0 has none
		table.insert(rows, { table.concat({ check.name, check.subject and report.clean(check.subject) }, " "), check.result,
			report.clean(refer(check.detail)) })
	end
	if rows[2] then table.insert(lines, table.concat(terminal.columns(rows), "\n") .. "\n") end
end

local function tell_plan(lines, d, refer)
	local proposed = not d.turn.amendments and d.turn.plan or d.turn.proposed or {}
	local is_built_in = proposed.row or proposed.action ~= d.turn.plan.action or d.facts.policy_error
	local custom = is_built_in and "" or " (chosen by the policy's decide function)"
	table.insert(lines, ("what `etcd-bootstrap run` would do now%s:"):format(custom))
	for _, text in ipairs(report.telling(d.turn)) do table.insert(lines, "  " .. refer(text)) end
	if not d.after then return end
	table.insert(lines, "what `etcd-bootstrap finish` would do now:")
	for _, text in ipairs(report.telling { plan = d.after }) do table.insert(lines, "  " .. refer(text)) end
end

---@return string
function diagnosis.text(d)
	local lines, numbered, refer = {}, steps.number(d.steps or {})
	if not d.steps then numbered = advice_of(d) end -- of a recording from before 0.8.0
	tell_disk(function(label, text) table.insert(lines, ("%-8s %s"):format(label, printable(refer(text)))) end, d)
	table.insert(lines, "\n" .. overview.text(d.facts, d.registered))
	list_checks(lines, d, refer)
	tell_plan(lines, d, refer)
	table.insert(lines, "\nwhat to do:")
	if d.nothing then table.insert(lines, "  " .. printable(d.nothing)) end
	for _, text in ipairs(numbered) do table.insert(lines, "  " .. printable(text)) end
	if d.policy_note then table.insert(lines, "  " .. printable(d.policy_note)) end
	local changed = d.supervisor and d.supervisor.policy_changed
	if changed then table.insert(lines, "  note: " .. printable(changed)) end
	if d.lost then
		table.insert(lines, ("\nsurviving members of cluster %s%s:"):format(hex(d.lost.id),
			(d.survivors[1] or {}).revision and ", highest reported revision first" or ""))
		for _, one in ipairs(d.survivors) do table.insert(lines, "  " .. printable(told_survivor(one, d))) end
		if not d.survivors[1] then table.insert(lines, "  none") end
		if d.store_problem then table.insert(lines, "a backup may be newer: " .. printable(d.store_problem)) end
		recommend(lines, d, d.steps and ("%d. "):format(#numbered + 1) or "")
	end
	return table.concat(lines, "\n") .. "\n"
end

-- The same as one object --------------------------------------------------------------------------

local or_null, hex_or_null = report.or_null, report.hex

local function extent(log)
	return log and { committed = or_null(log.committed), index = log.index, term = log.term } or json.null
end

local function claim_object(claim)
	if not claim then return json.null end
	return { cluster_id = hex(claim.cluster_id), kind = claim.kind, member_id = hex(claim.member_id),
		backup = claim.backup and claim.backup.name }
end

local function data_object(d)
	local data = d.facts.data_dir
	return {
		asides = d.asides, claim = claim_object(data.claim), cluster_id = hex_or_null(data.cluster_id),
		locked = data.locked, log = extent(d.log), member_id = hex_or_null(data.member_id), path = or_null(data.path),
		state = data.state, unused = data.unused, why = report.clean(data.why),
	}
end

local function marker_object(f)
	local m = f.marker
	return {
		cluster_id = hex_or_null(m and m.cluster_id), configured = f.marker_configured, confirmed = m ~= nil and m.confirmed,
		unknown = f.marker_unknown and report.clean(f.marker_unknown) or json.null,
	}
end

local function survivor_objects(d)
	local list = json.list {}
	for i, one in ipairs(d.survivors or {}) do
		list[i] = {
			applied = or_null(one.applied), client_url = or_null(one.client_url), log = extent(one.log),
			me = one.mine, member = hex_or_null(one.member_id), name = or_null(one.name),
			revision = or_null(one.revision), term = or_null(one.term), why = report.clean(one.why or ""),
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
	for i, text in ipairs(texts) do list[i] = report.clean(text) end
	return list
end

local function check_objects(d)
	local list = json.list {}
	for i, check in ipairs(d.checks or {}) do
		list[i] = { name = check.name, subject = or_null(check.subject and report.clean(check.subject)),
			result = check.result, detail = report.clean(check.detail) }
	end
	return list
end

---@return string one line
function diagnosis.json(d)
	local o = overview.object(d.facts, d.registered, d.problems or {})
	o.advice, o.data_dir, o.journal = cleaned(advice_of(d)), data_object(d), cleaned(told_journal(d.facts.journal))
	o.marker = marker_object(d.facts)
	o.plan, o.row = report.plan_object(d.turn), or_null(d.turn.plan.row)
	o.lost, o.survivors, o.restore = hex_or_null(d.lost and d.lost.id), survivor_objects(d), restore_object(d.restore)
	o.recover, o.restore_command = or_null(d.recover), d.restore_command
	o.cluster_command, o.checks = d.cluster_command or d.cluster_attempt, check_objects(d)
	o.supervise = d.supervisor and tables.copy(d.supervisor)
	if o.supervise then o.supervise.problems = nil end -- they are part of the advice
	o.command_risk = d.risk and report.clean(d.risk)
	o.next_step = d.step and { command = d.step.command, first = d.step.first, node = d.step.node,
		refusal = d.step.refusal and report.clean(d.step.refusal) }
	return json.encode(o) .. "\n"
end

return diagnosis

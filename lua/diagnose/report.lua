-- The findings as the text that `diagnose` prints. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local attribution = require "report.attribution"
local etcd = require "core.etcd"
local installer = require "etcd.storage.installer"
local overview = require "report.status"
local report = require "report.plan"
local steps = require "diagnose.steps"
local terminal = require "util.terminal"

local diagnosis = {}

local hex = etcd.hex

local function printable(text)
	return terminal.escape(report.clean(text))
end

-- Returns a text after a prefix. On a terminal it is wrapped, with a hanging indent.
local function paragraph(prefix, text, width)
	return terminal.wrap(attribution.words(printable(text)), prefix, width)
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

---Returns what the journal records, as lines.
---@param journal table
---@return string[]
function diagnosis.history(journal)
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

local function told_survivor(one, d, rebuild)
	local text = one.name or "this node"
	if one.revision then
		text = ("%s: revision %d, applied index %s, term %s"):format(text, one.revision, one.applied or "unknown",
			one.term or "unknown")
	else
		text = ("%s: status unavailable: %s%s"):format(text, one.why,
			(one.mine or rebuild.step) and "" or ". Run `etcd-bootstrap diagnose` on that node")
	end
	if one.log then text = text .. "; WAL: " .. told_log(one.log, d.facts.data_dir) end
	return text
end

-- Returns the step that introduces the command of a recovery, and that command unless it has been checked.
local function describe_recovery(f, rebuild)
	local best, step = rebuild.survivors[1], rebuild.step
	local condition = "only if most members have lost their data for good, "
	if rebuild.moved then
		condition = "only if most members cannot return to their registered peer URLs with their data, "
	end
	for _, probe in pairs(f.probes) do condition = probe.passed_over and "" or condition end
	local node = step and step.node or best and not rebuild.survivors[2] and best.name
	if step and step.tied then node = ("the node with the newest WAL (on %s if all are equal)"):format(node) end
	local text = ("%srun the command below on %s. It rebuilds the cluster from that node's data. Without --yes, it only "
		.. "shows what may be lost"):format(condition, node or "the node with the highest WAL term and index")
	local command = rebuild.recover or "etcd-bootstrap recover POLICY" -- older recordings lack it
	return text, command, "make sure that they stay down, and run"
end

-- The same for a restore.
local function describe_restore(rebuild, damaged)
	local reason = rebuild.repeats_rollback and "This restore repeats the rollback that the backup store records"
		or not rebuild.survivors[1] and "No reachable node has data to recover from"
		or damaged and not rebuild.survivors[2] and "This node's data is damaged, and no other survivor is reachable"
		or rebuild.backup and ("Backup %s has better data than any reachable survivor"):format(rebuild.backup.name)
		or rebuild.corrupt and "A CORRUPT alarm names the only reachable survivor"
		or "No reachable survivor has usable data"
	local each_node = "stop the service on all nodes, run the command below on each, and start the service again"
	return ("%s. If the other members have lost their data for good, %s"):format(reason,
		rebuild.cluster_command and "run the command below on this node. Without --yes, it only shows what would be lost"
			or each_node), rebuild.restore_command, each_node
end

-- Adds the survivors, and the last step: the recovery or restore. Without `step`, its commands are unchecked.
local function tell_rebuild(lines, d, number, width)
	local rebuild, step = d.recommendation, d.recommendation.step
	local function say(prefix, text) table.insert(lines, paragraph(prefix, text, width)) end
	local function command(text) table.insert(lines, "    " .. printable(text)) end
	table.insert(lines, ("\nsurviving members of cluster %s%s:"):format(hex(rebuild.lost.id),
		(rebuild.survivors[1] or {}).revision and ", highest reported revision first" or ""))
	for _, one in ipairs(rebuild.survivors) do say("  ", told_survivor(one, d, rebuild)) end
	if not rebuild.survivors[1] then say("  ", "none") end
	if rebuild.store_problem then say("", "a backup may be newer: " .. rebuild.store_problem) end
	if rebuild.risk then table.insert(lines, "\n" .. paragraph("", rebuild.risk, width)) end
	table.insert(lines, "")
	if step and step.refusal then
		return say("", ("No %s can run yet%s: %s"):format(step.kind,
			step.node and step.node ~= d.facts.me.name and " on " .. step.node or "", step.refusal))
	end
	local text, unchecked, otherwise
	if step and step.kind == "restore" or not step and rebuild.restore_command then
		text, unchecked, otherwise = describe_restore(rebuild, d.damaged)
	else
		text, unchecked, otherwise = describe_recovery(d.facts, rebuild)
	end
	say(number, text)
	if step and step.first then say("", "First, " .. step.first) end
	if not step and rebuild.cluster_command then
		command(rebuild.cluster_command)
		say("", "If that is refused because too few nodes respond, " .. otherwise)
	end
	command(step and step.command or unchecked)
end

local function describe_supervisor(say, status)
	local exit = status.last_exit
	if exit then say("exit", ("%s: %s"):format(os.date("!%Y-%m-%dT%H:%M:%SZ", exit.at), exit.reason)) end
	for _, job in ipairs(status.jobs) do
		local text = job.condition == "failed" and job.error or job.detail
		if job.condition ~= "ok" then say("job", table.concat({ job.name, job.condition, text }, ": ")) end
	end
end

local function tell_disk(say, d, brief)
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
	if f.marker_configured or not brief then say("marker", told_marker(f)) end
	if f.backups then say("backups", describe_backups(f.backups)) end
	if brief and not (f.paused or f.pause_unknown) then return end
	say("paused", f.pause_unknown and "unknown: " .. f.pause_unknown
		or f.paused and ("yes (%s exists)"):format(d.pause) or "no")
	for _, text in ipairs(diagnosis.history(f.journal)) do say("history", text) end
end

local function list_checks(lines, checks, refer, all)
	local rows, others = { { "TEST", "RESULT", "MEASUREMENT" } }, { ok = 0, ["not tested"] = 0 }
	for _, check in ipairs(checks) do
		if all or check.result == "failed" or check.stands_out then
			table.insert(rows, { table.concat({ check.name, check.subject and report.clean(check.subject) }, " "),
				check.result, report.clean(refer(check.detail)) })
		else
			others[check.result] = others[check.result] + 1
		end
	end
	local shown = rows[2] and terminal.columns(rows) or {}
	if #rows <= #checks then
		table.insert(shown, ("%s: %d ok, %d not tested; --all shows everything"):format(rows[2] and "other tests" or "tests",
			others.ok, others["not tested"]))
	end
	if shown[1] then table.insert(lines, table.concat(shown, "\n") .. "\n") end
end

local function tell_plan(lines, d, refer, brief)
	local proposed = not d.turn.amendments and d.turn.plan or d.turn.proposed or {}
	local is_built_in = proposed.row or proposed.action ~= d.turn.plan.action or d.facts.policy_error
	local custom = is_built_in and "" or " (chosen by the policy's decide function)"
	local count = #lines
	local function tell(heading, turn)
		if brief and turn.plan.action == "start" and not turn.refusal then return end
		table.insert(lines, heading)
		for _, text in ipairs(report.telling(turn)) do table.insert(lines, "  " .. refer(text)) end
	end
	tell(("what `etcd-bootstrap run` would do now%s:"):format(custom), d.turn)
	if d.after then tell("what `etcd-bootstrap finish` would do now:", { plan = d.after }) end
	if #lines > count then table.insert(lines, "") end
end

---If there is nothing to do, the text also leaves out what only confirms that, such as the instances and the history.
---@param d Findings
---@param options {all: boolean?, width: integer?}?  all: leave out nothing; width: of the terminal
---@return string
function diagnosis.text(d, options)
	local all, width, verdict = (options or {}).all, (options or {}).width, d.verdict
	local brief, lines, listed, refer = verdict.nothing and not all, {}, steps.distinct(verdict.steps or {})
	local function say(prefix, text) table.insert(lines, paragraph(prefix, text, width)) end
	tell_disk(function(label, text) table.insert(lines, ("%-8s %s"):format(label, printable(refer(text)))) end, d, brief)
	local shown = brief and overview.clusters_text or overview.text
	table.insert(lines, "\n" .. shown(d.facts, d.registered))
	list_checks(lines, d.checks or {}, refer, all) -- a recording from before 0.8.0 has neither tests nor steps
	tell_plan(lines, d, refer, brief)
	table.insert(lines, "what to do:")
	if verdict.nothing then say("  ", verdict.nothing) end
	for number, text in ipairs(listed) do say(("  %d. "):format(number), text) end
	for _, text in ipairs(verdict.steps and {} or verdict.advice) do say("  ", text) end
	if d.policy_note then say("  ", d.policy_note) end
	if d.supervisor and d.supervisor.policy_changed then say("  ", "note: " .. d.supervisor.policy_changed) end
	if d.recommendation.lost then tell_rebuild(lines, d, verdict.steps and ("%d. "):format(#listed + 1) or "", width) end
	if verdict.runbook then table.insert(lines, "\nrunbook: docs/" .. printable(verdict.runbook)) end
	return table.concat(lines, "\n") .. "\n"
end

return diagnosis

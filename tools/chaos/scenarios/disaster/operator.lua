-- The fifth invariant: a mechanical operator ends the faults, then follows `diagnose --json` until there is one
-- healthy cluster, which has the name. It runs what a refusal prints, and overrides a rule as a last resort.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local client = require "tools.chaos.client"
local commands = require "tools.chaos.scenarios.disaster.commands"
local faults = require "tools.chaos.scenarios.disaster.faults"
local fleet = require "tools.chaos.fleet"
local follow = require "tools.chaos.scenarios.disaster.follow"
local history = require "tools.chaos.scenarios.disaster.history"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local lists = require "tools.chaos.lists"
local ordered = require "tools.chaos.scenarios.disaster.ordered"
local orders = require "tools.chaos.scenarios.disaster.orders"
local staging = require "tools.chaos.scenarios.disaster.staging"
local task = require "util.task"
local world = require "spec.integration.world"

local operator = {}

local MAX_ACTIONS = 15
local STALL_TIMEOUT = 90 -- seconds without applicable advice
local LAST_RESORT_AFTER = 8 -- seconds for the nodes to heal by themselves
local AUTO_RESTORE_TIMEOUT = 90 -- seconds
local QUORUM_TIMEOUT = 15 -- seconds
local NAME_TIMEOUT, ADOPT_AFTER = 75, 5 -- seconds

---@class Diagnosis
---@field node DisasterNode
---@field report table  the output of `diagnose --json`
---@field refusal string?  the output of `recover`

local function diagnose(trial)
	return assert(task.map(trial:listed(), function(node) return { node = node, report = trial:diagnose(node) } end))
end

local function restart(trial, node, ...)
	trial:stop { node }
	trial:start({ node }, ...)
	return true
end

local function rejoin_empty(trial, node)
	trial:stop { node }
	world.succeed("rm", "-rf", node.data .. "/member")
	node.holds, node.diverged = nil, nil
	return restart(trial, node)
end

local function has_quorum_without(trial, node)
	return lists.any(trial:serving(), function(other) return other ~= node end)
end

local function has_had_clone(trial)
	return trial.fleet:select(function(node) return node.clone end)[1] ~= nil
end

-- With a single cluster in the history and no data left, nothing justifies waiting for an operator.
local function automatic_restore_is_due(trial)
	local _, timeline = next(trial.history.timelines)
	local survivors = trial.fleet:select(function(node) return node.listed and node.holds and not node.blank end)
	local second = next(trial.origins, (next(trial.origins)))
	return trial.setup.restore == "auto" and not second and not timeline.corrupt and not has_had_clone(trial)
		and not next(trial.history.excused) and not survivors[1]
end

local function await_automatic_restore(trial, line)
	if trial:await(function() return trial.history.count > 1 end, AUTO_RESTORE_TIMEOUT) then return true end
	error(invariants.violation("5 (automatic restore blocked)", "no node has data, but none restores: %s", line), 0)
end

-- Runs a command, first with --cluster if the operator prefers that.
local function run(trial, node, line, adviser)
	local as_order = trial.setup.orders and fleet.running(node) and not orders.open(trial)
	if as_order and follow.run(trial, node, line:gsub(" %-%-aside", "") .. " --cluster") then return true end
	return follow.run(trial, node, line, adviser)
end

local function restore(trial, node, line)
	if automatic_restore_is_due(trial) then return await_automatic_restore(trial, line) end
	if advice.parse(line) then return run(trial, node, line, node) end
	return run(trial, node, "etcd-bootstrap restore latest --aside")
end

local function further_ahead(a, b)
	local first, second = a.report.data_dir.log, b.report.data_dir.log
	if first.term ~= second.term then return first.term > second.term end
	return first.index > second.index
end

-- The remedies. Each takes the diagnosis of one node, and returns whether it changed something.

local function own_cluster(d)
	for _, cluster in ipairs(d.node.serving and d.report.clusters or {}) do
		if cluster.id == d.node.cluster then return cluster end
	end
	return { members = {} }
end

local function has_alarm(d, name)
	return lists.any(own_cluster(d).alarms or {}, function(alarm) return alarm.alarm == name end)
end

-- Each command is repeated once. If that does not finish the job, the other remedies apply.
local function finish_order(trial, d)
	local command = d.node.order
	if not command or not command.open then return false end
	orders.rerun(trial, d.node)
	command.open = false
	return true
end

local function cancel_order(trial, d)
	local held = ordered.has_order(d.node) and ordered.held(d.node)
	return held and not trial.cancelled[held.successor] and follow.run(trial, d.node, "etcd-bootstrap restore --cancel")
end

local function rejoin(trial, d)
	local successor = d.report.successor
	return successor and successor.responds and not successor.pending and commands.rejoin(trial, d.node)
end

-- The operator decides once which side to keep: as advised, or else the one with more writes.
local function end_fork(trial, d)
	local past, fork = trial.history, d.report.fork
	local own, other = past.timelines[d.node.holds], past.timelines[fork and fork.cluster_id]
	if not own or not other or other.abandoned then return false end
	if fork.command and not own.abandoned then trial:report(invariants.keeps_more_writes(past, own, other)) end
	local loses = fork.command or not fork.keep and past:ahead(own, other) <= past:ahead(other, own)
	return (own.abandoned or loses) and commands.rejoin(trial, d.node)
end

local function clear_nospace(trial, d)
	return has_alarm(d, "NOSPACE") and trial:command(d.node, "defrag") == 0
end

-- The test knows whose hash differs, because it caused that.
local function clear_corrupt(trial, d)
	if not has_alarm(d, "CORRUPT") then return false end
	local diverged = trial.fleet:select(function(node) return node.diverged and node.cluster == d.node.cluster end)[1]
	if diverged and #trial:serving() == trial.size then rejoin_empty(trial, diverged) end
	faults.disarm(trial, diverged == d.node and trial:serving()[1] or d.node)
	return true
end

-- The runbook's answer to etcd's "tocommit is out of range" panic, which only the service's log shows.
local function rejoin_rolled_back(trial, d)
	local log = d.node.service and d.node.service:log() or ""
	return not d.node.serving and log:find "is out of range" and has_quorum_without(trial, d.node)
		and rejoin_empty(trial, d.node)
end

local function is_blocked(d)
	return d.report.plan.action == "fail" or d.report.data_dir.state == "member" and d.report.plan.rule ~= nil
end

local function start_service(trial, d)
	return not fleet.running(d.node) and not is_blocked(d) and restart(trial, d.node)
end

local function restart_service(trial, d)
	return (d.report.supervise or {}).person and not is_blocked(d) and restart(trial, d.node)
end

local function finish(trial, d)
	if trial.setup.command ~= "run" or not d.node.finish or not d.node.finish.done then return false end
	for _, cluster in ipairs(d.report.clusters) do
		for _, member in ipairs(cluster.members) do
			if member.learner and member.name == d.node.name then
				return trial:command(d.node, "finish", "--timeout", "20") == 0
			end
		end
	end
	return false
end

local function restore_as_advised(trial, d)
	return d.report.restore_command and not trial:serving()[1] and restore(trial, d.node, d.report.restore_command)
end

local function recover(trial, d, all)
	if d ~= all[1] or trial:serving()[1] then return false end
	local survivors, advised = {}, false
	for _, other in ipairs(all) do
		advised = advised or other.report.recover
		if other.report.data_dir.log then table.insert(survivors, other) end
	end
	table.sort(survivors, further_ahead)
	for _, survivor in ipairs(advised and survivors or {}) do
		local ok, refusal = run(trial, survivor.node, "etcd-bootstrap recover")
		if ok then return true end
		survivor.refusal = refusal
	end
	-- Under `run` each attempt has restarted a survivor, so another one at once could prevent quorum for ever.
	return advised and trial:await(function() return trial:serving()[1] end, QUORUM_TIMEOUT) ~= nil
end

local function restore_lost_cluster(trial, d, all)
	for _, other in ipairs(all) do
		local data = other.report.data_dir
		if data.state == "member" and not data.unused and not other.report.successor then return false end
	end
	return d == all[1] and not d.report.successor and not trial:serving()[1] and restore(trial, d.node, "")
end

-- Earlier releases report no `fork`. The operator then gives up the cluster with fewer writes.
local function end_split_brain(trial, d)
	local past = trial.history
	local own = os.getenv "BINARY" and d.node.serving and not d.report.fork and past.timelines[d.node.cluster]
	for _, cluster in ipairs(own and d.report.clusters or {}) do
		local other = cluster.quorum and past.timelines[cluster.id]
		if other and other ~= own and not other.abandoned and past:ahead(own, other) <= past:ahead(other, own) then
			own.abandoned = true
			local nodes = trial.fleet:select(function(node) return node.cluster == own.id end)
			trial:stop(nodes)
			for _, node in ipairs(nodes) do rejoin_empty(trial, node) end
			return true
		end
	end
	return false
end

local function has_foreign_data(d)
	for _, cluster in ipairs(d.report.data_dir.cluster_id and d.report.clusters or {}) do
		if cluster.quorum and cluster.id ~= d.report.data_dir.cluster_id then return true end
	end
	return false
end

local function move_data_away(trial, d)
	local damaged = ((d.report.supervise or {}).last_exit or {}).class == "data"
	local unwanted = (is_blocked(d) or has_foreign_data(d)) and not d.report.successor and not d.report.fork
	return (unwanted or damaged or d.node.rolled_back) and not d.node.serving
		and has_quorum_without(trial, d.node) and rejoin_empty(trial, d.node)
end

-- The marker names a restored cluster that never had quorum, which keeps empty nodes out of the one that has.
local function remove_marker(trial, d)
	local marked, live = d.report.marker.cluster_id, trial:serving()[1]
	if not marked or not live or trial.history.timelines[marked] or not is_blocked(d) then return false end
	return os.remove(trial.fleet.share.directory .. "/marker.json") and restart(trial, d.node)
end

local function remove_lost_member(trial, d)
	local list = d.node.serving and client.call(d.node, "cluster/member/list", {})
	for _, member in ipairs(list and list.members or {}) do
		local owner = trial.fleet:select(function(node) return member.peerURLs[1]:find(node.address .. ":", 1, true) end)[1]
		if not owner.listed then return client.call(d.node, "cluster/member/remove", { ID = member.ID }) end
	end
	return false
end

local function give_up_successors(trial, node)
	for _, successor in pairs(node.superseded) do successor.abandoned = true end
	for _, other in ipairs(trial.fleet.nodes) do other.superseded[node.holds or ""] = nil end
end

local function override_superseded(trial, d)
	if not d.report.successor or trial:serving()[1] then return false end
	give_up_successors(trial, d.node)
	return restart(trial, d.node, "--override", "superseded")
end

-- The runbook names the override for a marker whose cluster is lost.
local function override_recover(trial, d)
	local rule = d.refusal and (d.refusal:match "%-%-override (%l+)" or d.refusal:match "%[(marker)%]")
	if not rule then return false end
	if rule == "superseded" then give_up_successors(trial, d.node) end
	return commands.recover(trial, d.node, "--override", rule)
end

local REMEDIES = { finish_order, rejoin_rolled_back, rejoin, cancel_order, end_fork, start_service, clear_nospace,
	clear_corrupt, finish, restore_as_advised, recover, restore_lost_cluster }
local LAST_RESORTS = { end_split_brain, remove_marker, move_data_away, restart_service, remove_lost_member,
	override_superseded, override_recover }

local function apply(trial, remedies, diagnoses)
	for _, remedy in ipairs(remedies) do
		for _, d in ipairs(diagnoses) do
			if remedy(trial, d, diagnoses) then return true end
		end
	end
	return false
end

local function end_faults(trial)
	local skewed = trial.fleet:select(function(node) return node.clock end)
	staging.retire(trial, trial.fleet:select(function(node) return node.staging end))
	trial:heal()
	trial:stop(trial.fleet:select(function(node) return not node.listed or node.clock end))
	trial.fleet:set_clock(skewed, nil)
	trial:start(trial:listed())
end

local function give_up(diagnoses, why)
	local lines = { why }
	for _, d in ipairs(diagnoses) do
		table.insert(lines, ("%s: %s"):format(d.node.name, table.concat(d.report.advice, " | ")))
	end
	error(invariants.violation("5 (no way out)", "%s", table.concat(lines, "\n    ")), 0)
end

-- The name needs no operator if each cluster replaced one that had stopped, and could use the store.
local function name_must_follow(trial, timeline)
	for _, other in pairs(trial.history.timelines) do
		local parent = other.parent
		local forked = parent and (parent.served_at or 0) > other.origin.created
		if other.origin.blind or other.origin.staging or forked then return false end
	end
	local owner = trial.history.timelines[trial.owners.name]
	return not has_had_clone(trial) and (owner == timeline or history.descends(timeline, owner))
end

local function has_name(trial)
	local addresses, nodes = trial.entries:addresses(), trial:listed()
	for _, node in ipairs(nodes) do
		if not addresses[node.address] and not node.diverged then return false end
		addresses[node.address] = nil
	end
	return not next(addresses)
end

-- Under `run` nothing registers the members again unless the operator runs `finish`.
local function repair_name(trial)
	local node = trial:listed()[1]
	local function await(seconds)
		return trial:await(function()
			if trial.setup.command == "run" and not has_name(trial) then trial:command(node, "finish") end
			return has_name(trial)
		end, seconds)
	end
	local automatic = name_must_follow(trial, trial.history.timelines[node.cluster])
	if await(automatic and NAME_TIMEOUT or ADOPT_AFTER) then return end
	if not automatic then
		trial.entries.adopt = true
		if trial:await(function() return trial:command(node, "finish") and has_name(trial) end, NAME_TIMEOUT) then return end
	end
	error(invariants.violation("5 (the name does not follow)", "cluster %s is healthy, but the name belongs to %s",
		node.cluster, trial.owners.name), 0)
end

---(waits) Ends the faults and repairs the cluster. Raises a violation if the advice does not lead to a healthy one.
---@param trial DisasterTrial
function operator.repair(trial)
	end_faults(trial)
	local actions, acted = 0, task.now()
	trial:settle()
	while not trial:healthy() do
		local idle, diagnoses = task.now() - acted, diagnose(trial)
		if actions == MAX_ACTIONS then give_up(diagnoses, ("no healthy cluster after %d actions"):format(actions)) end
		if apply(trial, REMEDIES, diagnoses) or idle > LAST_RESORT_AFTER and apply(trial, LAST_RESORTS, diagnoses) then
			actions, acted = actions + 1, task.now()
		elseif idle > STALL_TIMEOUT and not trial:healthy() then
			give_up(diagnoses, "no advice can be followed")
		end
		trial:settle()
	end
	trial:settle()
	if trial.setup.name then repair_name(trial) end
	trial:check()
end

return operator

-- Detects an unfinished restore, a split brain, lost quorum, and probes that cannot show whether there is quorum. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local clusters = require "facts.clusters"
local data_sets = require "facts.data_sets"
local health = require "report.health"
local liveness = require "facts.liveness"
local missing_instances = require "report.missing_instances"
local own_member = require "report.own_member"
local plan = require "sdk.plan"
local ports = require "report.detectors.ports"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tls = require "report.tls"

local quorum = {}

local NO_RESTORE = "no restore is needed while a majority still has its data"
local ASK_DIAGNOSE = "If the data is lost, run `etcd-bootstrap diagnose`, which shows how to recover"

local function own_state(s)
	local f = s.facts
	if f.data_dir.state == "empty" then return "empty" end
	if s.damaged or f.data_dir.state == "damaged" then return "damaged" end
	if f.data_dir.incomplete then return "incomplete" end
	return (f.me.running or f.data_dir.locked or (s.supervisor or {}).running) and "starting" or "stopped"
end

---Returns whether a member's instance runs its etcd, although nothing responds at the registered peer URL.
---@param f Facts
---@param cluster Cluster
---@param member Member
---@return boolean
function quorum.has_moved(f, cluster, member)
	local registered = clusters.probe_at(f, member.peer_urls[1])
	if not f.inventory or not registered or advice.state_of_probe(registered) == "running" then return false end
	return tables.any(liveness.own_instances(member, f.inventory), function(instance)
		local probe = f.probes[instance.id] or {}
		return probe.cluster_id == cluster.id and (probe.member_id or member.id) == member.id
	end)
end

-- Returns the names of the voters by their state, and in `silent` those other than this node that do not respond.
local function count_voters(s, cluster, voters)
	local f = s.facts
	local found = { running = {}, starting = {}, stopped = {}, unreachable = {}, unresolved = {}, empty = {}, damaged = {},
		incomplete = {}, terminated = {}, moved = {}, silent = {} }
	for _, member in ipairs(voters) do
		local silent, state = clusters.silent(member, f.probes), advice.state_of_member(f, cluster, member)
		if quorum.has_moved(f, cluster, member) then
			state = "moved"
		elseif silent and own_member.is(f, member) then
			state = own_state(s)
		elseif silent and state ~= "empty" and state ~= "incomplete" and state ~= "terminated" then
			table.insert(found.silent, plan.who(member))
			if state == "running" then state = "starting" end
		end
		table.insert(found[state], plan.who(member))
	end
	return found
end

-- Without a responding etcd, the voters are unknown, and the listed instances stand in for them.
local function count_instances(s, found)
	local f = s.facts
	if not f.unlisted_host then table.insert(found[own_state(s)], f.me.id or "this node") end
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local state = instance.state == "dead" and "terminated" or advice.state_of_probe(f.probes[instance.id])
		if state == "running" then state = "starting" end
		if instance.id ~= f.inventory.self then table.insert(found[state], instance.id) end
	end
end

local function advise_recovery(s, found)
	local steps = { "Too few members have their data to regain quorum",
		found.empty[1] and "If their volumes are only unmounted, mount them" }
	if not s.diagnosing then return step_list.of(steps, ASK_DIAGNOSE) end
	return step_list.suffix(steps, s.lost and ". The steps to rebuild the cluster are below" or "")
end

-- The members are named if some others cannot be started.
local function stopped_members(found)
	local others = found.terminated[1] or found.damaged[1] or found.incomplete[1] or found.unresolved[1]
	return others and advice.names(found.stopped) or "the stopped members"
end

-- Like quorum_advice, this also returns whether the cause is unknown.
local function advise_return(f, cluster, found, count)
	local missing = missing_instances.advise_return(f, cluster)
	if found.stopped[1] and count == 1 then
		return "Start etcd on that node; no restore is needed while the node still has its data"
	elseif found.stopped[1] and count == 0 and (found.terminated[1] or found.empty[1]) then
		return { ("Start the service on %s if it is stopped, which loses nothing"):format(advice.names(found.stopped)),
			"If most voters have lost their data, the cluster still needs a recovery" }
	elseif found.stopped[1] then
		return { ("Start etcd on %s; %s"):format(stopped_members(found), NO_RESTORE),
			"If the service is already running there, read its log, and check the network and the firewall between the nodes" }
	elseif found.moved[1] then
		return { ("Restart %s with the registered peer URLs, which loses nothing"):format(advice.names(found.moved)),
			"If those addresses are gone, the cluster needs a recovery" }
	elseif missing then
		return missing
	elseif found.unresolved[1] then
		return advice.resolve(f, found.unresolved)
	elseif found.starting[1] and not found.unreachable[1] then
		return ("The cause is unknown: read the service's log on %s"):format(advice.names(found.starting)), true
	end
	return ("Check that the unreachable nodes and their etcd are running, then the network and the firewall between the "
		.. "nodes; %s"):format(NO_RESTORE)
end

local function quorum_advice(s, cluster, count, found)
	local f, majority = s.facts, clusters.majority(count)
	local alone = s.damaged and not cluster.members[2] and (f.desired or 1) == 1
	local after = s.after or f.supervised and s.turn and s.turn.plan
	if alone or after and after.action == "wait" and after.advice or health.discards_writes(f) then return nil end
	local may_return = #found.starting + #found.stopped + #found.unreachable + #found.unresolved + #found.moved
	local lost = found.empty[1] or found.damaged[1] or found.incomplete[1] or found.terminated[1]
	if lost and #found.running + may_return < majority then
		return advise_recovery(s, found)
	elseif #found.running >= majority then
		local read = "read etcd's log on each of them"
		return f.electing and { "retry in a few seconds: the cluster may be electing a leader", "If this persists, " .. read }
			or "Enough voters are running, and the cause is unknown: " .. read, true
	elseif missing_instances.are_scaled_away(f, cluster) then
		return missing_instances.advise_return(f, cluster)
	elseif s.diagnosing and f.electing and found.stopped[1] then -- it had no time to outlast an election
		return { "Start etcd on " .. stopped_members(found), "If it is already starting there, retry in a few seconds" }
	end
	local steps, unknown = advise_return(f, cluster, found, count)
	return step_list.of(steps, not s.diagnosing and ASK_DIAGNOSE), unknown
end

local function of_lost_quorum(s, cluster, add)
	local voters = clusters.voters(cluster)
	local count, found = #voters, count_voters(s, cluster, voters)
	local needed = count == 0 and "a majority of its voters" or count == 1 and "its only voter"
		or ("%d of its %d voters"):format(clusters.majority(count), count)
	local parts = { ("no quorum: %scluster %s needs %s for quorum"):format(
		count > 0 and ("%s reaches %d of %s, and "):format(advice.here(s.facts), #found.running, plan.count(count, "voter"))
			or "",
		plan.hex(cluster.id), needed) }
	if count == 0 then count_instances(s, found) end
	for _, group in ipairs { { "unreachable", found.silent }, { "terminated", found.terminated },
		{ "without data", found.empty }, { "damaged", found.damaged }, { "with incomplete data", found.incomplete },
		{ "at an unregistered peer URL", found.moved } } do
		if group[2][1] then table.insert(parts, ("%s: %s"):format(group[1], advice.names(group[2]))) end
	end
	local code = count <= 1 and health.is_single_node(s.facts) and "no-quorum/local" or "no-quorum"
	local step, unknown = quorum_advice(s, cluster, count, found)
	local problem = add(code, table.concat(parts, "; "), step)
	problem.symptom = unknown
	problem.expected = #found.running >= clusters.majority(count) or not tables.find(voters, "started", true)
end

-- Adds and returns the problem if there is a split brain.
local function of_split(f, add)
	if f.fork then return add("split-brain", f.fork.text .. " (split brain)", f.fork.advice) end
	if clusters.two_with_quorum(f) then
		local split = assert(plan.split_brain(f))
		return add("split-brain", split.fault, step_list.from(split))
	end
	local separate = {}
	for key, probe in pairs(f.probes) do separate[#separate + 1] = probe.data_set and key or nil end
	return separate[1] and add("split-brain",
		("split brain: etcd on %s has this node's cluster ID, but separate data"):format(advice.names(separate)),
		data_sets.ADVICE)
end

-- Returns the cluster of this node's or a peer's data if etcd is stopped on every node, so that no probe shows it.
local function stopped_cluster(f)
	local data = f.data_dir
	local unknown = not next(f.probes) or tables.any(f.probes, function(probe) return probe.verdict == "unknown" end)
	local id = data.state == "member" and not data.unused and data.cluster_id
		or (clusters.newest_incomplete(f) or {}).cluster_id
	return not unknown and id and { id = id, members = {} } or nil
end

-- A rejected probe or a blocked client port is no evidence of lost quorum. A replaced cluster is meant to have none.
local function of_quorum(s, state, add)
	local f, unseen = s.facts, nil
	for _, cluster in ipairs(f.clusters) do
		local probe = not cluster.quorum and clusters.unseen(f, cluster.id)
		if probe then
			unseen = true
			add("probe-failed/request", ("cluster %s may have quorum, but %s cannot verify it. The probe failed: %s")
				:format(plan.hex(cluster.id), advice.here(f), probe.why)).severity = "warning"
		end
	end
	local lost = s.lost or state.cluster or stopped_cluster(f)
	if not s.lost and (state.quorum or unseen) then return end
	if next(f.probes) and clusters.obstacle(f) then
		local problem = add("probe-failed/request", plan.no_cluster(f))
		problem.expected = tables.any(f.probes, function(probe) -- a server that stops breaks its handshakes off
			return clusters.is_rejected(probe) and (probe.client_connect_error or probe.peer_connect_error) == "refused"
		end)
	elseif lost and not (ports.hide_quorum(f) or f.successor or f.order) then
		of_lost_quorum(s, lost, add)
	end
end

---@type Detector
function quorum.detect(s, add)
	local f = s.probed
	local restore = s.facts and s.facts.unfinished_restore
	if restore then add("restore-unfinished", restore.detail, step_list.from(restore)) end
	if f and not of_split(f, add) and not tls.hides_quorum(f) then of_quorum(s, health.of(f), add) end
end

return quorum

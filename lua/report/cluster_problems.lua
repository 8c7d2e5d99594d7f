-- The problems of the cluster as a whole: its quorum, its data and its members. Pure.
-- SPDX-License-Identifier: MIT
local alarms = require "report.alarms"
local causes = require "report.causes"
local clusters = require "facts.clusters"
local data_sets = require "facts.data_sets"
local divergence = require "report.divergence"
local health = require "report.health"
local liveness = require "facts.liveness"
local members = require "report.members"
local plan = require "sdk.plan"
local stale_urls = require "facts.stale_urls"
local tables = require "util.tables"
local tls = require "report.tls"

local cluster_problems = {}

local names = causes.names

local function discards_writes(f)
	return (clusters.probe_at(f, f.me.peer_urls and f.me.peer_urls[1]) or {}).passed_over
end

-- Returns the other voters that do not respond, those whose node is up without data, how many do respond, and whether
-- a node refuses connections, as it does if its service is stopped.
local function missing_voters(f, voters)
	local found = { silent = {}, empty = {}, reached = 0, stopped = not f.me.running }
	for _, member in ipairs(voters) do
		local mine = clusters.at_my_address(member, f.me)
		local verdict = (clusters.probe_at(f, member.peer_urls[1]) or {}).verdict
		if not clusters.silent(member, f.probes) then
			found.reached = found.reached + 1
		elseif verdict == "waiting" or mine and f.data_dir.state == "empty" then
			table.insert(found.empty, plan.who(member))
		elseif not mine then
			table.insert(found.silent, plan.who(member))
			found.stopped = found.stopped or verdict == "refused"
		end
	end
	return found
end

local function quorum_advice(s, cluster, count, found)
	local f, majority = s.facts, clusters.majority(count)
	local alone = s.damaged and not cluster.members[2] and (f.desired or 1) == 1
	local after = s.after or f.supervised and s.turn and s.turn.plan
	if alone or after and after.action == "wait" and after.advice or discards_writes(f) then return nil end
	local more = s.lost and "" or ". If the data is lost, run `etcd-bootstrap diagnose`, which shows how to recover"
	local no_restore = "no restore is needed while a majority still has its data"
	if found.empty[1] and count - #found.empty < majority then
		return "Too few members have their data to regain quorum. If their volumes are only unmounted, mount them" .. more
	elseif found.reached >= majority then
		return (f.electing and "retry in a few seconds: the cluster may be electing a leader. If this persists, read"
			or "Enough voters are running. Read") .. " etcd's log on each of them for disk and peer connection errors"
	elseif f.electing and s.turn and not (s.supervisor or {}).own then -- `diagnose` had no time to outlast an election
		return "Start etcd on the stopped members. If they are already starting, retry in a few seconds"
	elseif count == 1 then
		return "Start etcd on that node; no restore is needed while the node still has its data" .. more
	elseif not found.stopped then
		return ("Check that the unreachable nodes and their etcd are running, then the network and the firewall between the "
			.. "nodes; %s%s"):format(no_restore, more)
	end
	return ("Start etcd on the stopped members; %s. If the service is already running there, read its log, and check the "
		.. "network and the firewall between the nodes%s"):format(no_restore, more)
end

---Returns whether this node knows of no other, so that a failure of its etcd is an outage.
---@param f Facts
---@return boolean
function cluster_problems.is_single_node(f)
	return (f.desired or 1) == 1
		and not tables.any(f.probes, function(probe) return not tables.contains(f.me.peer_urls, probe.peer_url) end)
end

local function of_lost_quorum(s, cluster, add)
	local voters = clusters.voters(cluster)
	local count, found = #voters, missing_voters(s.facts, voters)
	local needed = count == 0 and "a majority of its voters" or count == 1 and "its only voter"
		or ("%d of its %d voters"):format(clusters.majority(count), count)
	local detail = ("no quorum: %scluster %s needs %s for quorum%s%s"):format(
		count > 0 and ("this node reaches %d of %s, and "):format(found.reached, plan.count(count, "voter")) or "",
		plan.hex(cluster.id), needed, found.silent[1] and "; unreachable: " .. names(found.silent) or "",
		found.empty[1] and "; without data: " .. names(found.empty) or "")
	local problem = add("critical", "cluster", "no-quorum", detail, quorum_advice(s, cluster, count, found))
	problem.only_here = count <= 1 and cluster_problems.is_single_node(s.facts)
	problem.expected = found.reached >= clusters.majority(count) or not tables.find(voters, "started", true)
end

-- Returns whether there is a split brain.
local function of_split(f, add)
	if f.fork then return add("critical", "cluster", "split-brain", f.fork.text .. " (split brain)", f.fork.advice) end
	if clusters.two_with_quorum(f) then
		local split = assert(plan.split_brain(f))
		return add("critical", "cluster", "split-brain", split.reason:match "^(.-)%. %u", split.advice)
	end
	local separate = {}
	for key, probe in pairs(f.probes) do separate[#separate + 1] = probe.data_set and key or nil end
	return separate[1] and add("critical", "cluster", "split-brain",
		("split brain: etcd on %s has this node's cluster ID, but separate data"):format(names(separate)), data_sets.ADVICE)
end

-- Returns the cluster of this node's data if etcd is stopped on every node, so that no probe shows it.
local function stopped_cluster(f)
	local data = f.data_dir
	local unknown = not next(f.probes) or tables.any(f.probes, function(probe) return probe.verdict == "unknown" end)
	return not unknown and data.state == "member" and not data.unused and { id = data.cluster_id, members = {} } or nil
end

-- A rejected probe or a blocked client port is no evidence of lost quorum. A replaced cluster is meant to have none.
local function of_quorum(s, state, add)
	local f, unseen = s.facts, nil
	for _, cluster in ipairs(f.clusters) do
		local probe = not cluster.quorum and clusters.unseen(f, cluster.id)
		if probe then
			unseen = true
			add("warning", "cluster", "probe-failed", ("cluster %s may have quorum, but this node cannot verify it. The probe "
				.. "failed: %s"):format(plan.hex(cluster.id), probe.why))
		end
	end
	local lost = s.lost or state.cluster or stopped_cluster(f)
	if not s.lost and (state.quorum or unseen) then return end
	if next(f.probes) and clusters.obstacle(f) then
		local problem = add("critical", "cluster", "probe-failed", plan.no_cluster(f))
		problem.expected = tables.any(f.probes, function(probe) -- a server that stops breaks its handshakes off
			return clusters.is_rejected(probe) and (probe.client_connect_error or probe.peer_connect_error) == "refused"
		end)
	elseif lost and not (causes.hide_quorum(f) or f.successor or f.order) then
		of_lost_quorum(s, lost, add)
	end
end

local function of_data(f, add)
	if discards_writes(f) then
		add("critical", "node", "writes-discarded", "stop client writes: etcd reports healthy but discards them",
			not f.cluster and "stop etcd on every node and run etcd-bootstrap recover"
				or ("run etcd-bootstrap diagnose on the other nodes too. If only this node discards writes, stop its etcd and "
					.. "move %s/member away so that it rejoins. If several do, stop etcd on every node and run etcd-bootstrap "
					.. "recover on this one"):format(f.data_dir.path or "DATA_DIR"))
	end
	for _, cluster in ipairs(f.clusters) do
		for _, alarm in ipairs(alarms.kinds(cluster)) do
			add("critical", "cluster", "alarm", alarms.line(cluster, alarm), alarms.remedy(cluster, alarm))
		end
	end
	for _, line in ipairs(divergence.lines(f)) do add("warning", "cluster", "data-diverged", line) end
end

local function advise_repair(s, down)
	local all, stopped = {}, {}
	for i, status in ipairs(down) do
		local instance = status.probe.verdict == "refused" and clusters.instance(s.facts.inventory, status.member.instance)
		all[i], stopped[#stopped + 1] = plan.who(status.member), instance and instance.state == "live" and instance.id or nil
	end
	local start = stopped[1] and ("start the service on %s if it is stopped. Otherwise "):format(names(stopped)) or ""
	local advice = all[2] and "%sfind out why %s are unhealthy: run `etcd-bootstrap diagnose` on their nodes. %s"
		or "%sfind out why %s is unhealthy: run `etcd-bootstrap diagnose` on its node. %s"
	return advice:format(start, names(all), members.REPLACE)
end

-- Advises on the voters that are down for no known reason. What the coordinator waits for belongs to the same fault.
local function voter_advice(s, down)
	local f, dead, others = s.facts, {}, {}
	for _, status in ipairs(down) do
		local member = status.member
		local gone = members.is_gone(f, member)
		table.insert(gone and dead or others, gone and member or status)
	end
	local parts = { others[1] and advise_repair(s, others) }
	parts[#parts + 1] = dead[1] and members.advise_eviction(dead)
	local job = tables.find((s.supervisor or {}).jobs, "name", "membership") or {}
	local waits = job.condition == "waiting" and job.detail and not s.facts.paused
	return table.concat(parts, ". Also, ")
		.. (waits and ". This node is waiting: " .. table.concat({ job.detail, job.advice }, "; ") or "")
end

local function margin(state)
	return state.healthy ~= clusters.majority(state.voters) and "" or ". One more failure loses quorum"
end

local function name_of(member)
	return member.name ~= "" and member.name or plan.hex(member.id)
end

local function describe_voters(state)
	local down = {}
	for i, status in ipairs(state.down) do
		local name, why = name_of(status.member), status.health == "unknown" and status.probe.why or ""
		down[i] = why ~= "" and ("%s cannot be probed (%s)"):format(name, why) or ("%s is %s"):format(name, status.health)
	end
	return ("only %d of %d voters %s healthy: %s%s"):format(state.healthy, state.voters,
		state.healthy == 1 and "is" or "are", names(down), margin(state))
end

-- Returns false for a voter that may still be starting, or whose instance is being replaced.
local function has_failed(f, status)
	local member = status.member
	local state = (clusters.instance(f.inventory, member.instance) or {}).state
	local replaced = state == "leaving" or f.cluster and liveness.dead(member, f.inventory, f.cluster)
	return member.started and not clusters.is_etcd(status.probe) and not replaced
end

-- Adds the voters that are down, unless each has a listed cause: its peer URL is in `blocked`, a handshake fails, or
-- it has quorum and so is unhealthy because of an alarm or its data.
local function of_voters(s, state, blocked, add)
	local f = s.facts
	local unexplained = tables.filter(state.down, function(status)
		return not blocked[status.probe.peer_url] and status.probe.verdict ~= "quorum" and not tls.failure(status.probe)
	end)
	if not unexplained[1] then return end
	local others = tables.filter(unexplained, function(status)
		return status.member.id ~= f.data_dir.member_id and not clusters.at_my_address(status.member, f.me)
	end)
	local problem = add("warning", "cluster", "member-down", describe_voters(state), others[1] and voter_advice(s, others))
	problem.only_here, problem.key = not others[1], ""
	for _, status in ipairs(state.down) do problem.key = ("%s %s"):format(problem.key, status.member.id) end
	-- During a bootstrap, a voter may start between its own probe and the reading of the member list.
	local bootstrapping = tables.any(state.down, function(status) return not status.member.started end)
	problem.expected = bootstrapping or f.maintenance and not state.down[2]
		or not tables.any(state.down, function(status) return has_failed(f, status) end)
end

local function of_size(f, state, add)
	local learner, advice = members.stuck_learner(f)
	if learner then
		add("warning", "cluster", "learner-stuck", learner, advice).expected = true
		return
	end
	if state.down[1] or state.voters >= (f.desired or 0) then return end
	local idle = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		if clusters.counts_in(instance) and not instance.member then table.insert(idle, instance.id) end
	end
	local joining = #state.cluster.members > state.voters
	local problem = add("warning", "cluster", "too-few-voters",
		("the cluster has only %d of %d desired voters%s"):format(state.voters, f.desired, margin(state)),
		joining and "a learner has yet to be promoted. If that lasts, run `etcd-bootstrap diagnose` on its node"
			or (idle[1] and ("start the service on %s"):format(names(idle)) or "start a new node")
			.. ". If a node is running but does not join, run `etcd-bootstrap diagnose` on it")
	problem.expected = joining or idle[1] ~= nil
end

-- A provider's list may trail a new member. A copy of a member's disk does not belong in the cluster at all.
local function of_list(f, add)
	if f.twin then return end
	local unlisted = tables.filter(f.cluster and f.inventory and clusters.unlisted_voters(f) or {}, function(name)
		return not assert(tables.find(f.cluster.members, "name", name)).instance
	end)
	if not unlisted[1] then return end
	local problem = add("warning", "node", "member-unlisted",
		("this node's instance list lacks %s of cluster %s: %s"):format(plan.count(#unlisted, "running voter"),
			plan.hex(f.cluster.id), names(unlisted)),
		"make the policy key `discover` list every member, or run `etcd-bootstrap leave` on a node that is to go")
	problem.expected = f.inventory.lag > 0
end

---Adds the problems that the facts show.
---@param s Situation
---@param add AddProblem
function cluster_problems.add(s, add)
	local f = assert(s.facts)
	local state = health.of(f)
	local split = of_split(f, add)
	if not split and not tls.hides_quorum(f) then of_quorum(s, state, add) end
	of_data(f, add)
	for _, stale in ipairs(stale_urls.of(f)) do add("warning", "cluster", "peer-url-stale", stale.detail, stale.advice) end
	local blocked = not (s.host or {}).foreign and causes.of_ports(f, add) or {}
	if f.partial_list and f.partial_list.foreign then
		add("critical", "node", "foreign-cluster", f.partial_list.foreign:match "^(.*)%. (Remove .*)$")
	elseif f.partial_list and f.partial_list.doubt then
		local doubt = assert(f.partial_list.doubt)
		add("warning", "node", "member-unlisted", doubt.detail, doubt.advice).expected = f.inventory.lag > 0
	elseif state.quorum and not split and not f.successor then
		of_voters(s, state, blocked, add)
		of_size(f, state, add)
		of_list(f, add)
	end
end

return cluster_problems

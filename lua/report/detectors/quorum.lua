-- Detects a split brain, lost quorum, and probes that cannot show whether there is quorum. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local clusters = require "facts.clusters"
local data_sets = require "facts.data_sets"
local health = require "report.health"
local plan = require "sdk.plan"
local ports = require "report.detectors.ports"
local tables = require "util.tables"
local tls = require "report.tls"

local quorum = {}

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
	if alone or after and after.action == "wait" and after.advice or health.discards_writes(f) then return nil end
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

local function of_lost_quorum(s, cluster, add)
	local voters = clusters.voters(cluster)
	local count, found = #voters, missing_voters(s.facts, voters)
	local needed = count == 0 and "a majority of its voters" or count == 1 and "its only voter"
		or ("%d of its %d voters"):format(clusters.majority(count), count)
	local detail = ("no quorum: %scluster %s needs %s for quorum%s%s"):format(
		count > 0 and ("this node reaches %d of %s, and "):format(found.reached, plan.count(count, "voter")) or "",
		plan.hex(cluster.id), needed, found.silent[1] and "; unreachable: " .. advice.names(found.silent) or "",
		found.empty[1] and "; without data: " .. advice.names(found.empty) or "")
	local code = count <= 1 and health.is_single_node(s.facts) and "no-quorum/local" or "no-quorum"
	local problem = add(code, detail, quorum_advice(s, cluster, count, found))
	problem.expected = found.reached >= clusters.majority(count) or not tables.find(voters, "started", true)
end

-- Returns whether there is a split brain.
local function of_split(f, add)
	if f.fork then return add("split-brain", f.fork.text .. " (split brain)", f.fork.advice) end
	if clusters.two_with_quorum(f) then
		local split = assert(plan.split_brain(f))
		return add("split-brain", (advice.split(split.reason)), split.advice)
	end
	local separate = {}
	for key, probe in pairs(f.probes) do separate[#separate + 1] = probe.data_set and key or nil end
	return separate[1] and add("split-brain",
		("split brain: etcd on %s has this node's cluster ID, but separate data"):format(advice.names(separate)),
		data_sets.ADVICE)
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
			add("probe-failed/request", ("cluster %s may have quorum, but this node cannot verify it. The probe "
				.. "failed: %s"):format(plan.hex(cluster.id), probe.why)).severity = "warning"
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
	if f and not of_split(f, add) and not tls.hides_quorum(f) then of_quorum(s, health.of(f), add) end
end

return quorum

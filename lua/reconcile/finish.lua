-- finish.lua - after etcd's start: what is still to be done until this machine's etcd is a voter of
-- a working cluster.  Rows 3 to 5 of the decision table are told, not done: they want etcd stopped.
-- Pure: facts -> plan.
-- SPDX-License-Identifier: MIT
local alive = require "facts.liveness"
local facts = require "facts.clusters"
local health = require "report.health"
local identity = require "facts.identity"
local net = require "core.net"
local plan = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

local finish = {}

local function fail(fault, remedy)
	return plan.of("fail", ("%s; %s"):format(fault, remedy), { fault = fault })
end

-- Whether this machine's etcd is in a founding that has not had quorum.  A cluster that was stopped in its first
-- seconds says so as well; then the log tells.
local function founding(f, probe)
	if f.data_dir.used or f.data_dir.blank then return f.data_dir.blank == true end
	if probe.verdict ~= "no-quorum" or f.data_dir.state ~= "member" then return probe.verdict == "founding" end
	-- A restored database has a cluster version from the start, so only the members show that there was no quorum yet.
	return probe.members ~= nil and not tables.find(probe.members, "started", true)
end

-- Rows 3 and 4: the working cluster is not, or no longer, this etcd's.  An etcd whose own cluster has had quorum would
-- be started on the same data again, so it is not to be stopped for another cluster: its own may be electing a leader.
local function out_of_place(f, probe)
	if f.successor then return plan.replaced(f) end
	local cluster, restore = f.cluster, f.unfinished_restore
	if restore and restore.here then
		return plan.wait(restore.detail, { warn = true, advice = step_list.from(restore), cause = "restore-unfinished" })
	end
	if not cluster then return end
	if cluster.id ~= probe.cluster_id and f.fork then
		return plan.wait(("split brain: local etcd belongs to cluster %s, which has no quorum, while its fork %s has quorum")
			:format(plan.hex(probe.cluster_id), plan.hex(cluster.id)),
			{ warn = true, advice = { f.fork.advice }, cause = "split-brain" })
	elseif cluster.id ~= probe.cluster_id and not founding(f, probe) then
		return plan.wait(("possible split brain: local etcd belongs to cluster %s, which has no quorum, while cluster %s "
			.. "has quorum. Stop etcd in the cluster that the clients do not use, and "
			.. "keep its data"):format(plan.hex(probe.cluster_id),
			plan.hex(cluster.id)), { warn = true, advice = { plan.rejoin_advice(f.data_dir, cluster.id, f) } })
	elseif cluster.id ~= probe.cluster_id then
		return fail(("local etcd belongs to cluster %s, but cluster %s has quorum"):format(plan.hex(probe.cluster_id),
			plan.hex(cluster.id)), "to join that cluster, restart the service that runs etcd on this node")
	end
	if cluster.strong and f.data_dir.member_id and not facts.listed(cluster, f.data_dir.member_id) then
		return fail(("local member %s was removed from cluster %s"):format(plan.hex(f.data_dir.member_id),
			plan.hex(cluster.id)), "restart the service that runs etcd on this node to rejoin")
	end
end

-- A copy of a member's disk that was started while the original was unreachable. Once it connects, it votes in the
-- original's name and publishes its own client URLs.
local function duplicate(f, probe)
	local id = f.data_dir.member_id
	local member = probe.members and probe.members[2] and facts.find(probe.members, id)
	if not member or not facts.moved(member, f.me, f.inventory and f.inventory.resolved) then return end
	local original = facts.probe_at(f, member.peer_urls[1])
	if not original or original.member_id ~= id or original.verdict ~= "quorum" then return end
	if original.client_url == probe.client_url and not original.cluster_version then return end -- that was this etcd
	if identity.is_local(net.url(original.peer_url).host) then return end
	return fail(("member %s is also running at %s, so this node's data is a copy of its disk"):format(plan.hex(id),
		original.peer_url), "stop the service on this node")
end

-- Row 5, as far as it shows while etcd runs: the founding waits for machines that will not come.
local function unfinished(f, probe)
	if not founding(f, probe) or f.cluster or facts.two_with_quorum(f) then return end
	local blank = f.data_dir.blank
	local gone, hopeless = alive.lost(f, blank and f.data_dir.founders or probe.members, probe.cluster_id)
	if not hopeless then return end
	if blank then
		return fail(("cluster %s was lost before local etcd received any data"):format(plan.hex(probe.cluster_id)),
			"restart the service that runs etcd on this node, so that it counts as empty")
	end
	return plan.of("fail", ("the bootstrap of cluster %s cannot complete: too many initial members (%d of %d) are "
		.. "gone or have lost their data. To bootstrap again, restart the service that runs etcd on this node"):format(
		plan.hex(probe.cluster_id), gone, #probe.members))
end

-- A learner is promoted; one that is not in sync yet is tried again.
local function promote(f, probe)
	local member = f.cluster and probe.member_id and facts.find(f.cluster.members, probe.member_id)
	if not member then
		return plan.wait("local etcd is a learner, and no voter of its cluster is reachable to promote it; run "
			.. "etcd-bootstrap status to see which members are down")
	end
	return plan.of("promote", ("local member %s is a running learner; promoting it to a voter"):format(
		plan.hex(member.id)), { member = member.id })
end

-- Why this machine's etcd is not seen to run.
local function silence(f, probe)
	if not probe then
		return f.inventory_why or "this node's address is unknown. Set the policy key `etcd.address` to a type of "
			.. "address that this instance has, such as private_v4"
	end
	if probe.verdict == "waiting" then return "etcd-bootstrap has not started etcd yet; see the service's log "
		.. "for the reason" end
	return probe.verdict == "refused" and not probe.incomplete and "connection refused at " .. probe.peer_url or probe.why
end

-- A voter that calls itself healthy, which etcd does after a read that a quorum has agreed to, and whose
-- gateway gives no list: the peer port's will do.
local function healthy_voter(f, probe)
	local data = f.data_dir
	if not probe.healthy or data.cluster_id and data.cluster_id ~= probe.cluster_id then return false end
	local id = probe.member_id or data.member_id -- a list tells who answered by its address, not by a host name
	local member = id and facts.find(probe.members or {}, id)
	return member and member.started and not member.learner and (not data.member_id or data.member_id == id)
end

-- Where the other members look for this machine's etcd in vain, as they do when all were restarted with another port at
-- once -> what to add to a reason, what to do
local function sought_elsewhere(f, probe)
	local member = probe.members and facts.voters(probe)[2] and facts.find(probe.members, f.data_dir.member_id)
	if not member or not facts.moved(member, f.me, f.inventory and f.inventory.resolved) then return "" end
	return (". Its peers cannot connect, because its registered peer URL is %s, but it now uses %s"):format(
		table.concat(member.peer_urls, ","), table.concat(f.me.peer_urls, ",")),
		{ "if most peer URLs changed at once, restart all nodes with their old URLs, then move to the new URLs one node at "
			.. "a time",
			"If the old addresses are gone, run `etcd-bootstrap recover` instead, only on the node with the newest data" }
end

-- The other members have quorum without this one. A stalled disk, a blocked link and a WAL from another time all look
-- like that.
local function apart(f, probe)
	return plan.wait(("local etcd is running but not healthy, although cluster %s has quorum"):format(
		plan.hex(probe.cluster_id)), { symptom = true,
			advice = { "the cause is unknown: read etcd's log", ("If this disk was restored from a volume snapshot%s (and only "
				.. "then), stop the service, move %s/member away and start the service")
				:format(f.data_dir.state == "hidden" and ", or its member was removed" or "", f.data_dir.path or "DATA_DIR") } })
end

-- A starting etcd responds to clients only once it has had quorum. Just after losing it, etcd does not respond either,
-- but its members show the loss: starting one took quorum, and too few of them respond to elect a leader.
local function lack_of_quorum(f, probe, established)
	local voters, unreachable = facts.voters { members = probe.members or {} }, {}
	for _, member in ipairs(voters) do
		local name = member.name ~= "" and member.name or plan.who(member)
		if facts.silent(member, f.probes) then table.insert(unreachable, name) end
	end
	local needed = facts.majority(#voters)
	local lost = probe.serving or tables.find(voters, "started", true) and #voters - #unreachable < needed
	if not established and (founding(f, probe) or not lost) then return "has no quorum yet" end
	if facts.obstacle(f) then return "cannot be reached from this node: " .. facts.obstacle(f) end
	table.sort(unreachable)
	return ("has lost quorum: %d of its %s must run%s"):format(needed, plan.count(#voters, "voter"),
		unreachable[1] and "; unreachable: " .. table.concat(unreachable, ", ") or "")
end

---@param f Facts
---@param known {established: boolean?}?  established: this etcd process has had quorum
---@return Plan  `start` says that nothing is left to do
function finish.decide(f, known)
	local probe = facts.probe_at(f, f.me.peer_urls[1])
	local voter = probe and healthy_voter(f, probe)
	local blocked = probe and not facts.proves_quorum(probe) and health.blocked_clients(f)
	if blocked then return blocked end
	if not probe or not voter and not facts.is_etcd(probe) then
		local rejected = probe and facts.is_rejected(probe)
		return plan.wait((rejected and "cannot query local etcd: " or "local etcd is not responding yet: ")
			.. silence(f, probe))
	end
	local wrong = out_of_place(f, probe) or duplicate(f, probe) or unfinished(f, probe)
	if wrong then return wrong end
	if probe.verdict == "learner" then return promote(f, probe) end
	if voter or probe.verdict == "quorum" then
		return plan.of("start", ("local etcd is a voter of cluster %s, which has quorum"):format(
			plan.hex(probe.cluster_id)))
	end
	if probe.passed_over then
		return plan.wait(("local etcd reports healthy, but silently ignores new writes because its WAL was truncated before "
			.. "entry %d; stop client writes. `etcd-bootstrap status` shows the next step"):format(probe.passed_over),
			{ cause = "writes-discarded" })
	end
	if f.cluster then return apart(f, probe) end
	local more, advice = sought_elsewhere(f, probe)
	return plan.wait(("local etcd is running, but cluster %s %s%s"):format(plan.hex(probe.cluster_id),
		lack_of_quorum(f, probe, known and known.established), more), { advice = advice })
end

return finish

-- Rules for a node whose data directory is in use or not empty.  Each returns a plan, or nil if it does not apply.
-- policies/steady.lua tries them in the order of this file.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local data = {}

local function identity(dir)
	return ("the data directory belongs to member %s of cluster %s"):format(plan.hex(dir.member_id),
		plan.hex(dir.cluster_id))
end

---etcd is already running: refreshes the outputs, provided that it uses this data directory.
---@param f Facts
---@return Plan?
function data.running(f)
	local running, dir = f.me.running, f.data_dir
	if not running then return nil end
	if dir.state == "empty" then
		return plan.of("fail", ("etcd is running on this node, but its data directory is empty (%s). If the data was "
			.. "deleted, take a backup now, before etcd exits. Otherwise correct the policy key etcd.data_dir")
			:format(dir.path), {
				advice = { "check the policy key etcd.data_dir; if the data was deleted, take a backup now, then restart one node "
					.. "at a time" },
			})
	end
	local same = dir.state == "member"
		and (running.cluster_id == nil or running.cluster_id == dir.cluster_id)
		and (running.member_id == nil or running.member_id == dir.member_id)
	if same or dir.state == "hidden" then
		local split = facts.split_brain(f) and not f.fork and plan.split_brain(f) -- an adoption must not go on
		return split or plan.of("start", "etcd is already running on this node")
	end
	if dir.state == "unknown" then
		return plan.of("fail", "etcd is running on this node, but its data directory cannot be read: " .. dir.why)
	end
	local advice = dir.state == "damaged" and not dir.misconfigured and "take a backup before you stop that etcd"
		or "stop the running etcd, or set the policy key etcd.data_dir to the directory that it uses"
	return plan.of("fail", ("the etcd running on this node does not match the data in %s%s"):format(
		dir.path or "etcd.data_dir", dir.why ~= "" and ": " .. dir.why or "; " .. advice), { advice = { advice } })
end

---Waits for another process to release the database.  A second etcd would block on the lock forever.
---@param f Facts
---@return Plan?
function data.locked(f)
	if not f.data_dir.locked or f.me.running then return nil end
	local database = ("%s/member/snap/db"):format(f.data_dir.path)
	local own = {}
	for _, probe in pairs(f.probes) do own = probe.peer_url == f.me.peer_urls[1] and probe or own end
	if own.code == "tls" or own.peer_tls or own.client_tls then
		return plan.wait("etcd appears to be running on this node, but TLS connections to it fail",
			{ advice = { "leave etcd running, and correct the certificates or the TLS settings: " .. own.why } })
	end
	local likely = own.verdict == "refused" and "is still starting, or that listens only on other addresses, as a "
		.. "distribution's etcd.service does on localhost (`ss -ltnp`)" or "is still starting, or is overloaded or hung"
	return plan.wait(("another process has locked %s, and no etcd responds at %s. Waiting for the lock; if this persists, "
		.. "find the process with `fuser`"):format(database, f.me.peer_urls[1] or "this node's ports"),
		{ advice = { ("find the process that has %s open (fuser, lslocks). It is probably an etcd that %s")
			:format(database, likely) } })
end

local function damage_advice(f)
	local dir, damaged = f.data_dir, f.damaged or {}
	if damaged.rejoin then
		return { ("this node's cluster was replaced. To move the damaged data aside and join, run `%s`")
			:format(damaged.rejoin) }
	end
	local first = "first rule out a wrong etcd.data_dir or an unmounted volume. Then "
	if facts.split_brain(f) then return { "leave the data in place until only one cluster has quorum" } end
	if not f.cluster then
		return { first .. "leave the data in place until the other members have quorum again",
			"If they cannot regain it, run `etcd-bootstrap recover` on another member or restore a backup" }
	end
	local repairable = not dir.misconfigured
	if (damaged.cluster_id or f.cluster.id) ~= f.cluster.id then
		repairable = false
		first = ("this data is from cluster %s, which may have writes that the running cluster %s lacks. Find out which of "
			.. "the two to keep. Only if that is the running one, "):format(plan.hex(damaged.cluster_id),
			plan.hex(f.cluster.id))
	end
	return { ("%s%smove %s/member away (do not delete it), along with any separate WAL directory, so that this node "
		.. "rejoins"):format(first, repairable and "run `etcd-bootstrap repair`, or " or "", dir.path) }
end

---Leaves damaged data to an operator.
---@param f Facts
---@return Plan?
function data.damaged(f)
	local dir = f.data_dir
	if dir.state ~= "damaged" then return nil end
	return plan.of("fail", ("the data in %s is damaged or unusable: %s (see the runbook damaged-data.md)")
		:format(dir.path, dir.why), { advice = damage_advice(f) })
end

-- Each change is tried once, because a failure must not keep intact data from starting.
local function follow_address(f, member)
	local change = ("this node's peer URL changed from %s to %s"):format(table.concat(member.peer_urls, ","),
		table.concat(f.me.peer_urls, ","))
	if f.me.uncovered then
		return plan.of("start", ("this node's new peer URL %s is not registered: %s"):format(
			table.concat(f.me.peer_urls, ","), f.me.uncovered), { warn = true, advice = { f.me.uncovered } })
	elseif member.learner and not facts.last_attempt(f, "remove", member.id) then
		-- Some etcd versions turn a learner into a voter when it is updated.
		return plan.of("remove", ("%s; removing this learner to add it again with the new URL"):format(change),
			{ member = member.id, own = true })
	elseif not member.learner and not facts.last_attempt(f, "update", member.id) then
		return plan.of("update", ("%s; updating member %s"):format(change, plan.hex(member.id)), { member = member.id })
	end
end

---Starts a current member, after updating its peer URL if that changed.
---@param f Facts
---@return Plan?
function data.listed(f)
	local dir, cluster = f.data_dir, f.cluster
	if dir.state ~= "member" or not cluster or cluster.id ~= dir.cluster_id then return nil end
	local member = facts.find(cluster.members, dir.member_id)
	if not member or f.successor then return nil end
	return facts.address_changed(f, member) and follow_address(f, member)
		or plan.of("start", identity(dir) .. ", which has quorum")
end

---Moves the data aside once a majority confirms that its member was removed.
---@param f Facts
---@return Plan?
function data.removed(f)
	local dir, cluster = f.data_dir, f.cluster
	if dir.state ~= "member" or not cluster or cluster.id ~= dir.cluster_id then return nil end
	if not cluster.strong or facts.listed(cluster, dir.member_id) or f.successor then return nil end
	return plan.of("aside", ("member %s was removed from cluster %s; moving its data aside to rejoin"):format(
		plan.hex(dir.member_id), plan.hex(cluster.id)))
end

local function contains(ids, wanted)
	for _, id in ipairs(ids or {}) do
		if id == wanted then return true end
	end
	return false
end

---Handles data of another cluster than the one with quorum.
---@param f Facts
---@return Plan?
function data.other_cluster(f)
	local dir, cluster = f.data_dir, f.cluster
	if f.successor and not dir.unused then return plan.replaced(f) end -- old members must not regain quorum
	if dir.state ~= "member" or not cluster or cluster.id == dir.cluster_id then return nil end
	local own, live = plan.hex(dir.cluster_id), plan.hex(cluster.id)
	if dir.unused then
		local what = dir.blank and "this node's data directory never received anything from cluster %s"
			or "this node's data is from a bootstrap of cluster %s that never had quorum"
		return plan.of("aside", ("%s; moving it aside to join cluster %s"):format(what:format(own), live))
	end
	local has_run, restore = contains(f.journal.clusters, dir.cluster_id), f.unfinished_restore
	if restore and restore.here then
		return plan.of(has_run and "start" or "fail", ("%s; %s"):format(restore.detail, restore.advice),
			{ warn = true, advice = plan.steps(restore) })
	end
	local advice = plan.rejoin_advice(dir, cluster.id, f)
	if has_run then -- a stray cluster must not keep the real one down while that reboots
		return plan.of("start", ("possible split brain: this node is a member of cluster %s, but cluster %s has quorum; "
			.. "starting etcd anyway. Find out which cluster the clients use, and stop the other one"):format(own, live),
			{ warn = true, advice = { advice } })
	end
	if not contains((f.ancestry or {})[dir.cluster_id], cluster.id) then
		advice = ("mount the right volume, or move %s/member away and restart the service"):format(dir.path)
	end
	return plan.of("fail", ("the data in %s belongs to cluster %s, but the running cluster is %s; %s"):format(dir.path,
		own, live, advice), { advice = { advice } })
end

---Moves the data of a bootstrap or a join aside if that can never reach quorum.  Such data holds no writes.
---@param f Facts
---@return Plan?
function data.abandoned(f)
	local dir = f.data_dir
	if dir.state ~= "member" or not dir.unused or f.cluster or facts.split_brain(f) then return nil end
	local id = plan.hex(dir.cluster_id)
	if dir.claim then
		return plan.of("aside", ("etcd was killed while bootstrapping cluster %s and left an empty WAL; moving it aside to "
			.. "retry"):format(id))
	end
	local certain = facts.abandoned(f)
	local lost = certain or facts.abandoned(f, { assume_settled = true })
	if not lost then return nil end
	local what = dir.blank and "cluster %s was lost before this node received any data"
		or "the bootstrap of cluster %s can never finish"
	local reason = ("%s: %d of its %s %s gone or without data"):format(what:format(id), lost,
		plan.count(#dir.founders, "node"), lost == 1 and "is" or "are")
	if certain then return plan.of("aside", ("%s; moving this node's unused data aside to start over"):format(reason)) end
	-- Once started, etcd would lock the data that is about to be moved.
	return plan.wait(("%s. This node starts over once the provider's instance list has been unchanged for %g s")
		:format(reason, f.inventory.lag))
end

---Starts any other intact data, and lets Raft decide.
---@param f Facts
---@return Plan?
function data.intact(f)
	local dir = f.data_dir
	if dir.state ~= "member" then return nil end
	for _, cluster in ipairs(f.clusters) do
		local member = cluster.id == dir.cluster_id and facts.find(cluster.members, dir.member_id)
		if member and f.electing and not f.me.uncovered and facts.address_changed(f, member) then
			return plan.wait(("this node's peer URL changed; waiting for a leader election in cluster %s before updating the "
				.. "member list"):format(plan.hex(cluster.id)))
		elseif member then
			return plan.of("start", identity(dir) .. ", confirmed by its member list")
		end
	end
	if f.twin then -- as soon as the network healed, both would vote as one member
		local advice = ("if this disk is a copy, move %s/member away, and the state directory (`state_dir`) too; "
			.. "otherwise start another member, or repair the network"):format(dir.path)
		return plan.wait(("member %s may still be running at %s, and no member responds to show that it has stopped")
			:format(plan.hex(dir.member_id), f.twin), { advice = { advice } })
	end
	return plan.of("start", identity(dir) .. "; starting without confirmation from other members")
end

---Waits for a data directory that cannot be read, since it may hold data.
---@param f Facts
---@return Plan?
function data.unreadable(f)
	if f.data_dir.state ~= "unknown" then return nil end
	local advice = f.data_dir.advice
	if advice then return plan.wait(("%s. %s"):format(f.data_dir.why, advice), { advice = plan.steps(f.data_dir) }) end
	return plan.wait("cannot read the data directory: " .. f.data_dir.why,
		{ advice = { ("Check that the data directory %s is mounted and readable by the service's user")
			:format(f.data_dir.path) } })
end

return data

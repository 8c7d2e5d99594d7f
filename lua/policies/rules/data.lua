-- data.lua - rows 0 to 6 of the decision table: a machine whose disk holds something.  Pure.
-- SPDX-License-Identifier: MIT
local alive = require "sdk.facts.liveness"
local facts = require "sdk.facts.clusters"
local plan = require "sdk.plan"

local rows = {}

local STOP_IT <const> = "stop the etcd that runs here, or set etcd.data_dir to the directory of its data"
local SAVE_IT <const> = "set etcd.data_dir to the directory of its data; where somebody has removed that, take a "
	.. "backup before anything else, then restart one machine after the other"

function rows.row_0_running(f)
	local running, data = f.me.running, f.data_dir
	if not running then return end
	if data.state == "empty" then
		return plan.of("fail", "an etcd answers on this machine's own ports, yet its data directory is empty: "
			.. "it keeps its data elsewhere, or somebody has removed the data, which is lost when this etcd ends",
			{ advice = SAVE_IT })
	end
	if data.state == "hidden" then return plan.of("start", "etcd runs here already") end
	local same = data.state == "member"
		and (running.cluster_id == nil or running.cluster_id == data.cluster_id)
		and (running.member_id == nil or running.member_id == data.member_id)
	if same then return plan.of("start", "etcd runs here already, on this data") end
	return plan.of("fail", ("the etcd on this machine's own ports is not the one whose data is in %s%s"):format(
		data.path or "the data directory", data.why ~= "" and ": " .. data.why or ""), { advice = STOP_IT })
end

-- The lock alone does not say who has it: an etcd that is about to answer or that is being stopped, or
-- a tool.  Each of them ends sooner or later, and a second etcd would wait for the lock without end.
function rows.row_0_locked(f)
	local data = f.data_dir
	if not data.locked or f.me.running then return end
	return plan.wait(("another process holds the lock of %s/member/snap/db, and no etcd answers at %s: it may be an etcd "
		.. "that is starting or stopping, or a tool such as etcdutl; this goes on when the lock is released or etcd answers")
		:format(data.path, f.me.peer_urls[1] or "this machine's own ports"), {
			advice = ("find the process that has %s/member/snap/db open (fuser, lslocks), and wait until it ends, or stop it")
				:format(data.path) })
end

function rows.row_1_damaged(f)
	if f.data_dir.state ~= "damaged" then return end
	return plan.of("fail", ("the data in %s is damaged: %s; move it away by hand, and with the others' quorum this "
		.. "machine joins anew; without it see diagnose"):format(f.data_dir.path, f.data_dir.why), {
			advice = ("move %s/member away by hand (never delete it); while the other members have quorum, this machine "
				.. "then replaces its own member; without their quorum, the cluster must be restored, and this disk cannot be "
				.. "restored from"):format(f.data_dir.path) })
end

function rows.row_2_listed(f)
	local data, cluster = f.data_dir, f.cluster
	if data.state ~= "member" or not cluster or cluster.id ~= data.cluster_id then return end
	local member = facts.find(cluster.members, data.member_id)
	if not member then return end
	local moved = f.inventory and facts.moved(member, f.me, f.inventory.resolved)
	if moved and f.me.uncovered then
		return plan.of("start", ("the data is of member %s, listed at %s, which is not this machine's address any more; "
			.. "its peer URL is left as it is, because %s"):format(plan.hex(member.id), table.concat(member.peer_urls, ","),
			f.me.uncovered), { warn = true })
	end
	if moved and member.learner and not plan.tried(f, "remove", member.id) then
		return plan.of("remove", ("this machine's address changed to %s; a learner is removed and added again"):format(
			table.concat(f.me.peer_urls, ",")), { member = member.id, own = true })
	end
	if moved and not member.learner and not plan.tried(f, "update", member.id) then
		return plan.of("update", ("this machine's address changed from %s to %s"):format(
			table.concat(member.peer_urls, ","), table.concat(f.me.peer_urls, ",")), { member = member.id })
	end
	return plan.of("start", ("the data is of member %s, listed by the working cluster %s"):format(
		plan.hex(data.member_id), plan.hex(data.cluster_id)))
end

function rows.row_3_removed(f)
	local data, cluster = f.data_dir, f.cluster
	if data.state ~= "member" or not cluster or cluster.id ~= data.cluster_id or not cluster.strong then return end
	if facts.listed(cluster, data.member_id) then return end
	return plan.of("aside", ("member %s was removed from cluster %s: its data is moved aside, then this machine "
		.. "joins anew"):format(plan.hex(data.member_id), plan.hex(cluster.id)))
end

local function remembered(f, cluster_id)
	for _, id in ipairs(f.journal.clusters) do
		if id == cluster_id then return true end
	end
	return false
end

function rows.row_4_other_cluster(f)
	local data, cluster = f.data_dir, f.cluster
	if data.state ~= "member" or not cluster or cluster.id == data.cluster_id then return end
	if data.unused then
		return plan.of("aside", ("the data is of a founding of %s that never had quorum, and cluster %s works"):format(
			plan.hex(data.cluster_id), plan.hex(cluster.id)))
	end
	if remembered(f, data.cluster_id) then
		return plan.of("start", ("the data is of cluster %s, which this machine knows as its own, though cluster %s "
			.. "has quorum: one of the two should not be there; find out which, and stop it"):format(
			plan.hex(data.cluster_id), plan.hex(cluster.id)), { warn = true, advice = plan.to_join(data, cluster.id) })
	end
	return plan.of("fail", ("the data in %s belongs to cluster %s, the live cluster is %s: mount the right volume, "
		.. "or move this data away by hand"):format(data.path, plan.hex(data.cluster_id), plan.hex(cluster.id)), {
			advice = ("find out whose data this is: mount the right volume, or move %s/member away by hand and run again")
				:format(data.path) })
end

function rows.row_5_hopeless(f)
	local data = f.data_dir
	if data.state ~= "member" or not data.unused or f.cluster or facts.two_with_quorum(f) then return end
	if data.claim then
		return plan.of("aside", ("etcd was killed before it had saved anything for the founding of %s, and cannot "
			.. "start on the log that it left: that log is moved aside, and the founding is tried again"):format(
			plan.hex(data.cluster_id)))
	end
	local gone, hopeless = alive.lost(f, data.founders, data.cluster_id)
	if hopeless then
		return plan.of("aside", ("the founding of %s can never finish: %d of its %s are gone or empty"):format(
			plan.hex(data.cluster_id), gone, plan.count(#data.founders, "machine")))
	end
	-- Once started, its etcd would be in the way of what a later read of the list proves.
	if not f.inventory or facts.settled(f.inventory) then return end
	gone, hopeless = alive.lost(facts.once_settled(f), data.founders, data.cluster_id)
	if not hopeless then return end
	return plan.wait(("the founding of %s can never finish if the list of machines stays as it is for %g s: %d of its %s "
		.. "are gone or empty"):format(plan.hex(data.cluster_id), f.inventory.lag, gone,
		plan.count(#data.founders, "machine")))
end

-- Whether the cluster will take this machine's new address in a moment: it was its leader, say, and the others elect
-- another.  Started now, its member would stay listed where nobody reaches it.
local function soon_updated(f, member)
	return f.electing and f.inventory and not f.me.uncovered and facts.moved(member, f.me, f.inventory.resolved)
end

function rows.row_6_data(f)
	if f.data_dir.state ~= "member" then return end
	local data = f.data_dir
	local what = ("the data is of member %s of cluster %s"):format(plan.hex(data.member_id), plan.hex(data.cluster_id))
	for _, cluster in ipairs(f.clusters) do
		local member = cluster.id == data.cluster_id and facts.find(cluster.members, data.member_id)
		if member and soon_updated(f, member) then
			return plan.wait("this machine's address changed, and the cluster can take the new one once it has elected a leader")
		elseif member then
			return plan.of("start", what .. ", whose members list it")
		end
	end
	return plan.of("start", what .. "; no working cluster says otherwise")
end

function rows.row_unknown_data(f)
	if f.data_dir.state ~= "unknown" then return end
	return plan.wait("the data directory could not be read: " .. f.data_dir.why,
		{ advice = "see to the data directory: its owner, its mode, its mount" })
end

return rows

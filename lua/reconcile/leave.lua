-- leave.lua - this machine's member leaves its cluster, because a person wants it to: what is next
-- until the cluster lists it no more.  Whether etcd runs here does not matter, as long as the others
-- are a majority of what remains.  Pure: facts -> plan.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local plan = require "sdk.plan"

local leave = {}

-- Who this machine is: what its disk says, and where that cannot be seen, the etcd that answers here.
-- -> cluster id, member id
local function identity(f)
	local data, running = f.data_dir, f.me.running
	if data.state == "member" then return data.cluster_id, data.member_id end
	if data.state == "hidden" and running then return running.cluster_id, running.member_id end
end

local function unreadable(f)
	local state = f.data_dir.state
	if state ~= "damaged" and state ~= "unknown" then return end
	local path = f.data_dir.path
	local remedy = state == "damaged" and ("move %s/member away"):format(path) or "make that directory readable"
	return plan.of("fail", ("cannot read the member ID from %s: %s. To remove this member, %s, then run "
		.. "`etcd-bootstrap leave` again"):format(path, f.data_dir.why, remedy))
end

local function no_quorum(f)
	if f.cluster then return end
	return plan.wait("cannot leave: " .. plan.no_cluster(f), { waiting_for = plan.waiting_for(f) })
end

local function gone(cluster)
	return plan.of("standby", ("this node is not a member of cluster %s, so there is nothing "
		.. "more to remove"):format(plan.hex(cluster.id)))
end

-- A lost disk, or one that was only promised a slot: the slot at this machine's address goes, as in row 12.
local function without_data(f)
	local data = f.data_dir
	if data.state == "empty" and f.me.running then
		return plan.of("fail", ("cannot leave: etcd is running on this node, but its data directory is empty (%s); set "
			.. "etcd.data_dir in the policy to the directory that etcd uses"):format(data.path))
	elseif data.state == "empty" and data.locked then
		return plan.wait(("another process has locked %s/member/snap/db; waiting for that process to exit (fuser on that "
			.. "file shows its PID)"):format(data.path))
	end
	for _, member in ipairs(f.cluster.members) do
		if facts.is_mine(member, f.me, f.data_dir.claim) then
			if f.data_dir.state == "hidden" then
				return plan.of("fail", ("cannot leave: the local member ID is unknown, because etcd is stopped and the policy "
					.. "has `etcd.data_dir = false`. Start etcd and retry. If etcd cannot start, set that key to etcd's data "
					.. "directory and retry, or terminate this instance so that %s can be evicted"):format(plan.who(member)))
			end
			return plan.of("remove", ("removing this node's member %s, whose data directory is empty")
				:format(plan.who(member)), { member = member.id, own = true })
		end
	end
	return gone(f.cluster)
end

local function elsewhere(f, cluster_id)
	if f.cluster.id == cluster_id then return end
	return plan.of("fail", ("cannot leave: this node belongs to cluster %s, but a different cluster, %s, has quorum; run "
		.. "etcd-bootstrap diagnose"):format(plan.hex(cluster_id), plan.hex(f.cluster.id)))
end

---@param f Facts
---@return Plan  `standby` says that nothing is left to do
function leave.decide(f)
	local stop = plan.split_brain(f) or unreadable(f) or no_quorum(f)
	if stop then return stop end
	local cluster_id, member_id = identity(f)
	if not member_id then return without_data(f) end
	stop = elsewhere(f, cluster_id)
	if stop then return stop end
	local cluster = f.cluster
	if facts.listed(cluster, member_id) then
		return plan.of("leave", ("removing local member %s from cluster %s"):format(
			plan.hex(member_id), plan.hex(cluster.id)), { member = member_id, own = true })
	end
	if cluster.strong then return gone(cluster) end
	return plan.wait(("a majority of cluster %s has not yet confirmed the removal of member %s"):format(
		plan.hex(cluster.id), plan.hex(member_id)))
end

return leave

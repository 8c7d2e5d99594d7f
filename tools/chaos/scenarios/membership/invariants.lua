-- When the faults end, all nodes must form one cluster that has every acknowledged write. The kinds of violation:
--
--	lost    an acknowledged write is gone, or the cluster can never regain quorum
--	rivals  split brain
--	stuck   the cluster does not become healthy
--	ousted  the member of a live node was removed
--	amnesia a node ran etcd as the member of another node
--	evict   `evict` failed, or did more than remove members
--	void    LOSE has let the faults destroy a majority of the disks, so the seed proves nothing
--
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fleet = require "tools.chaos.fleet"
local http = require "core.http"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local settings = require "tools.chaos.settings"

local invariants = {}

local TIMEOUT = settings.BREAK and 40 or 120 -- seconds to converge in

-- The first node that responds decides.
local function check_writes(trial)
	for _, url in ipairs(trial.fleet:clients(trial.slots)) do
		local lost = trial.writer:missing(url)
		if lost and not lost[1] then return end
		if lost then
			local write = trial.writer.acked[lost[1]]
			trial:fail("lost", "%d of %d acknowledged writes are gone at %s; the first is %s, written to %s at %.2f s",
				#lost, trial.writer.count, url, lost[1], write.via, write.at - trial.began)
		end
	end
end

local function has_converged(trial)
	if trial.wrong then trial:fail("lost", "%s", trial.wrong) end
	local split = trial.writer:rivals()
	if split then trial:fail("rivals", "%s", split) end
	check_writes(trial)
	local healthy, reason = trial.fleet:is_converged(trial.slots)
	if not healthy and tostring(reason):find "two clusters" then trial:fail("rivals", "%s", reason) end
	if not healthy then return false, reason end
	for _, url in ipairs(trial.fleet:clients(trial.slots)) do
		local lost, message = trial.writer:missing(url)
		if not lost or lost[1] then return false, ("%s: %s"):format(url, message or #lost .. " writes are missing") end
	end
	return true
end

local function voters_listed_by(trial, node)
	local response = http.request { url = trial.world:peer(node.name) .. "/members", timeout = 2, proxy = false,
		tls = trial.world.tls }
	local members = response and response.status == 200 and json.decode(response.body)
	return lists.filter(type(members) == "table" and members or {}, function(member) return not member.isLearner end)
end

-- Returns why the cluster can never regain quorum: every member list has too many voters without a disk or a claim.
local function cause_of_death(trial)
	local has_disk, cause = {}, nil
	for _, node in ipairs(trial.slots) do
		local data = datadir.read(datadir.at(node.data, node.wal))
		has_disk[data.member_id or data.claim and data.claim.member_id or ""] = true
	end
	for _, node in ipairs(trial.slots) do
		local voters = voters_listed_by(trial, node)
		local left = #lists.filter(voters, function(member) return has_disk[tostring(member.id)] end)
		if left > #voters // 2 then return nil end
		cause = voters[1] and ("%s lists %d voters, of which %d have a disk"):format(node.name, #voters, left) or cause
	end
	return cause
end

-- Returns what etcd-bootstrap last logged on each node that has no etcd.
local function last_messages(trial)
	local lines = {}
	for _, node in ipairs(trial.slots) do
		local message = node.run and not fleet.etcd(node) and node.run:log():match ".*etcd%-bootstrap: ([^\n]*)"
		if message then table.insert(lines, ("\n    %s: %s"):format(node.name, message)) end
	end
	return table.concat(lines)
end

-- Returns the node of each member ID: the one that added it, or whose etcd ran with it. There must be only one.
local function member_owners(trial)
	local owners = {}
	for _, run in ipairs(trial.world.runs) do
		for _, pattern in ipairs { '"local%-member%-id":"(%x%x+)"', "membership changed: added member (%x+)" } do
			for id in run:log():gmatch(pattern) do
				owners[id] = owners[id] or trial.fleet.nodes[run.name]
				if owners[id].name ~= run.name and not settings.BREAK then -- BREAK waits for the loss that follows
					trial:fail("amnesia", "%s started as member %s of %s, without its data", run.name, id, owners[id].name)
				end
			end
		end
	end
	return owners
end

---(waits) Ends the faults, and waits for one healthy cluster with every acknowledged write.
---@param trial MembershipTrial
function invariants.check_convergence(trial)
	if trial.void then trial:fail("void", "%s", trial.void) end
	trial:heal()
	local converged, reason = trial:await(function() return has_converged(trial) end, TIMEOUT)
	if converged then return end
	local cause = cause_of_death(trial)
	if cause then trial:fail("lost", "the cluster is dead: %s", cause) end
	invariants.check_removals(trial)
	trial:fail("stuck", "%d s after the faults: %s%s", TIMEOUT, reason, last_messages(trial))
end

---Checks that the member of a live node was removed only by that node, and never by `evict`. Removing any other member
---cannot cost quorum.
---@param trial MembershipTrial
function invariants.check_removals(trial)
	local owners = member_owners(trial)
	for _, run in ipairs(trial.world.runs) do
		for id in run:log():gmatch "membership changed: removed member (%x+)" do
			local owner = owners[id]
			if owner and not owner.gone and (owner.name ~= run.name or lists.contains(trial.evictions, run)) then
				trial:fail("ousted", "%s removed member %s of the live node %s", run.name, id, owner.name)
			end
		end
	end
end

---(waits) Checks that `evict` has only removed members and has never crashed, and that it succeeds on the converged
---cluster.
---@param trial MembershipTrial
function invariants.check_evictions(trial)
	for _, run in ipairs(trial.evictions) do
		if run:exit() == 1 then trial:fail("evict", "evict failed on %s: %s", run.name, run:log()) end
		for change in run:log():gmatch "membership changed: ([^\n]*)" do
			if not change:find "^removed member" then trial:fail("evict", "evict on %s %s", run.name, change) end
		end
	end
	local last = trial.fleet:spawn(trial.slots[1], "evict")
	table.insert(trial.evictions, last)
	if last:exit() ~= 0 then
		trial:fail("evict", "evict exited with status %d on a healthy cluster: %s", last:exit(), last:log())
	end
end

return invariants

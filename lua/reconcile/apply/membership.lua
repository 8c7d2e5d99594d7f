-- membership.lua - one change of the members of a cluster: whom to ask for it, and what is written down before.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local task = require "core.task"
local claims = require "etcd.storage.claims"
local drill = require "standing.drill"
local facts = require "facts.clusters"
local gateway = require "etcd.gateway"
local journal = require "facts.journal"
local members = require "etcd.members"
local steps = require "reconcile.apply.history"

local membership = {}

local REMOVES = { remove = true, leave = true, retire = true }
local FAILED = {
	add = "cannot join cluster %s", remove = "cannot remove member %s", promote = "cannot promote learner %s",
	update = "cannot update the peer URL of member %s", leave = "cannot remove local member %s",
	retire = "cannot remove local member %s",
}
local DONE = {
	add = "added member %s to cluster %s", remove = "removed member %s from cluster %s",
	promote = "promoted learner %s in cluster %s", update = "updated the peer URL of member %s in cluster %s",
	leave = "removed local member %s from cluster %s", retire = "removed outgoing local member %s from cluster %s",
}
-- Seconds to wait after this node has left, or has removed its member that never started, as in a crash loop. Two
-- additions within a second get the same ID, and etcd rejects the second.
local REJOIN_DELAY = 2

-- Where to ask for a change -> client URLs, the probe of the member that leaves | nil
-- That one is asked last, since its etcd ends when it is no member any more.
local function endpoints(f, plan)
	local leaver = REMOVES[plan.action] and facts.answered({ id = plan.member }, f.probes, "quorum")
	local first, last = {}, {}
	for _, url in ipairs(f.cluster.endpoints) do
		table.insert(leaver and leaver.client_url == url and last or first, url)
	end
	return table.move(last, 1, #last, #first + 1, first), leaver or nil
end

-- How likely an etcd is to stay.  An instance that is not listed may have been deleted.
local function permanence(f, probe)
	local instance = facts.instance(f.inventory, probe.key)
	return not instance and 1 or instance.state == "leaving" and 0 or 2
end

local function better_heir(f, probe, heir)
	if permanence(f, probe) ~= permanence(f, heir) then return permanence(f, probe) > permanence(f, heir) end
	return (probe.applied or 0) > (heir.applied or 0)
end

-- (waits) Transfers leadership to the most up-to-date voter, preferably one that is listed and not leaving.  Returns
-- a message if that fails.
local function transfer(f, leaver, via)
	local heir
	for _, probe in pairs(f.probes) do
		local other = probe.verdict == "quorum" and probe.cluster_id == f.cluster.id and probe.member_id
			and probe.member_id ~= leaver.member_id and not probe.outvoted
		if other and (not heir or better_heir(f, probe, heir)) then heir = probe end
	end
	if not heir then return end
	local ok, why = members.transfer(via, leaver.client_url, heir.member_id)
	if not ok then return ("cannot transfer leadership to member %s: %s"):format(etcd.hex(heir.member_id), why) end
	log.info(("transferred leadership to member %s"):format(etcd.hex(heir.member_id)))
end

-- A removal that timed out may be applied later, so it is on the disk before it is asked for: this machine never
-- starts in a slot that it has asked to remove.
local function write_down(run, cluster_id, member_id)
	local kept = run.state:journal()
	if not journal.asked_remove(kept, cluster_id, member_id) then
		table.insert(kept.asked_remove, { cluster_id = cluster_id, member_id = member_id })
	end
	return run.state:save()
end

-- An empty disk is promised to the slot that it was just given.
local function claim(run, f, member_id)
	if f.data_dir.state ~= "empty" then return end
	local ok, why = claims.joined(run.place, f.cluster.id, member_id)
	if not ok then
		log.error(("etcd cannot start as new member %s, because the member ID could not be "
			.. "saved to disk: %s"):format(etcd.hex(member_id), why))
	end
end

-- (waits) Makes the change that the permit allows -> true | nil, message where this machine is in its way
---@param run Run
---@param turn Turn
---@return true|nil, string?
function membership.change(run, turn)
	local f, plan = turn.facts, turn.plan
	if REMOVES[plan.action] then
		local ok, why = write_down(run, f.cluster.id, plan.member)
		if not ok then
			return nil, ("member %s was not removed, because the state directory is not writable: %s")
				:format(etcd.hex(plan.member), why)
		end
	end
	local via = gateway.via(run, f.cluster)
	local leaver
	via.endpoints, leaver = endpoints(f, plan)
	local still_leads = leaver and leaver.leader == leaver.member_id and transfer(f, leaver, via)
	-- Removing the leader costs an election.  A leave may have a deadline; a retirement can wait.
	if still_leads and plan.action == "retire" then return steps.refused(run, still_leads, "quorum") end
	if still_leads then log.warn(still_leads .. "; removing the member anyway, which causes a leader election") end
	local done, member, code = members.change(turn.permit, plan.action, via)
	if not done then
		steps.note(run, plan, { ok = false, message = member })
		local subject = plan.action ~= "add" and plan.member or f.cluster.id
		steps.refused(run, ("%s: %s"):format(FAILED[plan.action]:format(etcd.hex(subject)), member), code)
		return nil
	end
	steps.note(run, plan, { ok = true, member = member })
	log.info("membership changed: " .. DONE[plan.action]:format(member and etcd.hex(member) or "unknown",
		etcd.hex(f.cluster.id)))
	steps.event(run, "change", plan)
	if plan.action == "add" and member then claim(run, f, member) end
	if plan.action == "add" then drill.share(run, f) end -- a registrar may run before etcd starts
	local rejoins_at_once = plan.action == "remove" and (facts.find(f.cluster.members, plan.member) or {}).started
	if plan.own and not rejoins_at_once then task.sleep(REJOIN_DELAY) end
	return true
end

return membership

-- disruption.lua - the steps around an operation that takes one member out of service for a moment.
-- facts/precondition.lua has the rules.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backoff = require "util.backoff"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local links = require "reconcile.observe.links"
local members = require "etcd.members"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local private = require "util.private"
local reprobe = require "reconcile.observe.reprobe"

local disruption = { CATCH_UP_TIMEOUT = 120 } -- seconds

local POLL_INTERVAL = 0.2 -- seconds
local SETTLE_TIMEOUT = 2 -- seconds for the followers to learn of a new leader
local RETRY_MEASUREMENT = 10 -- seconds
local RETRY_TRANSFER = { base = 15, cap = 300, jitter = 0 } -- seconds after a transfer that had to be undone

-- Why the leader could not step down, and when it tries again. The key is the state directory, which outlasts a reload.
local state_of = private()

local function postponed(run)
	local last = state_of(run.state)
	return task.now() < (last.retry_at or 0) and last.reason or nil
end

---(waits) Returns why a member must stay in service, or nil. The second result is true if waiting does not help.
---@param run Run
---@param f Facts
---@param what string  the operation, as a noun
---@param id Id?
---@return string?, boolean?
function disruption.obstacle(run, f, what, id)
	if f.paused then return plans.paused(f), true end
	if not f.cluster then return plans.no_cluster(f) end
	if precondition.leads(f, id) and #clusters.voters(f.cluster) > 2 then
		if postponed(run) then return postponed(run) end
		links.survey(run, f)
	end
	return precondition.obstacle(f, what, id)
end

---(waits) See precondition.cost_of_remedy.
---@param run Run
---@param f Facts
---@param id Id?
---@return "nothing"|"a vote"|nil
function disruption.cost_of_remedy(run, f, id)
	links.survey(run, f)
	return precondition.cost_of_remedy(f, id)
end

local function transfer(run, f, leader, to, purpose)
	log.info(("transferring leadership to %s %s"):format(plans.who(to), purpose))
	local ok, message = members.transfer(gateway.via(run, f.cluster), leader.client_url, to.id)
	return ok, message and ("cannot transfer leadership to %s: %s"):format(plans.who(to), message)
end

local function leader_probe(f, id)
	local probe = id and clusters.answered({ id = id }, f.probes, "quorum")
	return probe and probe.leader == id and probe or nil
end

---(waits) If this member is the leader, even with wrong data, transfers leadership to the best other voter. This is for
---a member that stops in any case.
---@param run Run
---@param f Facts
---@param id Id?
---@param purpose string  for the log, such as "before defragmenting"
---@return boolean?, string?  false if there was nothing to transfer, or no other voter
function disruption.hand_over(run, f, id, purpose)
	local leader, successor = leader_probe(f, id), precondition.next_leader(f, id)
	if not successor or not leader then return false end
	return transfer(run, f, leader, successor, purpose)
end

-- Returns a voter that was healthy before the transfer, and does not follow the new leader.
local function left_behind(run, before, id)
	local deadline, lost = task.now() + SETTLE_TIMEOUT, nil
	repeat
		if lost then task.sleep(POLL_INTERVAL) end
		local f = reprobe(run, before)
		lost = nil
		for _, member in ipairs(clusters.voters(before.cluster)) do
			local probe = clusters.answered(member, f.probes, "quorum")
			local needed = member.id ~= id and precondition.healthy_probe(before, member.id)
			if needed and (not probe or probe.leader == id) then lost = member end
		end
	until not lost or task.now() > deadline
	return lost
end

-- Has the results of `step_down`. It must not be cancelled, or a follower could stay cut off from the new leader.
local function try_successor(run, f, leader, successor, purpose)
	local last = state_of(run.state)
	local ok, message = transfer(run, f, leader, successor, purpose)
	-- A request that timed out may still have moved the leadership.
	local moved = ok or precondition.leads(reprobe(run, f), successor.id)
	local lost = moved and left_behind(run, f, leader.member_id) or nil
	if not ok and not lost then return message, true end
	last.failures = lost and (last.failures or 0) + 1
	if not lost then
		log.info("transferred leadership to member " .. etcd.hex(successor.id))
		return nil
	end
	last.reason = ("member %s had no quorum while %s was the leader; check the network between their peer ports")
		:format(plans.who(lost), plans.who(successor))
	last.retry_at = task.now() + backoff.delay(last.failures, RETRY_TRANSFER)
	local _, failure = transfer(run, f, precondition.healthy_probe(f, successor.id),
		clusters.find(f.cluster.members, leader.member_id), "again, because " .. last.reason)
	if failure then log.warn(failure) end
	return last.reason
end

---(waits) Makes sure that this member is not the leader, and that the others work under their new one. If they do not,
---it takes the leadership back. Returns why the member must stay in service, or nil. The second result is true if only
---the request for the transfer failed.
---@param run Run
---@param f Facts  just probed
---@param id Id?
---@param purpose string  for the log
---@return string?, boolean?
function disruption.step_down(run, f, id, purpose)
	if state_of(run.state).transferring then return "the leader is changing" end
	if not f.cluster or not precondition.leads(f, id) then return nil end
	local leader, last = leader_probe(f, id), state_of(run.state)
	if not leader then return "the leader is changing" end
	if postponed(run) then return last.reason end
	links.measure(run, f)
	local successor, obstacle = precondition.next_leader(f, id)
	if obstacle then last.reason, last.retry_at = obstacle, task.now() + RETRY_MEASUREMENT end
	if not successor or obstacle then return obstacle end
	last.transferring = true
	local result = assert(task.spawn(function()
		local _ <close> = setmetatable({}, { __close = function() last.transferring = nil end })
		return { try_successor(run, f, leader, successor, purpose) }
	end):join())
	return result[1], result[2]
end

---(waits) Waits until the member has applied what was committed while it was out of service. Returns its probe.
---@param run Run
---@param f Facts
---@param id Id
---@return Probe?, string?
function disruption.catch_up(run, f, id)
	local deadline, committed = task.now() + disruption.CATCH_UP_TIMEOUT, nil
	repeat
		f = reprobe(run, f)
		local probe = precondition.healthy_probe(f, id)
		local leader = f.cluster and precondition.healthy_probe(f, f.cluster.leader)
		committed = committed or leader and (leader.applied or 0)
		if probe and probe.db_size and committed and (probe.applied or 0) >= committed then return probe end
		task.sleep(POLL_INTERVAL)
	until task.now() > deadline
	return nil, ("the member did not catch up with the leader within %d s; check etcd's log on that node")
		:format(disruption.CATCH_UP_TIMEOUT)
end

return disruption

-- When another node's member is removed from the cluster.  This runs on joining nodes, on the coordinator, and in
-- `etcd-bootstrap evict`.
--
-- To change it, run `etcd-bootstrap export policies.rules.eviction` beside your policy file.  Edit `grace_period` to
-- change when a member is evicted, and `assess` to change which.  The safety gate still refuses to remove a member
-- that is neither proven dead nor scaled away, or whose removal would lose quorum.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local eviction = {}

local RETIREMENT = 45 -- seconds; a surplus pod's hook keeps its etcd running for at least 120

-- Returns how many seconds an instance must have been dead before its member is evicted.  math.huge means never.
local function grace_period(settings, how)
	if how == "terminated" then return settings.evict_after end
	return settings.evict_gone_after -- merely absent from the inventory, which is weaker evidence
end

local function never_started(f, member)
	local added = f.journal.pending_since[member.id]
	return member.learner and not member.started and added and f.now - added >= facts.limits.unstarted
end

local function is_scaled_away(f, member)
	for _, id in ipairs(f.inventory and f.inventory.scaled_away or {}) do
		if id == member.id then return facts.settled(f) end
	end
	return false
end

-- A running member that is still listed retires by itself, unless it cannot reach the provider.  Each retirement
-- changes the list.
local function may_retire(f, member)
	local unchanged_for = f.inventory.read - f.inventory.same_since
	return member.instance and (unchanged_for < RETIREMENT or member.id == f.data_dir.member_id)
end

-- Returns nil to keep a member.  Otherwise returns why to evict it, the Unix time when that is due, and the
-- unmatched instances that could still be this member.
local function assess(f, settings, member)
	local responds = facts.responds(f, member)
	if is_scaled_away(f, member) and not (responds and may_retire(f, member)) then
		local why = ("%s %s and its instance was scaled away"):format(plan.who(member),
			not responds and "is unreachable" or member.instance and "has not retired" or "is no longer listed")
		return { why = why, due = f.now, unmatched = {} } -- others may be waiting: no grace period
	end
	if responds then return nil end
	local how, since = facts.dead(f, member)
	local unmatched = how == "absent" and facts.unmatched(f, member) or {}
	if never_started(f, member) and (not how or unmatched[1]) then
		local why = ("%s is an unreachable learner that has never started"):format(plan.who(member))
		return { why = why, due = f.now, unmatched = {} }
	end
	if not since and not unmatched[1] then return nil end
	local grace = grace_period(settings, how)
	return {
		why = (how == "terminated" and "%s is unreachable and its instance is terminated"
			or "%s is unreachable and its instance is no longer listed by the provider"):format(plan.who(member)),
		due = grace == 0 and f.now or (since or 0) + grace, -- without `since`, only the unmatched instances are reported
		unmatched = unmatched,
	}
end

-- Unstarted learners go first: they block every join, and removing one cannot affect quorum.  Healthy voters go last,
-- because the other removals may need their votes.  The leader is the very last: a healthy member is known to reach
-- the leader, but not the other members.
local function rank(f, member)
	if member.learner and member.name == "" then return 1 end
	return not facts.responds(f, member, "quorum") and 2 or member.id ~= f.cluster.leader and 3 or 4
end

local function in_eviction_order(f)
	local sorted = table.move(f.cluster.members, 1, #f.cluster.members, 1, {})
	table.sort(sorted, function(a, b)
		if rank(f, a) ~= rank(f, b) then return rank(f, a) < rank(f, b) end
		return a.id < b.id
	end)
	return sorted
end

-- With etcd.data_dir = false, a waiting node cannot show that it is empty, so it stays unmatched.
local function manual_eviction(f, member)
	if f.data_dir.state ~= "hidden" then return nil end
	return ("If etcd-bootstrap is already waiting there, run `etcd-bootstrap evict --member %s --override "
		.. "not-proven-dead` on a healthy voter"):format(plan.hex(member.id))
end

local function advise_start(f, member, unmatched)
	return { ("start etcd-bootstrap on %s; %s is removed only once it is known not to run there"):format(
		plan.names(unmatched), plan.who(member)), manual_eviction(f, member) }
end

---Removes one dead member, or waits for its grace period.  Returns nil if there is nothing to evict.
---@param f Facts
---@param settings {evict: boolean, evict_after: number, evict_gone_after: number}  the options of steady { ... }
---@return Plan?
function eviction.evict(f, settings)
	if not f.cluster or not settings.evict then return nil end
	local not_due, blocked
	for _, member in ipairs(in_eviction_order(f)) do
		local candidate = assess(f, settings, member)
		if candidate and candidate.due < math.huge then
			local reason = candidate.why
			local unmatched = plan.waiting_for(f, candidate.unmatched)
			if f.now < candidate.due then
				local text = unmatched[1] and "%s; the member is kept at least until its grace period ends at %s UTC"
					or "%s; the member will be removed when its grace period ends at %s UTC"
				local advice = unmatched[1] and advise_start(f, member, unmatched)
					or { "no action needed: the member is removed after its grace period" }
				not_due = not_due or plan.wait(text:format(reason, os.date("!%H:%M:%S", math.ceil(candidate.due))),
					{ waiting_for = unmatched, advice = advice })
			elseif unmatched[1] then
				local text = ("%s, but the member may be running under another name on %s. To allow its removal, "
					.. "start etcd-bootstrap there"):format(reason, plan.names(unmatched))
				blocked = blocked or plan.wait(table.concat({ text, manual_eviction(f, member) }, ". "),
					{ waiting_for = unmatched, advice = advise_start(f, member, unmatched) })
			else
				return plan.of("remove", reason, { member = member.id })
			end
		end
	end
	return not_due or blocked
end

return eviction

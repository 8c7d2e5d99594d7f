-- Decides whether the cluster still needs a voter whose instance is in a termination hook.
--
-- Invariant: while the cluster is wanted, a voter is given up only if the voters that stay have quorum without it. A
-- node that is cut off cannot see that, so it counts on those that worked until then and show no sign of trouble.
-- Otherwise it would delay its own replacement for hours. For the same reason, it gives up if its instance is
-- impaired too.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local liveness = require "facts.liveness"
local tables = require "util.tables"
local task = require "util.task"

---@class OtherVoter
---@field id string  of its instance, or else its member's name
---@field region string?
---@field exists boolean?  it responds, or AWS lists its instance

---@class NoticeGroup
---@field is_disbanded fun(others: OtherVoter[]): boolean  (waits) whether the cluster is being deleted
---@field is_impaired fun(): boolean  (waits) whether the provider has found this instance faulty
---@field remaining fun(others: OtherVoter[]): OtherVoter[]  (waits) those whose instances stay in service
---@field command fun(): string?  what an operator runs to end the hold

---@class NeededVoter
---@field private inventory Inventory?  the last that could be read
---@field private desired integer?  of the last inventory that showed this instance as leaving
---@field private voters Member[]  as of the last pass in which the cluster had quorum
---@field private absences table<Id, number>  by member ID, how many such passes in a row it did not work in; infinite
---  if it was never seen to work, or its etcd was seen stopped since
---@field private staying Member[]  the other voters that were staying when quorum last needed the local member
local needed_voter = {}
needed_voter.__index = needed_voter

local TIMEOUT = 30 -- seconds
local TOLERATED_ABSENCES = 1 -- a partition may begin between two probes of one pass

---A missing quorum is no such evidence: a partition can begin with an election, or in the middle of a probe.
---@param probe Probe?
---@return boolean
local function is_stopped(probe)
	return probe ~= nil and (probe.verdict == "refused" or probe.verdict == "waiting" or probe.incomplete ~= nil
		or probe.peer_connect_error == "refused" or probe.client_connect_error == "refused")
end

---@return NeededVoter
function needed_voter.new()
	return setmetatable({ voters = {}, absences = {}, staying = {} }, needed_voter)
end

---Takes note of a pass. Call it with and without a notice, because quorum may be lost before the notice arrives.
---@param f Facts
function needed_voter:observe(f)
	self.inventory = f.inventory or self.inventory
	if (clusters.myself(f.inventory) or {}).state == "leaving" then self.desired = f.inventory.desired end
	local absences = {}
	self.voters = f.cluster and clusters.voters(f.cluster) or self.voters
	for _, member in ipairs(self.voters) do
		if f.cluster and clusters.answered(member, f.probes, "quorum") then
			absences[member.id] = 0
		elseif is_stopped(self:probe(member, f)) then
			absences[member.id] = math.huge
		else
			absences[member.id] = (self.absences[member.id] or math.huge) + (f.cluster and 1 or 0)
		end
	end
	self.absences = absences
end

---Returns a member's instance in the last list, unless it is dead.
---@private
---@param member Member
---@return Instance?
function needed_voter:instance(member)
	local instances = self.inventory and liveness.instances_of(member, self.inventory) or {}
	return tables.filter(instances, function(instance) return instance.state ~= "dead" end)[1]
end

---A static list may name a lost instance, and its regions need not be AWS's.
---@private
---@param member Member
---@param f Facts
---@return OtherVoter
function needed_voter:describe(member, f)
	local instance = self:instance(member)
	local on_aws = instance and self.inventory.source:find "^aws" and instance or nil
	return {
		id = instance and instance.id or member.name, region = on_aws and on_aws.region,
		exists = on_aws ~= nil or not clusters.silent(member, f.probes),
	}
end

---@private
---@param member Member
---@param f Facts
---@return Probe?
function needed_voter:probe(member, f)
	local instance = self:instance(member)
	return instance and f.probes[instance.id] or clusters.probe_at(f, member.peer_urls[1])
end

---A refused connection is a response too, because it shows that the network works.
---@private
---@param member Member
---@param f Facts
---@return boolean
function needed_voter:is_reachable(member, f)
	local probe = self:probe(member, f)
	return probe ~= nil and probe.verdict ~= "unknown"
end

---(waits) Counts those of these voters that probably have quorum among themselves, while this node sees none.
---@private
---@param members Member[]
---@param group NoticeGroup
---@param f Facts
---@return integer
function needed_voter:count_presumed(members, group, f)
	local unreachable = {}
	for _, member in ipairs(members) do
		local was_working = self.absences[member.id] <= TOLERATED_ABSENCES
		if was_working and self:instance(member) and not self:is_reachable(member, f) then
			table.insert(unreachable, self:describe(member, f))
		end
	end
	return #(task.within(TIMEOUT, group.remaining, unreachable) or {})
end

---(waits) Returns whether quorum may depend on the local member. A cluster of one gets no successor without
---keep.resize.
---@param group NoticeGroup
---@param f Facts
---@return boolean
function needed_voter:is_needed(group, f)
	local own = f.me.running and f.me.running.member_id
	if not (own and tables.find(self.voters, "id", own)) then return false end
	if #self.voters == 1 and f.desired == 1 and not f.resize then return false end
	local staying = tables.filter(self.voters, function(member)
		return member.id ~= own and (self:instance(member) or {}).state ~= "leaving"
	end)
	local working = f.cluster and #tables.filter(staying, function(member) return self.absences[member.id] == 0 end)
		or self:count_presumed(staying, group, f)
	if working >= clusters.majority(#self.voters) then return false end
	local reached = tables.filter(self.voters, function(member)
		return member.id == own or self:is_reachable(member, f)
	end)
	local is_cut_off = not f.cluster and #reached < clusters.majority(#self.voters)
	if is_cut_off and task.within(TIMEOUT, group.is_impaired) then return false end
	self.staying = staying
	return true
end

---(waits) Returns whether the cluster is being deleted. The desired size tells, or else the other voters' instances. A
---stopped one counts, since it may be about to return, and then lacks the writes that only the leaving voters have.
---@param group NoticeGroup
---@param f Facts
---@return boolean?
function needed_voter:is_disbanded(group, f)
	if self.desired and self.desired > 0 then return false end
	local others = {}
	for i, member in ipairs(not self.desired and self.staying or {}) do others[i] = self:describe(member, f) end
	return (task.within(TIMEOUT, group.is_disbanded, others))
end

return needed_voter

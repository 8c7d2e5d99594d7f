-- The test's own record of what was acknowledged and which cluster came from which. Pure.
-- Every write creates a new numbered key, so the data of a cluster, a member or a backup is a set of numbers.
-- SPDX-License-Identifier: MIT
local history = {}

---@class DisasterTimeline
---@field id string  the cluster ID
---@field parent DisasterTimeline?
---@field cause string  "bootstrap", "recover", "restore NAME", "restore latest" or "automatic restore"
---@field first integer  no write before this one went to this timeline
---@field inherited Writes  what it began with
---@field watched integer?  the highest revision that the watcher received
---@field origin DisasterOrigin
---@field served_at number?  when its last acknowledged write was sent
---@field resumed_at number?  when it last began to serve after a long outage
---@field disturbed_at number?  when a fault last hit it
---@field steady_since number?  see serving.lua
---@field answering_since number?  likewise
---@field may_take_back table<DisasterEntry, boolean>  it was serving when it lost that entry
---@field checked table  what serving.lua need not check again
---@field abandoned boolean?  the operator has given it up for another cluster
---@field rejoining Violation[]?  takeovers while the command for that runs; they count only if it fails
---@field successor DisasterTimeline?  that an order has replaced it with
---@field alarmed boolean?  an alarm was raised
---@field since number?  when it first had quorum, unless the store has been down since then
---@field recorded boolean?  the store has had the chance to learn of it
---@field corrupt boolean?  it has a CORRUPT alarm
---@field copied boolean?  a copy of its only member has run while that member was down, and may have written backups
---@field rolled_back boolean?  a member's disk was rolled back, so Raft may lose writes

---@class DisasterHistory
---@field next integer  the number of the next write
---@field acknowledged table<integer, string>  cluster ID by write
---@field excused Writes  destroyed by a fault that etcd-bootstrap cannot detect
---@field timelines table<string, DisasterTimeline>  by cluster ID
---@field count integer  of timelines
local History = {}
History.__index = History

---Returns whether `timeline` came from `ancestor` by one or more restores or recoveries.
---@param timeline DisasterTimeline
---@param ancestor DisasterTimeline?
---@return boolean
function history.descends(timeline, ancestor)
	local parent = timeline.parent
	return parent ~= nil and (parent == ancestor or history.descends(parent, ancestor))
end

---@return integer number  of a new write
function History:allocate()
	self.next = self.next + 1
	return self.next - 1
end

---@param id string
---@param origin DisasterOrigin
---@param inherited Writes
---@return DisasterTimeline
function History:begin(id, origin, inherited)
	self.count = self.count + 1
	self.timelines[id] = { id = id, origin = origin, cause = origin.cause, parent = origin.parent,
		inherited = inherited, first = self.next, may_take_back = {}, checked = {} }
	return self.timelines[id]
end

---Returns every write that a timeline must hold now.
---@param timeline DisasterTimeline
---@return Writes
function History:expected(timeline)
	local writes = {}
	for number, id in pairs(self.acknowledged) do
		writes[number] = id == timeline.id or timeline.inherited[number] or nil
	end
	return writes
end

---Returns the acknowledged writes of `other` that `data` lacks, in order. Those that were already missing when the
---timeline `source` began do not count: they were judged then.
---@param data Writes
---@param other Writes
---@param source DisasterTimeline?
---@return integer[]
function History:lost(data, other, source)
	local lost = {}
	for number in pairs(other) do
		local discarded = source and number < source.first and not source.inherited[number]
		if self.acknowledged[number] and not (data[number] or discarded or self.excused[number]) then
			table.insert(lost, number)
		end
	end
	table.sort(lost)
	return lost
end

---Returns the number of acknowledged writes that one timeline has and another lacks.
---@param timeline DisasterTimeline
---@param other DisasterTimeline
---@return integer
function History:ahead(timeline, other)
	return #self:lost(self:expected(other), self:expected(timeline))
end

---@return DisasterHistory
function history.new()
	return setmetatable({ next = 1, acknowledged = {}, excused = {}, timelines = {}, count = 0 }, History)
end

return history

-- Compares the Raft logs of the survivors of a quorum loss. Pure. The safety gate makes its own comparison.
--
-- Invariant: a survivor is behind only if the other one has all of its writes that were committed in their own term.
-- A member stores a write before it learns of the commit, so a commit index or revision does not show where a log ends.
-- The exception is a truncated WAL of etcd 3.4, whose commits have no known term, and count before uncommitted entries.
-- SPDX-License-Identifier: MIT
local orders = require "standing.orders"
local tables = require "util.tables"

local ranking = {}

---@class RaftProgress  A missing field is unknown.
---@field committed integer?  the commit index
---@field revision integer?  at the commit index
---@field last integer?  the index of the last entry, which etcd does not report
---@field term integer?  of that entry; without `last`, the member's current term
---@field ceiling integer?  the highest revision that the log can lead to
---@field blank boolean?  it has no data, like a joiner that has received nothing
---@field truncated boolean?  the WAL has lost its end, so the last commits are only in the database
---@field applied_term integer?  of the last of those

---Returns the field `truncated` for this node's data.
---@param data DataDir
---@param last integer?  the WAL's last index
---@return true?
function ranking.is_truncated(data, last)
	return data.incomplete and (data.applied or 0) > (last or 0) or nil
end

-- The database may have entries that the WAL has lost.
local function end_of(log)
	return log.last and { term = log.term or 0, index = math.max(log.last, log.committed or 0) }
end

local function lacks_commits(log, other)
	local may_be_replaced = other.truncated and (log.term or 0) < (other.applied_term or math.huge)
	if may_be_replaced and log.committed then return other.committed > log.committed end
	if other.committed then return log.last and other.committed > end_of(log).index end
	return other.revision and log.ceiling and other.revision > math.max(log.ceiling, log.revision or 0)
end

---Returns how one log stands to another. One that lacks a committed entry is behind. Otherwise the term and then the
---index of the last entries decide, as in a Raft election.
---@param log RaftProgress
---@param other RaftProgress
---@return "ahead"|"behind"|"level"|"unknown"
function ranking.compare(log, other)
	if lacks_commits(log, other) then return "behind" end
	if lacks_commits(other, log) then return "ahead" end
	local own, theirs = end_of(log), end_of(other)
	if not own or not theirs then return "unknown" end
	if not orders.within(own, theirs) then return "ahead" end
	return orders.within(theirs, own) and "level" or "behind"
end

---Returns whether a truncated log has more commits than a longer one, and no term that shows if that one is valid.
---@param log RaftProgress
---@param longer RaftProgress
---@return boolean?
function ranking.is_undecidable(log, longer)
	return log.truncated and not log.applied_term and longer.committed < log.committed
		and (longer.last or 0) > log.committed
end

local function unbeaten(logs, is_behind)
	return tables.filter(logs, function(log)
		return not tables.any(logs, function(other) return is_behind(log, other) end)
	end)
end

---Returns those of the logs that may be the newest, in their order.
---@generic T: RaftProgress
---@param logs T[]
---@return T[]
function ranking.newest(logs)
	-- The two rules can form a cycle, so a log that lacks commits must not beat a third one by its term.
	return unbeaten(unbeaten(logs, lacks_commits), function(log, other) return ranking.compare(log, other) == "behind" end)
end

---Sorts survivors by revision, index and name. That is an order for display, and does not show which log is newest.
---@param list (Survivor|Candidate)[]
function ranking.sort(list)
	-- After a restart, each node knows only its own commit index, and all must still arrive at one order.
	local partial = tables.any(list, function(one) return one.revision and not one.committed end)
	local function reported(one)
		return one.revision or one.ceiling or -1, one.applied or not partial and one.committed or -1
	end
	table.sort(list, function(a, b)
		local revision, index = reported(a)
		local other_revision, other_index = reported(b)
		if revision ~= other_revision then return revision > other_revision end
		if index ~= other_index then return index > other_index end
		return (a.name or "") < (b.name or "")
	end)
end

return ranking

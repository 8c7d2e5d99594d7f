-- consistency.lua - decides from samples whether two members hold the same data, and whom the majority outvotes. Pure.
--
-- Members that have applied the same Raft entries have the same revision, and one entry raises it by at most one.
-- etcd's status does not read the revision and the indexes atomically, so a sample has a range of indexes. Only a
-- difference that no choice of indexes explains counts; lag, compaction and writes cannot cause one.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"

local consistency = {}

---@class RevisionSample
---@field revision integer
---@field low integer  the member had applied this entry before the revision was read
---@field high integer  and had committed no later one afterwards

---@class HashSample
---@field position string  the revision and the compaction that the hash covers
---@field hash integer
---@field version string?

---@alias Relation "agree"|"differ"|nil  nil if the samples do not show it
---@alias Differences table<string, true>  by consistency.pair

---Returns the key of two members in Differences.
---@param a Id
---@param b Id
---@return string
function consistency.pair(a, b)
	return a < b and a .. " " .. b or b .. " " .. a
end

-- Returns by how much the revision of one member exceeds another's at the same index, at least.
local function lead(xs, ys)
	local most = -math.huge
	for _, x in ipairs(xs) do
		for _, y in ipairs(ys) do most = math.max(most, x.revision - y.revision - math.max(0, x.high - y.low)) end
	end
	return most
end

---Two members agree if neither is behind. Different samples may show that for each, so it also works under writes.
---@param xs RevisionSample[]  of one member
---@param ys RevisionSample[]  of another
---@return Relation
function consistency.revisions(xs, ys)
	local x, y = lead(xs, ys), lead(ys, xs)
	return (x > 0 or y > 0) and "differ" or x == 0 and y == 0 and "agree" or nil
end

---Returns whether the first member has a lower revision than the second at the same index.
---@param xs RevisionSample[]
---@param ys RevisionSample[]
---@return boolean
function consistency.is_behind(xs, ys)
	return lead(ys, xs) > 0
end

---etcd has changed what it hashes between releases, so only members of one version can differ.
---@param x HashSample?
---@param y HashSample?
---@return Relation
function consistency.hashes(x, y)
	if not x or not y or x.position ~= y.position then return nil end
	return x.hash == y.hash and "agree" or x.version == y.version and "differ" or nil
end

local function opponents(id, voters, differences)
	local list = {}
	for _, voter in ipairs(voters) do
		if differences[consistency.pair(id, voter.id)] then table.insert(list, voter.id) end
	end
	return list
end

local function is_outvoted(id, voters, differences, witnesses)
	local against = opponents(id, witnesses, differences)
	for _, one in ipairs(against) do
		local allies = 0
		for _, other in ipairs(against) do allies = allies + (differences[consistency.pair(one, other)] and 0 or 1) end
		if allies >= clusters.majority(#voters) then return true end
	end
	return false
end

---Returns the voters whose data is in doubt: "outvoted" if a majority that agrees holds other data, and "disputed" if
---no majority settles the difference.
---@param voters {id: Id}[]
---@param differences Differences
---@param witnesses {id: Id}[]?  the voters that count towards a majority; by default all
---@return table<Id, "outvoted"|"disputed">
function consistency.verdicts(voters, differences, witnesses)
	local verdicts = {}
	for _, voter in ipairs(voters) do
		verdicts[voter.id] = is_outvoted(voter.id, voters, differences, witnesses or voters) and "outvoted" or nil
	end
	for _, voter in ipairs(voters) do
		for _, other in ipairs(verdicts[voter.id] and {} or opponents(voter.id, voters, differences)) do
			if verdicts[other] ~= "outvoted" then verdicts[voter.id] = "disputed" end
		end
	end
	return verdicts
end

return consistency

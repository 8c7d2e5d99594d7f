-- witnesses.lua - the voters whose data counts as evidence against another member's.
--
-- Invariant: a copy is no second witness. A new member copies the leader's data, right or wrong, so it becomes one
-- only once it has agreed with every other voter that is not outvoted. The rule is the same on every node.
--
-- A supervisor keeps a record. So does a refused repair, until one side of its dispute has been replaced.
-- Without a record, every voter is presumed to be a witness, unless it may lack writes that another one has.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local lazy = require "util.lazy"
local consistency = lazy "facts.consistency"
local tables = require "util.tables"

local witnesses = {}

local STATE_KEY = "witnesses"
local COPIES_KEY = "possible_copies" -- of 0.7.0: the local member's differences with members that joined after it

---@alias Standings table<Id, "witness"|"outvoted">  a voter without an entry may be a copy

local function has_member(cluster, ids)
	return type(ids) == "table" and tables.any(cluster.members, function(member) return ids[member.id] ~= nil end)
end

---@return {members: Standings?, behind: table<string, Id>?, joined: boolean?, doubted: table<Id, true>?}
local function record_of(state, cluster)
	local record = state:recall(STATE_KEY)
	if type(record) ~= "table" or record.cluster_id ~= cluster.id then return {} end
	local settled = record.doubted and (not has_member(cluster, record.doubted)
		or type(record.members) == "table" and next(record.members) and not has_member(cluster, record.members))
	return settled and {} or record
end

---@param state State
---@param cluster Cluster
---@return Standings?
function witnesses.recorded(state, cluster)
	local members = record_of(state, cluster).members
	return type(members) == "table" and members or nil
end

---Returns the recorded pairs whose revisions differ, each with the member that is behind.
---@param state State
---@param cluster Cluster
---@return table<string, Id>
function witnesses.differences(state, cluster)
	local behind = record_of(state, cluster).behind
	return type(behind) == "table" and behind or {}
end

---Returns the members that a refused repair doubted, or nil if the record is not that of a refusal.
---@param state State
---@param cluster Cluster
---@return table<Id, true>?
function witnesses.doubts(state, cluster)
	return record_of(state, cluster).doubted
end

---Drops the record of a node that has no supervisor to keep it current, unless it will lapse by itself.
---@param state State
function witnesses.forget(state)
	local record = state:recall(STATE_KEY)
	local lapses = type(record) == "table" and record.doubted and type(record.members) == "table" and next(record.members)
	if not lapses then state:remember(STATE_KEY, nil) end
end

---Records the standings of the current voters.
---@param state State
---@param cluster Cluster
---@param standings Standings
---@param behind table<string, Id>?  see `differences`
---@param doubted table<Id, true>?  see `doubts`
function witnesses.record(state, cluster, standings, behind, doubted)
	local members, complete = {}, true
	for _, voter in ipairs(clusters.voters(cluster)) do
		members[voter.id], complete = standings[voter.id], complete and standings[voter.id] == "witness"
	end
	state:remember(STATE_KEY, { cluster_id = cluster.id, members = members, behind = behind, doubted = doubted })
	if complete then state:remember(COPIES_KEY, nil) end
end

---Records that this node is about to join, so that its own member is not presumed to be a witness.
---@param state State
---@param cluster Cluster
function witnesses.note_join(state, cluster)
	if witnesses.recorded(state, cluster) then return end
	state:remember(STATE_KEY, { cluster_id = cluster.id, joined = true })
end

-- A cluster's ID is the hash of its initial members' IDs.
local function are_initial(voters, cluster)
	local ids = {}
	for i, voter in ipairs(voters) do ids[i] = voter.id end
	return etcd.founded(ids) == cluster.id
end

---Returns the standings that apply without a record.
---@param state State
---@param f Facts  with a cluster
---@param doubted table<Id, true>  the members that may lack writes
---@return Standings
function witnesses.presumed(state, f, doubted)
	local voters, own, copies = clusters.voters(f.cluster), f.data_dir.member_id, state:recall(COPIES_KEY)
	local standings = {}
	for _, voter in ipairs(voters) do
		local joined = voter.id == own and record_of(state, f.cluster).joined
			or own and type(copies) == "table" and copies[consistency.pair(own, voter.id)]
		if not joined and not doubted[voter.id] or are_initial(voters, f.cluster) then standings[voter.id] = "witness" end
	end
	return standings
end

---Makes witnesses of the voters that have agreed with all others that are not outvoted.
---@param standings Standings  updated
---@param voters {id: Id}[]
---@param agreed table<string, true>  by consistency.pair
function witnesses.admit(standings, voters, agreed)
	local peers = tables.filter(voters, function(voter) return standings[voter.id] ~= "outvoted" end)
	for _, voter in ipairs(voters) do
		local function is_open(peer) return peer ~= voter and not agreed[consistency.pair(voter.id, peer.id)] end
		if not tables.any(peers, is_open) then standings[voter.id] = "witness" end
	end
end

return witnesses

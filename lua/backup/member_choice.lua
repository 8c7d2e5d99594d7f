-- Chooses the members that a backup may be taken from.
--
-- Linearizable reads never return a lower revision than an earlier one did, on any member. So if one round of reads
-- falls below the round before it, the members' data differs. Lag and a busy writer cannot cause that.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local gateway = require "etcd.gateway"
local task = require "util.task"

local member_choice = {}

---@class BackupMember
---@field via Via  of this member alone
---@field disputed boolean?  another member contradicts it, and no majority settles that

local function revision_of(via)
	local response, message, code = gateway.call(via, "/kv/range", { key = "AA==", count_only = true })
	local header = response and response.header
	return { revision = type(header) == "table" and tonumber(header.revision) or nil, message = message, code = code }
end

local function is_behind(member, other)
	return member.second.revision < other.first.revision
end

---Returns the members that qualify. Pure.
---@param members {via: Via, first: {revision: number}, second: {revision: number}}[]  with the results of two rounds
---@param voters integer
---@param known {disputed: boolean?}?  in a disputed cluster no majority counts, since it may consist of copies
---@return BackupMember[]
function member_choice.judge(members, voters, known)
	local disputed = known and known.disputed
	local chosen, majority = {}, facts.majority(voters)
	for _, member in ipairs(members) do
		local against, behind = 0, false
		for _, other in ipairs(members) do
			if other ~= member and (is_behind(member, other) or is_behind(other, member)) then
				against, behind = against + 1, behind or is_behind(member, other)
			end
		end
		local confirmed = not disputed and (against == 0 or #members - against >= majority)
		if confirmed or (disputed or against < majority) and not behind then
			table.insert(chosen, { via = member.via, disputed = not confirmed or nil })
		end
	end
	return chosen
end

---(waits) Returns the members to try, followers first.
---@param via Via
---@param cluster Cluster
---@param previous BackupMetadata?  of the last backup, whose dispute stands while a voter cannot be compared
---@return BackupMember[]?, string?, Code?
function member_choice.list(via, cluster, previous)
	local members, failure = {}, { message = "no member is reachable; run etcd-bootstrap diagnose", code = "quorum" }
	for i = #via.endpoints, 1, -1 do
		table.insert(members, { via = { endpoints = { via.endpoints[i] }, api = via.api, tls = via.tls, login = via.login } })
	end
	for _, round in ipairs { "first", "second" } do
		local results, responding = assert(task.map(members, function(member) return revision_of(member.via) end)), {}
		for i, member in ipairs(members) do
			member[round] = results[i]
			if results[i].revision then table.insert(responding, member) end
			failure = results[i].message and results[i] or failure
		end
		members = responding
	end
	if not members[1] then return nil, failure.message, failure.code end
	local voters = #facts.voters(cluster)
	local unsettled = previous and previous.disputed == true and #members < voters
	local chosen = member_choice.judge(members, voters, { disputed = cluster.disputed or unsettled })
	if chosen[1] then return chosen end
	return nil, "the members have different revisions, so their data may be wrong; compare them with "
		.. "`etcd-bootstrap status`", "conflict"
end

return member_choice

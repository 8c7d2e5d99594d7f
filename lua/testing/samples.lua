-- The facts of the situations that every policy meets, for a cluster of the policy's size.
-- SPDX-License-Identifier: MIT
local build = require "testing.facts"
local inventory = require "sdk.inventory"
local tables = require "util.tables"

local samples = {}

local MIN_NODES, MAX_NODES = 3, 15

local function facts(policy, describe)
	local size = math.max(MIN_NODES, math.min(policy.size or inventory.fixed_size(policy.discover) or 0, MAX_NODES))
	local words = { me = "a", machines = {}, members = {}, answers = {}, finish = policy.finish, found = policy.found }
	for i = 1, size do
		local name = string.char(96 + i)
		words.machines[name], words.members[i] = "live", name
	end
	describe(words)
	return build.facts(words)
end

local function power_failure(words)
	words.disk = "member"
	for name in pairs(words.machines) do words.answers[name] = "refused" end
end

local SITUATIONS = {
	{ "a node that finds no cluster", function(w) w.members = {} end },
	{ "an empty node that finds a cluster", function(w) table.remove(w.members, 1) end },
	{ "a member that restarts", function(w) w.disk = "member" end },
	{ "a member that restarts while the others are down", power_failure },
	{ "a member that has lost its disk", function(w) w.disk = "empty" end },
	{ "a node that replaces a terminated one", function(w) w.members[1], w.machines.z = "z", "dead" end },
	{ "the coordinator of a healthy cluster", function(w) w.keeps = true end },
	{ "the coordinator beside a terminated node", function(w) w.keeps, w.machines.c = true, "dead" end },
	{ "the coordinator beside a learner", function(w) w.keeps, w.members[3] = true, { name = "c", learner = true } end },
	{ "a node whose provider is down", function(w) w.inventory_why = "request timed out" end },
}

---@param policy Policy
---@return {name: string, facts: Facts}[]
function samples.situations(policy)
	local list = {}
	for i, situation in ipairs(SITUATIONS) do list[i] = { name = situation[1], facts = facts(policy, situation[2]) } end
	return list
end

---Returns the facts of a member that restarts while the others are down, for each hour of a week and a day.
---@param policy Policy
---@return Facts[]
function samples.power_failures(policy)
	local list = { facts(policy, power_failure) }
	for hour = 2, 8 * 24 do
		list[hour] = tables.copy(list[hour - 1])
		list[hour].now = list[hour].now + 3600
	end
	return list
end

return samples

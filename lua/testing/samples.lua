-- The facts of the situations that every policy meets, for a cluster of the policy's size.
-- SPDX-License-Identifier: MIT
local build = require "testing.facts"
local inventory = require "sdk.inventory"
local marker = require "standing.marker"
local tables = require "util.tables"

local samples = {}

local MIN_NODES, MAX_NODES = 3, 15
local QUARTER_HOURS = 8 * 24 * 4

---Returns the number of nodes in a sample, and whether the policy's cluster is known to have as many.
---@param policy Policy
---@return integer, boolean
function samples.size(policy)
	local real = policy.size or inventory.fixed_size(policy.discover)
	local size = math.max(MIN_NODES, math.min(real or 0, MAX_NODES))
	return size, size == real
end

-- Adds the facts that follow from the policy's keys.
local function configure(policy, f)
	f.marker_configured, f.approvals = policy.marker ~= nil, policy.approve and {}
	f.resize, f.rebootstrap = policy.keep.resize or nil, policy.rebootstrap or nil
	if f.data_dir.state == "member" then return f end
	f.backups = policy.backup and not f.cluster and { store = policy.backup.to.what, count = 0, ambiguous = false } or nil
	f.marker = policy.marker and f.cluster and marker.of_cluster(f)
	if f.marker then f.marker.confirmed, f.marker_tag = true, "1" end
	return f
end

local function facts(policy, describe)
	local words = { me = "a", machines = {}, members = {}, answers = {}, finish = policy.finish, found = policy.found }
	for i = 1, (samples.size(policy)) do
		local name = string.char(96 + i)
		words.machines[name], words.members[i] = "live", name
	end
	describe(words)
	return configure(policy, build.facts(words))
end

local function power_failure(words)
	words.disk = "member"
	for name in pairs(words.machines) do words.answers[name] = "refused" end
end

local function provider_down(words)
	words.inventory_why = "request timed out"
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
	{ "a node whose provider is down", provider_down },
}

---@param policy Policy
---@return {name: string, facts: Facts}[]
function samples.situations(policy)
	local list = {}
	for i, situation in ipairs(SITUATIONS) do list[i] = { name = situation[1], facts = facts(policy, situation[2]) } end
	return list
end

---Returns the facts of a member that restarts while the others are down: every quarter of an hour for eight days,
---then daily for a year, and last without the provider.
---@param policy Policy
---@return Facts[]
function samples.power_failures(policy)
	local list = { facts(policy, power_failure) }
	for i = 2, QUARTER_HOURS + 365 do
		list[i] = tables.copy(list[i - 1])
		list[i].now = list[i].now + (i <= QUARTER_HOURS and 900 or 86400)
	end
	table.insert(list, facts(policy, function(words)
		power_failure(words)
		provider_down(words)
	end))
	list[#list].now = list[#list - 1].now + 900
	return list
end

return samples

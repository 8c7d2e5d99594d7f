-- Chooses the setup and the steps of a seed. It tracks only the members' names, and needs no running node.
--
-- A sequence is "VERSION plain|tls NAMING; STEP; STEP". A step is a function of origins.lua or changes.lua, then its
-- nodes, then at most one variant: "3.5 plain named; packaged a; grow b c tls; replace b d; recover a".
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local generator = {}

local pick = lists.pick

local VERSIONS = { "3.4", "3.5", "3.6", "3.7" }
local NAMINGS = { "named", "named", "unnamed", "literal" }
local NAMES = "abcdefghijklmnopqrstuv" -- w to z are reserved for origins.lua

-- Consecutive seeds cycle through these. Their number is odd, so that each meets every version.
local ORIGINS = {
	{ "empty", 1 }, { "packaged", 3 }, { "handbuilt", 3 }, { "empty", 3 }, { "handbuilt", 1 },
	{ "packaged", 3, "supervised" }, { "empty", 3, "disagreeing" }, { "packaged", 1 }, { "packaged", 3, "mixed" },
}

---@class AdoptionSetup: ChaosSetup
---@field origin table?  the step that creates the cluster, its size and its variant; nil in a replayed sequence
---@field tls boolean  from the start
---@field naming "named"|"unnamed"|"literal"  member names are in the list, nowhere, or in each node's etcd.name

---@param seed integer
---@return AdoptionSetup
function generator.setup(seed)
	math.randomseed(math.random(0), math.random(0)) -- the first draws of consecutive seeds are correlated
	local origin = lists.by_seed(ORIGINS, seed)
	return { version = lists.by_seed(VERSIONS, seed), origin = origin,
		tls = math.random(3) == 1 and origin[1] ~= "packaged", naming = pick(NAMINGS) }
end

---@param setup AdoptionSetup
---@return string
function generator.describe(setup)
	return ("%s %s %s"):format(setup.version, setup.tls and "tls" or "plain", setup.naming)
end

---@param text string
---@return AdoptionSetup
function generator.parse(text)
	local version, scheme, naming = text:match "^(%S+) (%S+) (%S+)$"
	if not (lists.contains(VERSIONS, version) and (scheme == "plain" or scheme == "tls")
		and lists.contains(NAMINGS, naming)) then
		error(('expected "VERSION plain|tls named|unnamed|literal", got %q'):format(text), 0)
	end
	return { version = version, tls = scheme == "tls", naming = naming }
end

local function emit(model, ...)
	table.insert(model.steps, (table.concat({ ... }, " "):gsub(" $", "")))
end

local function add_members(model, count)
	for _ = 1, count do
		model.used = model.used + 1
		table.insert(model.members, NAMES:sub(model.used, model.used))
	end
	return table.concat(model.members, " ", #model.members - count + 1)
end

local function drop_member(model)
	return table.remove(model.members, math.random(#model.members))
end

-- Like add_members, but the first node may begin with an address of the neighbour in its list.
local function add_empty_members(model, count)
	local names = add_members(model, count)
	if not model.has_neighbour and math.random(5) == 1 then
		model.has_neighbour = true
		emit(model, "neighbour", names:sub(1, 1), pick { "", "coordinator" })
	end
	return names
end

local function grow(model)
	local size = #model.members
	local variant = pick { "", "seeded", "unlisted", size == 1 and not model.tls and "tls" or "unlisted" }
	local count = (size % 2 == 0 or variant == "unlisted") and 1 or 2
	model.tls = model.tls or variant == "tls"
	emit(model, "grow", add_empty_members(model, count), variant)
	if variant == "unlisted" and math.random(3) > 1 then emit(model, "remove", model.members[math.random(size)]) end
end

local function shrink(model)
	emit(model, "shrink", drop_member(model), #model.members % 2 == 0 and drop_member(model) or "")
end

local function enable_tls(model)
	model.tls = true
	emit(model, "tls")
end

local function replace(model)
	emit(model, "replace", drop_member(model), add_members(model, 1))
end

local function recover(model)
	model.recovered = true -- once per seed, because it is the slowest step
	emit(model, "recover", pick(model.members))
end

local function on_member(action)
	return function(model) emit(model, action, pick(model.members)) end
end

local function change(model)
	local size, has_names = #model.members, model.used + 2 <= #NAMES
	local has_former_members = model.used > size
	local choices = lists.filter({
		{ grow, has_names and size < 5 and (size < 3 and 8 or 3) },
		{ shrink, size > 1 and (size > 3 and 8 or 1) },
		{ enable_tls, not model.tls and size ~= 2 and 1 },
		{ replace, has_names and size > 2 and 3 },
		{ on_member "remove", size > 1 and 1 },
		{ on_member "misregister", size > 2 and 1 },
		{ recover, not model.recovered and size > 1 and (has_former_members and 6 or 1) },
	}, function(choice) return choice[2] end)
	if choices[1] then lists.weighted(choices, 2)[1](model) end
end

---Returns the steps that create a cluster, and then change it `count` times.
---@param setup AdoptionSetup
---@param count integer
---@return string[]
function generator.steps(setup, count)
	local model = { steps = {}, members = {}, used = 0, tls = setup.tls }
	local origin, size, variant = table.unpack(setup.origin)
	emit(model, origin, (origin == "empty" and add_empty_members or add_members)(model, size), variant or "")
	for _ = 1, count do change(model) end
	return model.steps
end

return generator

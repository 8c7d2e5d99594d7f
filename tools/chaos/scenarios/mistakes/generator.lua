-- Chooses the steps of a seed. Pure.
--
-- A mistake's group is drawn first, so that the many misspellings, which all end in the same error, do not crowd out
-- the rest. Most mistakes go to every node and meet both a reload and a power cut, since that is the hardest case.
-- SPDX-License-Identifier: MIT
local catalog = require "tools.chaos.scenarios.mistakes.catalog"
local exceptions = require "tools.chaos.scenarios.mistakes.exceptions"
local lists = require "tools.chaos.lists"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"

local generator = {}

local pick = lists.pick

local GROUPS = {
	"misspelt", "list", "file", "package", "place", "place", "etcd", "etcd", "extra", "other", "other", "other",
}
local NODES = { "a b c", "a b c", "a b c", "a b c", "a", "b", "c" }
local ACTIONS = { "reload", "restart", "power", "reload power", "reload power", "reload power" }

local function group_of(mistake)
	local target = mistake.target
	if mistake.kind == "misspelt" or mistake.kind == "file" then return mistake.kind end
	if mistake.kind == "etcd" then return "package" end
	if target:find "%.%d$" then return "list" end
	if target:find "_dir$" or target:find "_port$" then return "place" end
	return target:match "^etcd%.(extra)" or target:match "^etcd" or "other"
end

---Returns the steps of a seed.
---@param seed integer
---@param count integer
---@return string[]
function generator.steps(seed, count)
	local setup, groups, steps = sequence.setup(seed), {}, {}
	for _, mistake in ipairs(catalog.list(setup)) do
		groups[group_of(mistake)] = groups[group_of(mistake)] or {}
		table.insert(groups[group_of(mistake)], mistake)
	end
	math.randomseed(seed)
	for i = 1, count do
		local mistake, actions = pick(groups[pick(GROUPS)]), pick(ACTIONS)
		local nodes = exceptions.is_upgrade(setup, mistake) and pick { "a", "b", "c" } or pick(NODES)
		local undo = actions ~= "reload" and math.random(3) == 1 and "restart" or "reload"
		steps[i] = ("%s on %s by %s undo %s"):format(sequence.name(mistake), nodes, actions, undo)
	end
	return steps
end

return generator

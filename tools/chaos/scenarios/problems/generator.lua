-- The sequences of the scenario `problems`, such as "3.5; stop b; certificate a expiring; undo; rollout". The setup is
-- the version of etcd, and steps.lua describes the steps.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local generator = {}

local VERSIONS = { "3.4", "3.5", "3.6", "3.7" }

-- X, Y and Z stand for the nodes in random order, and words with | for one of them. The number of rows is odd, so that
-- consecutive seeds combine every row with every version.
local FAULTS = {
	"certificate X expiring live|reboot", "stop X", "block X peer drop|reject", "certificate X foreign live|reboot",
	"store down|hung", "stop X Y", "key X live|reboot", "block X client drop|reject", "policy X", "fill X", "stop X Y Z",
	"certificate X expired live|reboot", "hang X", "unlist X Y", "block X both drop|reject",
}
local SECOND_FAULTS = { "certificate Z expiring live", "stop Z", "store down", "fill Z", "block Z both drop|reject" }

---@param seed integer
---@return ChaosSetup
function generator.setup(seed)
	return { version = (lists.by_seed(VERSIONS, seed)) }
end

---@param text string
---@return ChaosSetup
function generator.parse(text)
	if not lists.contains(VERSIONS, text) then error("it must begin with one of " .. table.concat(VERSIONS, ", "), 0) end
	return { version = text }
end

local function expand(template, names)
	return (template:gsub("%u", { X = names[1], Y = names[2], Z = names[3] })
		:gsub("(%l+)|(%l+)", function(...) return lists.pick { ... } end))
end

---Returns the steps of a seed: some faults, each of which is undone, and then a rollout or a replacement.
---@param seed integer
---@param count integer  of faults
---@return string[]
function generator.steps(seed, count)
	local steps = {}
	for i = 1, count do
		local names = lists.shuffled({ "a", "b", "c" }, 3)
		local first, second = i == 1 and lists.by_seed(FAULTS, seed) or lists.pick(FAULTS), lists.pick(SECOND_FAULTS)
		table.insert(steps, expand(first, names))
		if math.random(4) == 1 and first:match "%l+" ~= second:match "%l+" then table.insert(steps, expand(second, names)) end
		if math.random(5) == 1 then table.insert(steps, "wait") end
		table.insert(steps, "undo")
	end
	table.insert(steps, lists.pick { "rollout", ("replace %s d"):format(lists.pick { "a", "b", "c" }) })
	return steps
end

return generator

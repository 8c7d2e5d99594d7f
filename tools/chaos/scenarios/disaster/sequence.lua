-- The text form of a sequence, which SEQUENCE takes. Pure. The setup comes first; steps.lua describes the steps.
--
--	supervise auto marker archive 3.5; stop c; backup a; wipe a b; recover c
--
-- SPDX-License-Identifier: MIT
local sequence = {}

sequence.VERSIONS = { "3.4", "3.5", "3.6", "3.7" }

local FLAGS = { "marker", "archive", "schedule", "name", "single", "five", "orders" }
local THEMES = { "disks", "partitions", "staging", "orders", "orders", "partitions", "staging", "orders", "disks",
	"orders", "partitions", "staging", "orders" }

---@class DisasterSetup: ChaosSetup
---@field command "run"|"supervise"
---@field restore "auto"|"manual"  the policy's backup.restore
---@field marker boolean
---@field archive boolean  the policy has backup.continuous
---@field schedule boolean  a backup is due every few seconds
---@field name boolean  the policy registers a DNS name
---@field single boolean  production has one node instead of three
---@field five boolean  it has five
---@field orders boolean  has no effect; recorded sequences may have it
---@field version string  of etcd, unless ETCD is set

---@param setup DisasterSetup
---@return string
function sequence.describe(setup)
	local words = { setup.command, setup.restore }
	for _, flag in ipairs(FLAGS) do words[#words + 1] = setup[flag] and flag or nil end
	table.insert(words, setup.version)
	return table.concat(words, " ")
end

---@param text string  the first part of a sequence
---@return DisasterSetup
function sequence.parse(text)
	local command, restore, version = text:match "^(%l+) (%l+) .-(3%.%d)$"
	local setup = { command = command, restore = restore, version = version }
	for _, flag in ipairs(FLAGS) do setup[flag] = text:find(" " .. flag .. " ") ~= nil end
	if (command == "run" or command == "supervise") and (restore == "auto" or restore == "manual")
		and sequence.describe(setup) == text then
		return setup
	end
	error("a sequence begins with `run|supervise auto|manual [marker] [archive] [schedule] [name] [single] [five] "
		.. "[orders] VERSION`", 0)
end

---Splits a step into its name, its node names and its other arguments.
---@param step string
---@return string, string[], string[]
function sequence.split(step)
	local name, rest = step:match "^(%S+)(.*)$"
	local nodes, arguments = {}, {}
	for word in rest:gmatch "%S+" do table.insert(word:find "^%l$" and nodes or arguments, word) end
	return name, nodes, arguments
end

---Returns what a seed's steps concentrate on.
---@param seed integer
---@return "disks"|"partitions"|"staging"|"orders"|"emergency"|"issuer"
function sequence.theme(seed)
	return seed % 5 == 1 and "emergency" or seed % 15 == 14 and "issuer" or THEMES[seed % #THEMES + 1]
end

---Returns the setup of a seed. Consecutive seeds cycle through the combinations. Most seeds about the network run
---`supervise`, since only a supervisor acts on a running cluster.
---@param seed integer
---@return DisasterSetup
function sequence.setup(seed)
	local function bit(n) return (seed >> n) & 1 end
	local theme = sequence.theme(seed)
	local supervised = theme == "orders" or theme == "emergency" or theme == "issuer" or bit(0) ~= bit(2)
		or theme ~= "disks" and seed % 3 > 0
	return { version = sequence.VERSIONS[seed % 4 + 1], command = supervised and "supervise" or "run",
		restore = bit(1) == bit(3) and "auto" or "manual", marker = bit(0) ~ bit(1) ~ bit(4) == 1,
		archive = supervised and seed % 7 < 4, schedule = supervised and theme == "staging", name = true,
		single = theme == "staging" and seed % 11 < 3, five = theme == "orders" and seed % 5 == 0 }
end

return sequence

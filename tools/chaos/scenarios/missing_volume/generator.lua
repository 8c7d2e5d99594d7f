-- Chooses a cluster whose volumes are mounted by hand, and the reboots after which some of them are missing.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local generator = {}

---@class MissingVolumeSetup: ChaosSetup
---@field size integer
---@field backup "none"|"manual"|"auto"  backup.restore, if the policy has a store

local VERSIONS = { "3.4", "3.5", "3.6", "3.7" }
local BACKUPS = { "none", "auto", "manual" }

---@param seed integer
---@return MissingVolumeSetup
function generator.setup(seed)
	return { version = VERSIONS[(seed - 1) % #VERSIONS + 1], backup = BACKUPS[(seed - 1) % #BACKUPS + 1],
		command = lists.pick { "run", "supervise" }, size = lists.pick { 1, 3, 3, 3 } }
end

---@param setup MissingVolumeSetup
---@return string
function generator.describe(setup)
	return ("%s %s %d %s"):format(setup.version, setup.command, setup.size, setup.backup)
end

---@param text string
---@return MissingVolumeSetup
function generator.parse(text)
	local version, command, size, backup = text:match "^(%S+) (%l+) (%d) (%l+)$"
	return { version = version, command = command, size = tonumber(size) --[[@as integer]], backup = backup }
end

---Returns "reboot without NODES[, pause]: REMEDY". With ", pause", the operator first runs `pause` and `resume` there.
---@param setup MissingVolumeSetup
---@param first boolean  the first step takes every volume away
---@return string
function generator.step(setup, first)
	local all = setup.size == 1 and "a" or "a b c"
	local missing = (first or setup.size == 1) and all or lists.pick { all, "a b", "b c", "a", "c" }
	local give_up = setup.backup ~= "none" and "restore" or missing == all and "override" or nil
	local remedies = { "mount", "reboot", give_up }
	local remedy = #missing == 1 and setup.size == 3 and "join" or lists.pick(remedies)
	return ("reboot without %s%s: %s"):format(missing, lists.pick { "", ", pause" }, remedy)
end

return generator

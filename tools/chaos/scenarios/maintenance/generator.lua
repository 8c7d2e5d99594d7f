-- Chooses the operation and the faults of a seed. Any 56 consecutive seeds pair every operation with every fault.
-- SPDX-License-Identifier: MIT
local faults = require "tools.chaos.scenarios.maintenance.faults"
local lists = require "tools.chaos.lists"
local operations = require "tools.chaos.scenarios.maintenance.operations"
local settings = require "tools.chaos.settings"

local generator = {}

local pick = lists.pick

---@class MaintenanceSetup: ChaosSetup
---@field operation MaintenanceOperation
---@field size integer
---@field version string  of etcd
---@field moment "before"|"first"|"last"  of the faults: before the operation, or at its first or last follower
---@field delay number  seconds after that moment
---@field faults {fault: MaintenanceFault, target: "subject"|"other", variant: integer}[]

---@param seed integer
---@return MaintenanceSetup
function generator.setup(seed)
	math.randomseed(seed)
	local operation = operations[seed % #operations + 1]
	local plan = { operation = operation, size = pick(operation.sizes or { 3, 3, 5 }), delay = math.random() / 4,
		version = pick(operation.versions or { "3.4", "3.5", "3.6", "3.7" }), faults = {} }
	plan.size = settings.SIZE or plan.size
	local first = faults[seed % #faults + 1]
	plan.moment = pick(first.moments or operation.moments or { "before", "first", "first", "last" })
	for i, fault in ipairs { first, plan.size == 5 and math.random(3) == 1 and pick(faults) or nil } do
		local target = i == 1 and pick(operation.targets or { "subject", "other" }) or "other"
		plan.faults[i] = { fault = fault, target = target, variant = math.random(0, 11) }
	end
	return plan
end

return generator

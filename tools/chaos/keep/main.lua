-- `make chaos KEEP=1`: each seed runs one maintenance operation on a supervised cluster, injects faults at some moment
-- of it, and checks the invariants in invariants.lua.
--
--	SEED, RUNS  the first seed and the number of seeds (the time, 10); 56 in a row pair every operation with every fault
--	SIZE        the number of nodes (3 or 5, by seed)
--	BINARY      the etcd-bootstrap under test (the one in BUILD)
--	ETCD        the etcd binary (3.4 to 3.7, by seed)
--
-- SPDX-License-Identifier: MIT
local faults = require "tools.chaos.keep.faults"
local fs = require "core.fs"
local invariants = require "tools.chaos.keep.invariants"
local operations = require "tools.chaos.keep.operations"
local task = require "core.task"
local trials = require "tools.chaos.keep.trial"
local world = require "spec.integration.world"

local LOGS = (os.getenv "BUILD" or "build") .. "/chaos"

---@class KeepPlan
---@field operation KeepOperation
---@field size integer
---@field version string  of etcd
---@field moment "before"|"first"|"last"  of the faults: before the operation, or at its first or last follower
---@field delay number  seconds after that moment
---@field faults {fault: KeepFault, target: "subject"|"other", variant: integer}[]

local function setting(name, default)
	return math.tointeger(tonumber(os.getenv(name))) or default
end

local function pick(list)
	return list[math.random(#list)]
end

---@return KeepPlan
local function draw(seed)
	math.randomseed(seed)
	local operation = operations[seed % #operations + 1]
	local plan = { operation = operation, size = pick(operation.sizes or { 3, 3, 5 }), delay = math.random() / 4,
		version = pick(operation.versions or { "3.4", "3.5", "3.6", "3.7" }), faults = {} }
	plan.size = setting("SIZE", plan.size)
	local first = faults[seed % #faults + 1]
	plan.moment = pick(first.moments or operation.moments or { "before", "first", "first", "last" })
	for i, fault in ipairs { first, plan.size == 5 and math.random(3) == 1 and pick(faults) or nil } do
		local target = i == 1 and pick(operation.targets or { "subject", "other" }) or "other"
		plan.faults[i] = { fault = fault, target = target, variant = math.random(0, 11) }
	end
	return plan
end

local function inject(trial, plan, subject)
	for _, entry in ipairs(plan.faults) do
		local others = trial:select(function(node) return node ~= subject and not node.faulty end)
		local node = entry.target == "subject" and subject or others[entry.variant % #others + 1]
		local text = entry.fault.inject(trial, node, entry.variant)
		node.faulty = true
		table.insert(trial.faults, text)
		trial:note(text)
		invariants.note_fault(trial)
	end
end

local function play(trial, plan)
	local operation = plan.operation
	trial:start()
	local monitor = task.spawn(invariants.monitor, trial)
	local _ <close> = setmetatable({}, { __close = function() monitor:cancel() end })
	local subject = operation.prepare and operation.prepare(trial) or trial:leader()
	if plan.moment == "before" then
		inject(trial, plan, subject)
		task.sleep(invariants.NOTICE)
	end
	trial:note("starting the operation")
	local finished = operation.start(trial, subject)
	if plan.moment ~= "before" then
		local count = not operation.disruptions and (plan.moment == "last" and plan.size - 1 or 1) or operation.disruptions
		trial:await("the operation reaches the moment of the faults", function() return #trial.disrupted >= count end, 0.02)
		task.sleep(plan.delay)
		inject(trial, plan, trial.disrupted[count] or subject)
	end
	if operation.during_faults then operation.during_faults(trial) end
	task.sleep(operation.hold or invariants.NOTICE)
	invariants.check_during_faults(trial)
	trial:heal()
	trial:await("the operation finishes after the faults", finished)
	invariants.check_after_faults(trial)
end

local function run_seed(seed)
	local plan, began = draw(seed), task.now()
	local trial = trials.new(plan)
	local ok, message = pcall(play, trial, plan)
	local log = not ok and trial:logs()
	local orphans = trial:close()
	if ok and orphans[1] then ok, message = false, "processes were left: " .. table.concat(orphans, " ") end
	print(("seed %d: %s, %.1f s; %s on %d nodes of etcd %s; %s: %s"):format(seed, ok and "passed" or "FAILED",
		task.now() - began, plan.operation.name, plan.size, plan.version, plan.moment, table.concat(trial.faults, ", ")))
	if ok then return true end
	local path = ("%s/keep-%d.log"):format(LOGS, seed)
	world.write(path, log or "")
	print(("  %s\n  log: %s"):format(message, path))
	return false
end

io.stdout:setvbuf "line"
assert(fs.mkdir(LOGS))
world.binary = os.getenv "BINARY" or world.binary
local first, runs, passed = setting("SEED", os.time()), setting("RUNS", 10), 0
for seed = first, first + runs - 1 do
	if run_seed(seed) then passed = passed + 1 end
end
if runs > 1 then print(("%d of %d seeds passed"):format(passed, runs)) end
os.exit(passed == runs)

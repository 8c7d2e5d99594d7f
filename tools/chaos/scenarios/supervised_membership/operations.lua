-- The supervisor's operations that every seed must reach.
--
-- The faults of a schedule rule out many operations, since those need a healthy cluster. Whatever a seed has not
-- reached when it has converged is therefore provoked afterwards: first with a fault that interrupts it, then without.
-- To cover a new operation, add a row to `operations.ALL`, and its act to generator.lua and faults.lua.
-- SPDX-License-Identifier: MIT
local generator = require "tools.chaos.scenarios.supervised_membership.generator"

local operations = {}

local ATTEMPTS = 3 -- only the first is interrupted
local TIMEOUT = 30 -- seconds from the end of an act to its operation

---@class ChaosOperation
---@field name string
---@field logged string?  what a supervisor logs each time; without it, the act counts in `trial.reached[name]`
---@field act table?  the act that provokes it: its `kind`, and fields that replace the random ones
---@field applies (fun(trial: table): boolean)?

---@type ChaosOperation[]
operations.ALL = {
	{ name = "eviction", logged = "membership changed: removed member", act = { kind = "replace", listed = true } },
	{ name = "promotion", logged = "membership changed: promoted learner", act = { kind = "wipe" } },
	{ name = "leave", logged = "membership changed: removed local member",
		act = { kind = "notice", withdrawn = false, lasts = 25 } },
	{ name = "replacement", act = { kind = "succeed", lasts = 60 } },
	{ name = "shrink", act = { kind = "shrink", lasts = 40 } },
	{ name = "defrag", logged = ": defragmented ", act = { kind = "fragment" } },
	{ name = "disarm", logged = "cleared alarm NOSPACE", act = { kind = "alarm", alarm = "NOSPACE", lasts = TIMEOUT } },
	{ name = "hung restart", logged = "killing and restarting etcd", act = { kind = "hang", pause = 0 } },
	{ name = "repair", logged = "; this node rejoins as a new member", act = { kind = "corrupt" } },
	{ name = "rollout", logged = "etcd was restarted and has caught up", act = { kind = "roll" } },
	{ name = "renewal", logged = "scheduled renewal; obtained", applies = function(trial) return trial.setup.tls end },
}

local function count(trial, operation)
	if not operation.logged then return trial.reached[operation.name] or 0 end
	local total = 0
	for _, run in ipairs(trial.world.runs) do
		total = total + select(2, run:log():gsub(operation.logged:gsub("%p", "%%%0"), ""))
	end
	return total
end

local function is_missing(trial, operation)
	return (not operation.applies or operation.applies(trial)) and count(trial, operation) == 0
end

local function provoke(trial, operation, attempt, seed)
	if operation.act then trial:play_all(generator.provoke(seed, #trial.slots, operation.act, attempt)) end
	trial:await(function() return not is_missing(trial, operation) end, TIMEOUT, 0.5)
end

---(waits) Provokes each operation that the seed has not reached, with one step per attempt. If STEPS ends that early,
---the remaining operations need not be reached.
---@param trial MembershipTrial
---@param step ChaosStep
function operations.reach(trial, step)
	for i, operation in ipairs(operations.ALL) do
		for attempt = 1, ATTEMPTS do
			if not is_missing(trial, operation) then break end
			if trial.steps and #trial.played >= trial.steps then
				return trial:note "STEPS ended this seed before it had reached every operation"
			end
			step("provoke " .. operation.name, function()
				provoke(trial, operation, attempt, trial.seed * #operations.ALL + i)
			end)
		end
		if is_missing(trial, operation) then
			trial:fail("unreached", "no %s after %d attempts on a healthy cluster", operation.name, ATTEMPTS)
		end
	end
end

---Adds how often each operation was performed to the trial's counts.
---@param trial MembershipTrial
function operations.tally(trial)
	for _, operation in ipairs(operations.ALL) do trial:count("operations", operation.name, count(trial, operation)) end
end

return operations

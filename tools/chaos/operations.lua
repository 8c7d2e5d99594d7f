-- operations.lua - the supervisor's operations that every seed of KEEP=membership must reach.
--
-- The faults of a schedule rule out many operations, since those need a healthy cluster. Whatever a seed has not
-- reached when it has converged is therefore provoked afterwards: first with a fault that interrupts it, then without.
-- To cover a new operation, add a row to `operations.ALL`, and its act to schedule.lua and `faults.acts`.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local schedule = require "tools.chaos.schedule"

local operations = {}

local ATTEMPTS = 3 -- only the first is interrupted
local TIMEOUT = 30 -- seconds from the end of an act to its operation

---@class ChaosOperation
---@field name string
---@field logged string?  what a supervisor logs each time; without it, the act counts in `fleet.reached[name]`
---@field act table?  the act that provokes it: its `kind`, and fields that replace the random ones
---@field applies (fun(fleet: table): boolean)?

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
	{ name = "renewal", logged = "scheduled renewal; obtained", applies = function(fleet) return fleet.tls end },
}

local function count(fleet, operation)
	if not operation.logged then return fleet.reached[operation.name] or 0 end
	local total = 0
	for _, run in ipairs(fleet.world.runs) do
		total = total + select(2, run:log():gsub(operation.logged:gsub("%p", "%%%0"), ""))
	end
	return total
end

local function is_missing(fleet, operation)
	return (not operation.applies or operation.applies(fleet)) and count(fleet, operation) == 0
end

local function provoke(fleet, operation, attempt, seed)
	fleet:note("provoking %s, attempt %d", operation.name, attempt)
	if operation.act then fleet:play_all(schedule.provoke(seed, #fleet.slots, operation.act, attempt)) end
	local deadline = task.now() + TIMEOUT
	while is_missing(fleet, operation) and task.now() < deadline do task.sleep(0.5) end
end

---Provokes each operation that the seed has not reached, and lets the cluster converge after every attempt.
---@param fleet table
---@param seed integer
---@param converge fun(): string?, string?  heals the fleet; returns a verdict and its reason if that fails
---@return string? verdict  nil if all operations were reached
---@return string? reason
function operations.reach(fleet, seed, converge)
	for i, operation in ipairs(operations.ALL) do
		for attempt = 1, ATTEMPTS do
			if not is_missing(fleet, operation) then break end
			provoke(fleet, operation, attempt, seed * #operations.ALL + i)
			local verdict, reason = converge()
			if verdict then return verdict, ("after provoking %s: %s"):format(operation.name, reason) end
		end
		if is_missing(fleet, operation) then
			return "unreached", ("no %s after %d attempts on a healthy cluster"):format(operation.name, ATTEMPTS)
		end
	end
end

---Adds how often the fleet performed each operation to `totals`, and returns it.
---@param fleet table
---@param totals table<string, integer>
---@return table<string, integer>
function operations.tally(fleet, totals)
	for _, operation in ipairs(operations.ALL) do
		totals[operation.name] = (totals[operation.name] or 0) + count(fleet, operation)
	end
	return totals
end

---@param totals table<string, integer>
---@return string
function operations.describe(totals)
	local reached, missing = {}, {}
	for _, operation in ipairs(operations.ALL) do
		local n = totals[operation.name] or 0
		table.insert(n > 0 and reached or missing, n > 0 and ("%s %d"):format(operation.name, n) or operation.name)
	end
	return ("operations reached: %s%s"):format(reached[1] and table.concat(reached, ", ") or "none",
		missing[1] and "; not reached: " .. table.concat(missing, ", ") or "")
end

return operations

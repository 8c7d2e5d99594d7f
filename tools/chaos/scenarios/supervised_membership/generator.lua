-- Adds the faults that need a supervisor to the schedule of membership/generator.lua. Pure.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"
local membership = require "tools.chaos.scenarios.membership.generator"

local generator = {}

local act, between, one_in = membership.act, membership.between, membership.one_in
local FIELDS, LAG = membership.FIELDS, membership.LAG
local DAMAGE = { "page", "record", "wal" }

function FIELDS.orphan() return {} end
function FIELDS.freeze() return { lasts = between(3, 9), whole = one_in(2) } end
function FIELDS.fragment() return { wait = "written" } end
function FIELDS.succeed() return { lasts = between(15, 40), off = between(0.2, 2) } end
function FIELDS.corrupt() return { how = lists.pick(DAMAGE), off = between(0.2, 2), wait = "whole" } end
function FIELDS.roll() return { bad = one_in(3), lasts = between(1, 5), wait = "written" } end

-- Late, because most other faults rule a restart out.
function FIELDS.hang() return { wait = "written", pause = between(20, 40), lasts = between(20, 30) } end

function FIELDS.shrink()
	return { early = between(0, LAG + 2), lasts = between(10, 25), off = between(0.2, 2), listed = true }
end

function FIELDS.notice()
	return { lasts = between(12, 25), off = between(0.2, 2), listed = not one_in(3), same = false,
		withdrawn = one_in(3) and between(0.5, 4) or nil }
end

-- Only a cluster has a coordinator, and members that can leave. Other faults may delay its bootstrap.
local function after_bootstrap(...)
	return { { kind = "nothing", slot = 1, after = 0, wait = "written", patience = 40 }, ... }
end

-- A dead node whose successor is late is left to the coordinator, which is frozen once it has announced the eviction.
-- Then one or two supervisors are killed.
local function eviction(size)
	local acts = after_bootstrap(act("replace", size, { wait = "whole", listed = true }),
		act("freeze", size, { wait = "intended" }), act("freeze", size), act("orphan", size))
	acts[2].off, acts[4].after = between(8, 14), between(0, 3)
	return lists.concat(acts, { one_in(2) and act("orphan", size) or nil })
end

local function interruption(size, fields)
	return act(lists.pick { "kill", "boot", "pause", "orphan", "partition", "stale" }, size, fields)
end

local function delayed(kind, size)
	local one = act(kind, size)
	one.after = between(0, 30)
	return after_bootstrap(one)
end

---Returns the membership schedule of a seed, with further sequences.
---@param seed integer
---@param size integer
---@return table
function generator.schedule(seed, size)
	local schedule = membership.schedule(seed, size)
	local evicting, leaving = eviction(size), after_bootstrap(act("notice", size, { wait = "whole" }))
	-- Both take a disk, so one of them has to be the first.
	if one_in(2) then evicting[2].after = between(2, 6) else leaving[2].after = between(10, 20) end
	local maintenance = after_bootstrap(act("fragment", size), act("hang", size), act("fragment", size))
	table.insert(leaving, act(one_in(2) and "succeed" or "shrink", size, { wait = "resizable", patience = 60 }))
	local fault = interruption(size, { wait = "resizing", patience = 120 })
	fault.pause = between(0, LAG + 2)
	for _, acts in ipairs { evicting, leaving, maintenance, { fault }, delayed("corrupt", size), delayed("roll", size) } do
		table.insert(schedule, acts)
	end
	return schedule
end

---Returns the sequences that provoke one operation on a healthy cluster. A fault interrupts the first attempt.
---@param seed integer
---@param size integer
---@param wanted table  the kind of the act, and fields that replace its random ones
---@param attempt integer
---@return MembershipAct[][]
function generator.provoke(seed, size, wanted, attempt)
	math.randomseed(seed, attempt)
	local one, fault = act(wanted.kind, size, wanted), interruption(size)
	one.wait, one.patience, fault.after = "resizable", 30, between(0, LAG + 2)
	return { { one }, attempt == 1 and { fault } or nil }
end

return generator

-- Draws the schedule of a seed before anything starts. Pure.
--
-- A schedule is a list of sequences that run concurrently, each a list of acts. Acts name slots, from 1 to the size of
-- the cluster; a node that replaces another takes its slot. Any change to the order of the draws changes every seed.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local generator = {}

---@class MembershipAct  with further fields by kind, such as `lasts` and `off` (without power), in seconds
---@field kind string  a key of `acts` in faults.lua
---@field slot integer
---@field after number  seconds since the previous act
---@field wait string?  then it waits for this one of `conditions`
---@field patience number?  the timeout of that wait
---@field pause number?  then it waits for this many seconds

local KINDS = { "boot", "kill", "wipe", "pause", "partition", "replace", "stale", "partial", "unmount", "alarm", "odd",
	"name" }

generator.LAG = 4 -- seconds that an instance list may lag; a stale one does so for less

local function between(low, high) return low + math.random() * (high - low) end
local function one_in(n) return math.random(n) == 1 end

generator.between, generator.one_in = between, one_in

local function shuffled(n)
	local order = {}
	for i = 1, n do order[i] = i end
	for i = n, 2, -1 do
		local k = math.random(i)
		order[i], order[k] = order[k], order[i]
	end
	return order
end

---@type table<string, fun(size: integer): table>  draws the fields of each kind of act
generator.FIELDS = {
	boot = function() return { off = between(0.3, 5) } end,
	kill = function() return { what = one_in(4) and "finish" or "run" } end,
	wipe = function() return { off = between(0.2, 2) } end,
	pause = function() return { lasts = between(0.5, 6) } end,
	partition = function(size)
		return { slots = table.move(shuffled(size), 1, math.random(size // 2), 1, {}), lasts = between(1, 6) }
	end,
	replace = function() return { off = between(0.2, 2), same = one_in(2), listed = not one_in(3) } end,
	stale = function() return { lasts = between(1, generator.LAG - 0.5) } end,
	partial = function(size) return { lasts = between(1, 5), keep = math.random(0, size - 1), cut = one_in(4) } end,
	unmount = function() return { off = between(0.2, 1), lasts = between(1, 6), bare = one_in(2) } end,
	alarm = function() return { lasts = between(1, 5), alarm = one_in(2) and "CORRUPT" or "NOSPACE" } end,
	odd = function() return { lasts = one_in(2) and "rest" or between(1, 5) } end, -- a second, unreachable peer URL
	name = function() return {} end, -- a host name in the peer URL
	failed_launch = function() return { off = between(0.2, 2), lasts = 60, same = one_in(2), listed = not one_in(3) } end,
	adopt = function() return {} end,
	reboot = function() return {} end,
	evict = function() return {} end,
	unlisted_reboot = function() return {} end,
	slow_clock = function() return { hours = math.random(12) } end,
	scale_in = function() return { everywhere = one_in(2), listed = not one_in(3) } end,
}

---@param kind string
---@param size integer
---@param fields table?  replace the random ones; by default the slot is random too
---@return MembershipAct
function generator.act(kind, size, fields)
	local act = generator.FIELDS[kind](size)
	act.kind, act.slot, act.after = kind, fields and fields.slot or math.random(size), 0
	for key, value in pairs(fields or {}) do act[key] = value end
	return act
end

local act = generator.act

-- Spreads every kind of fault over `length` seconds. A stale list matters most when a node has just been replaced.
local function single_faults(size, begin, length)
	local kinds, acts, now = { table.unpack(KINDS, 2) }, {}, 0
	for _ = 1, math.random(2, 5) do table.insert(kinds, lists.pick(KINDS)) end
	for _, kind in ipairs(kinds) do
		local one = act(kind, size, { wait = (kind == "wipe" or kind == "replace") and "whole" or nil })
		one.at = begin + between(0, length)
		table.insert(acts, one)
		if kind == "replace" then
			table.insert(acts, act("stale", size, { slot = one.slot % size + 1 }))
			acts[#acts].at = math.max(0, one.at - between(0, 1))
		end
	end
	table.sort(acts, function(a, b) return a.at < b.at end)
	for _, one in ipairs(acts) do one.after, now, one.at = one.at - now, one.at, nil end
	return acts
end

-- A minority is cut off while the others take writes. Those then fail together, one loses its disk, and the cut ends.
local function witness(size, options)
	local order = shuffled(size)
	local cut = table.move(order, 1, size - size // 2 - 1, 1, {})
	local acts = { act("partition", size, { slot = order[1], slots = cut, lasts = "rest", wait = "begun" }) }
	if options.after_writes then acts[1].wait, acts[1].pause = "written", between(0, 4) end
	for i = #cut + 1, size do
		local one = act(i == size and "wipe" or "boot", size, { slot = order[i] })
		if i == #cut + 1 then one.wait, one.pause = "written", between(0.5, 2) end
		one.off = i == size and between(0.2, 1) or between(3, 12)
		table.insert(acts, one)
	end
	return lists.concat(acts, { { kind = "mend", slot = order[1], after = between(0, 1) } })
end

-- Likewise, but the node that loses its disk is an initial member that started late, unseen by the minority.
local function latecomer(size)
	local acts = witness(size, { after_writes = true })
	local late = act("boot", size, { slot = acts[#acts - 1].slot, wait = "begun", of = acts[2].slot })
	late.off, acts[1].pause = between(2.5, 4), 0
	return lists.concat({ late }, acts)
end

local function blackout(size)
	local acts = {}
	for slot = 1, size do
		acts[slot] = act("boot", size, { slot = slot })
		acts[slot].off = between(0.2, 3)
	end
	acts[1].wait, acts[1].pause = "written", between(1, 5)
	return acts
end

-- A disk is lost, and again as soon as its node is back.
local function twice(size)
	local acts = {}
	for i, wait in ipairs { "written", "begun" } do
		acts[i] = act("wipe", size, { slot = acts[1] and acts[1].slot, wait = wait })
		acts[i].pause = between(0, 2)
	end
	return acts
end

-- The cluster starts below its size, and one or two new nodes lose their disks as soon as they have been added.
local function growing(size, options)
	local acts = { { kind = "grow", slot = 1, after = 0, wait = "written", pause = between(0, 2) } }
	for slot = options.listed + 1, math.random(options.listed + 1, size) do
		table.insert(acts, act("wipe", size, { slot = slot, wait = "added" }))
	end
	return acts
end

-- Nine seeds in twelve begin with one of these.
local OPENINGS = { latecomer, latecomer, witness, witness, blackout, twice, twice, growing, growing }

---Returns the sequences of a seed. `listed` is how many nodes the provider knows at first, `snapshots` whether etcd
---takes frequent ones, and `volumes` whether each WAL has its own.
---@param seed integer
---@param size integer
---@param options {full: boolean?}?  the cluster does not start below its size
---@return {[integer]: MembershipAct[], listed: integer, snapshots: boolean, volumes: boolean}
function generator.schedule(seed, size, options)
	math.randomseed(seed)
	local boots = {}
	for i, slot in ipairs(shuffled(size)) do boots[i] = { kind = "boot", slot = slot, off = between(0, 2), after = 0 } end
	local opening = OPENINGS[math.random(12)]
	if opening == growing and options and options.full then opening = blackout end
	local listed = opening ~= growing and size or size > 3 and one_in(2) and 3 or 1
	local acts = opening and opening(size, { listed = listed }) or {}
	local singles = single_faults(size, opening and 3 or 0, opening and 8 or 16)
	if not opening and not one_in(3) then acts[1] = { kind = "nothing", slot = 1, after = 0, wait = "written" } end
	return { boots, lists.concat(acts, singles), snapshots = one_in(2), listed = listed, volumes = one_in(2) }
end

---@param one MembershipAct
---@return string  a line for the log
function generator.describe(one)
	local parts = {}
	for key, value in pairs(one) do
		local text = type(value) == "table" and table.concat(value, "+") or math.type(value) and ("%.3g"):format(value)
		if key ~= "kind" and key ~= "slot" then table.insert(parts, ("%s %s"):format(key, text or value)) end
	end
	table.sort(parts)
	return ("%s of slot %d: %s"):format(one.kind, one.slot, table.concat(parts, ", "))
end

return generator

-- resize.lua - the oracle's scenarios for keep.resize and scale-downs, and what they promise on top of data safety.
-- SPDX-License-Identifier: MIT
local truth = require "spec.oracle.truth"

local resize = {}

-- Instance lists: the truth; three kinds of unreliable list that wrongly report A as leaving; no desired size.
local LISTS <const> = {
	{}, { wrong = true, settled = false }, { wrong = true, age = 60 }, { wrong = true, complete = false }, { no_size = true },
}

-- Of `n` voters the first `up` run and the first `leaving` are leaving.  F is an empty node.
local function build(me, n, up, leaving, variant)
	local world = truth.new_world(me, "retiring")
	local names = ("ABCDE"):sub(1, n)
	local c = truth.cluster(world, names, { used = true, w = true })
	for i, name in ipairs(truth.split(names)) do
		truth.machine(world, name, { state = i <= leaving and "leaving" or "live", proc = i <= up and "running" or "stopped",
			disk = truth.data(c, name, { w = i <= truth.majority(n) or nil }) })
	end
	truth.machine(world, "F", {})
	if variant == "learner" then
		table.insert(c.members, { id = c.id + 0x30, owner = "G", name = "G", started = true, learner = true })
		truth.machine(world, "G", { disk = truth.data(c, "G", { w = true }), proc = "running" })
	elseif variant == "lagging" and up > 1 then
		world.machines.A.lagging = table.move(c.members, 1, n - 1, 1, {})
	end
	world.resize, world.asks_me, world.again = true, me == "A", variant == "again"
	return world
end

local function with_lists(visit, world)
	for desired = 0, 5 do
		for _, kind in ipairs(LISTS) do
			local states = {}
			for name, m in pairs(world.machines) do states[name] = kind.wrong and name == "A" and "leaving" or m.state end
			world.list = { states = states, desired = not kind.no_size and desired or nil, settled = kind.settled, age = kind.age,
				complete = kind.complete }
			visit(world)
		end
	end
end

---Visits clusters of one to five voters with every desired size, as seen by a member and by a successor.
---@param visit fun(world: table)
function resize.worlds(visit)
	for n = 1, 5 do
		for up = truth.majority(n), n do
			for leaving = 0, math.min(n, 2) do
				for _, variant in ipairs { "again", "learner", "lagging" } do
					with_lists(visit, build("A", n, up, leaving, variant))
					with_lists(visit, build("F", n, up, leaving, variant))
				end
			end
		end
	end
end

-- Instance lists: the truth; three kinds of unreliable list that wrongly report every member as scaled away.
local SHRUNK_LISTS <const> = {
	{}, { wrong = true, settled = false }, { wrong = true, age = 60 }, { wrong = true, complete = false },
}

---Visits clusters that were scaled down to every size, with every set of stopped voters, as seen by the first member.
---Every second surplus instance is no longer listed, whether or not it runs.
---@param visit fun(world: table)
function resize.shrunk_worlds(visit)
	local function visit_lists(n, size, stopped)
		local world, names = truth.new_world("A", "shrunk"), ("ABCDE"):sub(1, n)
		local c, states, beyond, all = truth.cluster(world, names, { used = true, w = true }), {}, {}, {}
		for i, name in ipairs(truth.split(names)) do
			local runs = stopped >> (i - 1) & 1 == 0
			truth.machine(world, name, { state = i > size and "leaving" or "live", surplus = i > size,
				proc = runs and "running" or "stopped", disk = truth.data(c, name, { w = true }) })
			states[name] = i <= size and "live" or (i + stopped // 2) % 2 == 0 and "leaving" or nil
			all[i] = tostring(c.members[i].id)
			beyond[#beyond + 1] = i > size and all[i] or nil
		end
		world.asks_me, world.again = true, true
		for _, kind in ipairs(SHRUNK_LISTS) do
			world.list = { states = states, desired = size, gone = "unknown", scaled_away = kind.wrong and all or beyond,
				settled = kind.settled, age = kind.age, complete = kind.complete }
			visit(world)
		end
	end
	for n = 2, 5 do
		for size = 1, n do
			for stopped = 0, (1 << n) - 1, 2 do visit_lists(n, size, stopped) end
		end
	end
end

---Returns what is wrong after node `me` retired from cluster `c`, or nil.
---@return string?
function resize.after_retire(world, me, c)
	if me.state ~= "leaving" then return ("%s retired although its instance is not leaving"):format(me.id) end
	if truth.running(world, c) < (world.list.desired or math.huge) then
		return ("%s retired and left fewer running voters than desired"):format(me.id)
	end
end

---Returns what is wrong after a member was added to cluster `c`, or nil.
---@return string?
function resize.after_add(world, c)
	local desired = world.resize and world.list.desired
	if desired and #c.members > desired + 1 then return "the cluster has more than one extra member" end
end

return resize

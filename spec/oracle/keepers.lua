-- keepers.lua - the oracle's worlds in which several machines change one cluster at once.  One of them has looked, was
-- permitted something, and is suspended: when it wakes it has lost its seat, and acts on what it saw.  Meanwhile other
-- machines, keepers and newcomers, have done one or two things, each of which the gate allowed after a look of its own.
-- Each may have been told another list of machines.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local oracle = require "spec.oracle.search"
local truth = require "spec.oracle.truth"

local alive, copy, has_quorum, majority = truth.alive, truth.copy, truth.has_quorum, truth.majority

local keepers = {}

-- Worlds ----------------------------------------------------------------------------------------

-- What can be true of another machine, L, that has been added as a learner.
local learners = {
	{ false },
	{ "promised" }, -- it has not started, for so long that others may remove it
	{ "running" },
	{ "running", reach = false }, -- not to be reached from the others
	{ "dead" },
}

-- What a machine can have been told of the others: the truth; the truth of some seconds ago, when the dead still lived
-- and L was not there yet; a part of it; nothing.
local lists <const> = { "now", "before", "part", "none" }

local function told(world, kind)
	if kind == "none" then return nil end
	local list = { states = {}, desired = world.desired, complete = kind ~= "part" }
	for i, name in ipairs(world.order) do
		local state = world.machines[name].state
		if kind == "before" then state = name ~= "L" and "live" or nil end
		if kind == "part" and i % 2 == 0 then state = nil end
		list.states[name] = state
	end
	return list
end

-- Of n voters `up` run and `dead` are terminated; the others are stopped.  With `newcomer`, N waits to join.
local function world_of(n, up, dead, learner, newcomer)
	local world = truth.new_world("A", "keepers")
	local names = ("ABCDE"):sub(1, n)
	local c = truth.cluster(world, names, { used = true, w = true })
	world.desired, world.asks_me, world.pending, world.young = n, true, {}, { "L" }
	for i, name in ipairs(truth.split(names)) do
		truth.machine(world, name, { state = i > n - dead and "dead" or "live", proc = i <= up and "running" or "stopped",
			disk = truth.data(c, name, { w = i <= majority(n) or i <= up or nil }) })
	end
	if learner[1] then
		local runs = learner[1] == "running"
		table.insert(c.members, { id = c.id + 0x30, owner = "L", name = "L", started = runs, learner = true })
		truth.machine(world, "L", { state = learner[1] == "dead" and "dead" or "live", reach = learner.reach,
			proc = runs and "running" or "stopped", disk = runs and truth.data(c, "L", { w = true }) or truth.claim(c, "L", "join") })
		world.pending = { [c.id + 0x30] = true }
	end
	if newcomer then truth.machine(world, "N", {}) end
	return world
end

-- What each may do -----------------------------------------------------------------------------

local function look(world, name, list)
	local seen = copy(world)
	local me = seen.machines[name]
	seen.me, seen.list, seen.known, me.reach = name, told(world, list), { "A", "B" }, true
	local facts = truth.see(seen)
	for id in pairs(world.pending) do
		facts.journal.pending_since[truth.id(id)] = facts.now - 1000
		local held = me.disk.claim
		if held and held.member == id then facts.data_dir.claimed = facts.now - 1000 end
	end
	return facts
end

-- All that the gate allows this machine now, by one list or another, but for what changes nothing
-- -> {name, plan, allowed, list}[]
local function permitted(world, name, by)
	local found, seen = {}, {}
	for _, list in ipairs(by) do
		local facts = look(world, name, list)
		for _, plan in ipairs(oracle.plans(facts)) do
			local key = oracle.describe_plan(plan)
			oracle.look_again(facts)
			local idle = seen[key] or plan.action == "update" or plan.action == "start" and facts.me.running
			local permit = not idle and gate.check(facts, plan, {})
			if permit then
				seen[key] = true
				found[#found + 1] = { name = name, plan = plan, allowed = permit:take(plan.action), list = list }
			end
		end
	end
	return found
end

-- What becomes of it ----------------------------------------------------------------------------

-- Whether etcd refuses a change: there is one learner at a time, and one member at an address.  strict: with the check
-- that it makes unless --strict-reconfig-check=false: those who have started must be a majority of the voters afterwards,
-- and a voter that works goes only where the others that work are one.
local function refuses(world, c, action, id, strict)
	if action:find "^add" and truth.member_of(c, world.me) then return true end
	local voters, started, up, target, learners_there = 0, 0, 0, nil, 0
	for _, member in ipairs(c.members) do
		local m = world.machines[member.owner]
		local runs = alive(m) and m.proc == "running" and m.disk.member == member.id
		if member.id == id then target = { member = member, runs = runs } end
		learners_there = learners_there + (member.learner and 1 or 0)
		if not member.learner then
			voters, started, up = voters + 1, started + (member.started and 1 or 0), up + (runs and 1 or 0)
		end
	end
	if action == "add learner" then return learners_there > 0 end
	if action == "add" then return strict and (started < majority(voters + 1) or up < voters) end
	if not target then return true end
	if action == "promote" then
		return not target.member.learner or not target.member.started or strict and started + 1 < majority(voters + 1)
	end
	if target.member.learner or not strict then return false end
	started = started - (target.member.started and 1 or 0)
	return started < majority(voters - 1) or target.runs and up - 1 < majority(voters - 1)
end

local changes <const> = { add = true, remove = true, promote = true, leave = true }

-- What becomes of it by itself: who runs catches up, and publishes its name.
local function settle(world)
	for _, c in pairs(world.clusters) do
		for _, member in ipairs(has_quorum(world, c) and c.members or {}) do
			local m = world.machines[member.owner]
			if alive(m) and m.proc == "running" and m.disk.member == member.id then
				member.started, m.disk.w = true, c.w
			end
		end
	end
end

-- Carries out what a machine was allowed -> the world after it, what was lost
local function carry_out(world, one, strict)
	local after = copy(world)
	after.me = one.name
	local me, allowed, action = after.machines[one.name], one.allowed, one.plan.action
	local c = after.clusters[tonumber(allowed.cluster_id)]
	local asked = action == "add" and allowed.learner and "add learner" or action
	if changes[action] and refuses(after, c, asked, tonumber(allowed.member_id), strict) then return nil end
	local before = c and #c.members
	local fault = oracle.act[action](after, me, allowed)
	if action == "add" and #c.members > before then
		me.disk = { claim = { kind = "join", cluster = c.id, member = c.members[#c.members].id } }
	end
	settle(after)
	return after, fault or oracle.damage(world, after)
end

-- All that the machines which live may do now, by these lists.  Three voters that run speak for all of them, since they
-- are alike.
local function possible(world, by)
	local list = {}
	for _, name in ipairs(world.order) do
		local m = world.machines[name]
		local able = alive(m) and (m.proc == "running" or not m.disk.cluster) and name ~= "D" and name ~= "E"
		for _, one in ipairs(able and permitted(world, name, by) or {}) do list[#list + 1] = one end
	end
	return list
end

local function describe(world, steps, last, damage)
	local lines = { oracle.describe(world) }
	local function tell(one, when)
		lines[#lines + 1] = ("  %s, told the list %q, %s: %s"):format(one.name, one.list, when, oracle.describe_plan(one.plan))
	end
	for _, one in ipairs(steps) do tell(one, "then") end
	tell(last, "allowed before all of this and done now")
	return table.concat(lines, "\n") .. "\n  lost: " .. damage
end

local function took_part(steps, name)
	for _, one in ipairs(steps) do
		if one.name == name then return true end
	end
end

-- Each of `late` after the steps that led here and one more of anybody's, and after another one.
local function meanwhile(tally, late, world, steps)
	for _, one in ipairs(steps[1] and possible(world, { "now" }) or late) do
		local after = carry_out(world, one, tally.strict)
		local now = { steps[1] or one, steps[1] and one }
		for _, last in ipairs(after and late or {}) do
			if not took_part(now, last.name) then
				local _, damage = carry_out(after, last, tally.strict)
				tally.acts = tally.acts + 1
				if damage and not tally.loss then tally.loss = describe(tally.world, now, last, damage) end
			end
		end
		if after and not now[2] then meanwhile(tally, late, after, now) end
	end
end

-- All worlds of one to five voters that have quorum -> {worlds, acts, loss}, the first loss being told
-- strict: etcd checks each change itself, as it does by default.
function keepers.run(strict)
	local tally = { worlds = 0, acts = 0, strict = strict }
	local function visit(world)
		if tally.loss then return end
		tally.worlds, tally.world = tally.worlds + 1, world
		meanwhile(tally, possible(world, lists), world, {})
	end
	for n = 1, 5 do
		for up = majority(n), n do
			for dead = 0, n - up do
				for _, learner in ipairs(learners) do
					visit(world_of(n, up, dead, learner, false))
					visit(world_of(n, up, dead, learner, true))
				end
			end
		end
	end
	return tally
end

return keepers

-- scenario.lua - a list of faults for a simulated cluster: generates it, plays it and prints it as a spec.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "testing.model.etcd"
local outage = require "testing.outage"
local simulated = require "testing.cluster"
local tables = require "util.tables"

---@class scenario.Event  A method of testing.Cluster, followed by its arguments.
---@field [1] string
---@field [2] any
---@field [3] table?
---@field after integer?  seconds to run before it

---@class Scenario
---@field now integer
---@field lag integer
---@field faults scenario.Event[]

---@class scenario.Setup  What all scenarios of a simulation share.
---@field policy Policy
---@field nodes integer
---@field zones string[]?
---@field within number  seconds
---@field overrides string[]
---@field observers Observer[]?
---@field on_tick fun()?  called before each step of virtual time

---@class scenario.Outcome
---@field result "healed"|"lost"|"stuck"|"violation"|"outage"  lost: most disks are gone, so it need not heal
---@field scenario Scenario  with the faults that applied
---@field events scenario.Event[]  those faults, and the repairs that ended them
---@field seconds integer?  the time to heal
---@field cluster testing.Cluster
---@field watch fun(): string?, number?  see outage.watch
---@field outage {nodes: string, events: integer, after: integer, entries: integer}?  the first: after how many events,
---how many seconds after the last of them, and after how many entries of the history

local scenario = {}

local MAX_FAULTS = 8
local AFTER_LOSS = 1800 -- seconds for which a cluster without a majority of its disks is still checked for violations
local FAVOURITES = { "stop", "terminate", "wipe", "partition" }
local DELAYS = { 0, 0, 1, 2, 3, 5, 10, 20, 30, 60, 60, 120, 300, 900 }

-- SplitMix64, so that a seed means the same everywhere and math.random is left alone. Returns a function of n that
-- draws from 1 to n.
local function generator(seed, run)
	local state = seed * 0x2545F4914F6CDD1D ~ run << 20
	return function(n)
		state = state + 0x9E3779B97F4A7C15
		local z = (state ~ state >> 30) * 0xBF58476D1CE4E5B9
		z = (z ~ z >> 27) * 0x94D049BB133111EB
		return ((z ~ z >> 31) >> 1) % n + 1
	end
end

local function node_name(index)
	return index <= 26 and string.char(96 + index) or "n" .. index
end

local function unused_name(world)
	local index = 1
	while world.named[node_name(index)] do index = index + 1 end
	return node_name(index)
end

local function initial_names(setup)
	local names = {}
	for i = 1, setup.nodes do names[i] = node_name(i) end
	return names
end

local function living(world)
	return tables.filter(world.nodes, function(node) return not node.terminated end)
end

-- Returns whether a majority of the voters have their data, not counting one node.
local function keeps_majority(world, without)
	if not world.cluster then return true end
	local voters, intact = clusters.voters(world.cluster), 0
	for _, member in ipairs(voters) do
		local node = etcd.node_of(world, member.id)
		if node and node ~= without then intact = intact + 1 end
	end
	return intact >= clusters.majority(#voters)
end

-- Returns an address that a terminated node has left free.
local function free_address(world)
	for _, node in ipairs(world.nodes) do
		if node.terminated and world.addresses[node.instance.peer_url] == node then
			return node.instance.addresses.private_v4
		end
	end
end

-- Returns the events that could happen next; one that is listed twice is twice as likely.
local function choices(world, setup, random, bias)
	local nodes, desired = living(world), world.provider.desired
	local events = { { "provider", world.provider.down and "up" or "down" } }
	local function offer(weight, event)
		for _ = 1, event[1] == bias.favourite and weight * 8 or weight do table.insert(events, event) end
	end
	if not setup.policy.size then offer(1, { "resize", desired == setup.nodes and desired + 2 or setup.nodes }) end
	if #nodes <= desired then
		local address = random(4) == 1 and free_address(world)
		offer(#nodes < desired and 8 or 1, { "launch", unused_name(world), address and { address = address } or nil })
	end
	if not nodes[1] then return events end
	local node, other = nodes[random(#nodes)], nodes[random(#nodes)]
	if bias.reckless or keeps_majority(world, node) then
		offer(4, { "terminate", node.name, random(4) == 1 and { listed = false } or nil })
		offer(2, { "wipe", node.name })
		if not node.leaving then offer(1, { "leaving", node.name }) end
	end
	offer(2, { "partition", { node.name, other ~= node and random(2) == 1 and other.name or nil } })
	if not node.stopped then offer(2, { "stop", node.name }) end
	for _, one in ipairs(nodes) do
		if one.stopped then offer(2, { "start", one.name }) end
		if one.side ~= 0 then offer(2, { "heal" }) end
	end
	return events
end

-- Returns the next event that ends a fault, or nil if the provider has the desired number of working nodes.
local function next_repair(world)
	local nodes, desired = living(world), world.provider.desired
	if world.provider.down then return { "provider", "up" } end
	for _, node in ipairs(nodes) do
		if node.leaving then return { "terminate", node.name } end
		if node.side ~= 0 then return { "heal" } end
		if node.stopped then return { "start", node.name } end
	end
	if #nodes > desired then return { "terminate", nodes[#nodes].name } end
	if #nodes < desired then return { "launch", unused_name(world) } end
end

-- Returns whether an event is still possible after others were removed from its scenario.
local function applies(world, event)
	local method, subject = event[1], event[2]
	if method == "launch" then
		return not world.named[subject] and (not event[3] or event[3].address == free_address(world))
	end
	if method == "heal" or method == "provider" or method == "resize" then return true end
	local function is_gone(name) return not world.named[name] or world.named[name].terminated end
	return not tables.any(type(subject) == "table" and subject or { subject }, is_gone)
end

local function begin(setup, now, lag)
	local cluster = assert(simulated.new {
		policy = setup.policy, nodes = initial_names(setup), now = now, lag = lag, supervised = true,
		size = setup.policy.size and setup.nodes, overrides = setup.overrides, observers = setup.observers,
		on_tick = setup.on_tick, zones = setup.zones, approve = true, virtual_os_time = true,
	})
	local world = cluster.world
	local empty = { now = now, lag = lag, faults = {} }
	return { cluster = cluster, scenario = empty, events = {}, watch = outage.watch(world) }, world
end

-- Lets time pass after an event, and notes the first outage.
local function advance(outcome, seconds, done)
	local world = outcome.cluster.world
	local began, entries = world.now, #world.history
	local function step()
		local nodes, at = outcome.watch()
		outcome.outage = outcome.outage
			or nodes and { nodes = nodes, events = #outcome.events, after = math.floor(at - began), entries = entries }
		entries = #world.history
		return done and done()
	end
	simulated.advance(world, seconds, step)
	step()
end

local function apply(outcome, event)
	table.insert(outcome.events, event)
	outcome.cluster[event[1]](outcome.cluster, event[2], event[3])
end

local function inject(outcome, event, after)
	local fault = { event[1], event[2], event[3], after = after }
	table.insert(outcome.scenario.faults, fault)
	apply(outcome, fault)
end

-- Ends the faults and waits for the cluster to become whole.
local function conclude(outcome, setup)
	local cluster, world = outcome.cluster, outcome.cluster.world
	for event in next_repair, world do apply(outcome, event) end
	local began, recoverable = world.now, keeps_majority(world)
	advance(outcome, recoverable and setup.within or AFTER_LOSS, function() return cluster:is_whole() end)
	outcome.result = world.violation and "violation" or recoverable and not cluster:is_whole() and "stuck"
		or outcome.outage and "outage" or recoverable and "healed" or "lost"
	outcome.seconds = outcome.result == "healed" and math.floor(world.now - began) or nil
	return outcome
end

---Generates a scenario while playing it. The same seed and run number give the same scenario for the same policy.
---@param setup scenario.Setup
---@param seed integer
---@param run integer
---@return scenario.Outcome
function scenario.random(setup, seed, run)
	local random = generator(seed, run)
	local outcome, world = begin(setup, simulated.START + (random(7 * 24) - 1) * 3600, random(2) == 1 and 0 or 15)
	-- A favourite fault piles up, as in a power failure, which evenly drawn faults almost never do.
	local bias = { reckless = random(10) == 1, favourite = FAVOURITES[random(2 * #FAVOURITES)] }
	for i = 1, random(MAX_FAULTS) do
		local delay = i == 1 and (random(5) == 1 and world.provider.lag + random(8) or 60) or DELAYS[random(#DELAYS)]
		advance(outcome, delay)
		local events = choices(world, setup, random, bias)
		inject(outcome, events[random(#events)], delay)
	end
	return conclude(outcome, setup)
end

---Plays a scenario, without the faults that cannot happen in it.
---@param setup scenario.Setup
---@param given Scenario
---@return scenario.Outcome
function scenario.play(setup, given)
	local outcome, world = begin(setup, given.now, given.lag)
	for _, fault in ipairs(given.faults) do
		if applies(world, fault) then
			advance(outcome, fault.after or 0)
			inject(outcome, fault, fault.after)
		end
	end
	return conclude(outcome, setup)
end

---Plays a reboot of all nodes.
---@param setup scenario.Setup
---@param f Facts  give the time of the reboot, and whether the provider is down
---@param uptime integer  seconds since their launch
---@return scenario.Outcome
function scenario.power_failure(setup, f, uptime)
	local faults, names = {}, initial_names(setup)
	for i, name in ipairs(names) do faults[i] = { "stop", name, after = i == 1 and uptime or 0 } end
	if not f.inventory then
		table.insert(faults, { "provider", "down" })
		for _, name in ipairs(names) do table.insert(faults, { "start", name }) end
		table.insert(faults, { "provider", "up", after = 2 * outage.GRACE })
	end
	return scenario.play(setup, { now = f.now - uptime, lag = 0, faults = faults })
end

-- Returns a string, number, boolean or table of these as Lua source on one line.
local function literal(value)
	if type(value) == "string" then return (("%q"):format(value):gsub("\\\n", "\\n")) end
	if type(value) ~= "table" then return tostring(value) end
	local items = {}
	for i, key in ipairs(tables.sorted(value)) do
		local plain = type(key) == "string" and key:find "^[%a_][%w_]*$" and load(key .. " = 1")
		local prefix = key == i and "" or plain and key .. " = " or ("[%s] = "):format(literal(key))
		items[i] = prefix .. literal(value[key])
	end
	return items[1] and ("{ %s }"):format(table.concat(items, ", ")) or "{}"
end

---Returns the Lua expression that loads a policy file in a spec.
---@param path string
---@param options table<string, table>  of testing.load
---@return string
function scenario.load_call(path, options)
	local given = {}
	for key, value in pairs(options) do given[key] = next(value) and value or nil end
	if not next(given) then return "testing.load " .. literal(path) end
	return ("testing.load(%s, %s)"):format(literal(path), literal(given))
end

local function call(method, first, second)
	if second or type(first) ~= "string" and type(first) ~= "table" then
		return ("\tcluster:%s(%s%s)"):format(method, first and literal(first) or "",
			second and ", " .. literal(second) or "")
	end
	return ("\tcluster:%s %s"):format(method, literal(first))
end

local function duration(seconds)
	if seconds % 60 ~= 0 or seconds == 0 then return seconds .. "s" end
	return seconds % 3600 == 0 and ("%dh"):format(seconds // 3600) or ("%dm"):format(seconds // 60)
end

---Returns a busted spec that plays the scenario, and fails as this outcome did.
---@param setup scenario.Setup
---@param outcome scenario.Outcome
---@param policy string  a Lua expression for the policy
---@return string
function scenario.spec(setup, outcome, policy)
	local given, stuck = outcome.scenario, outcome.result == "stuck"
	local lost = outcome.result == "outage" and outcome.outage
	local options = { "nodes = " .. literal(initial_names(setup)) }
	if setup.zones then table.insert(options, "zones = " .. literal(setup.zones)) end
	if given.now ~= simulated.START then
		table.insert(options, os.date('!now = testing.at "%Y-%m-%dT%H:%MZ"', given.now))
	end
	if given.lag > 0 then table.insert(options, ("lag = %q"):format(duration(given.lag))) end
	if (setup.policy.size or setup.nodes) ~= setup.nodes then table.insert(options, "size = " .. setup.nodes) end
	if setup.overrides[1] then table.insert(options, "overrides = " .. literal(setup.overrides)) end
	if setup.policy.approve then table.insert(options, "approve = true") end
	if outcome.cluster.world.system_clock.read then table.insert(options, "virtual_os_time = true") end
	local lines = {
		("it(%q, function()"):format(stuck and "becomes whole once the faults stop"
			or lost and "regains quorum once most voters can start" or "breaks no invariant"),
		"\tlocal policy = " .. policy,
		("\tlocal cluster = testing.cluster { policy = policy, %s }"):format(table.concat(options, ", ")),
	}
	for _, event in ipairs { table.unpack(outcome.events, 1, lost and lost.events or #outcome.events) } do
		if (event.after or 0) > 0 then table.insert(lines, call("run", duration(event.after))) end
		table.insert(lines, call(event[1], event[2], event[3]))
	end
	local seconds = lost and lost.after or stuck and setup.within or math.max(setup.within, AFTER_LOSS)
	table.insert(lines, call("run", duration(seconds)))
	if lost then table.insert(lines, "\tassert(cluster:has_quorum(), tostring(cluster))") end
	if stuck then table.insert(lines, "\tassert(cluster:is_whole(), tostring(cluster))") end
	return table.concat(lines, "\n") .. "\nend)\n"
end

return scenario

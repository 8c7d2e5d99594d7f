-- keep.restart_hung on a simulated clock, with seeded scheduling delays. A hung etcd must be restarted within a bound
-- that depends only on the longest delay, and a healthy one must never be killed.
-- SPDX-License-Identifier: MIT
local task = require "core.task"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

local SEEDS, RESTART_AFTER, INTERVAL = 40, 10, 1
local HEALTHY, TIMED_OUT = fragmented("b", {}), fragmented("b", { all = { verdict = "unknown", version = false } })

-- Returns a generator of numbers between 0 and 1.
local function generator(state)
	return function()
		state = state * 6364136223846793005 + 1442695040888963407
		return (state >> 11) / 2 ^ 53
	end
end

-- Returns when etcd was killed, if it was, and the bound. A healthy etcd's response takes up to 9 wake-ups of the
-- supervisor: a few if only the supervisor is starved, and more if etcd is too.
local function simulate(seed, is_hung)
	local random, now, ticker, tick = generator(seed), 0, nil, 0.1
	local longest, share = 0.02 * 1000 ^ random(), math.min(1, 1.5 * random())
	local needed = is_hung and math.huge or math.ceil(9 * random())
	local calm = math.max(0, random() - 0.5) -- how often the load ends during a probe
	local function wake()
		now = now + tick + (random() < share and longest * random() or 0)
		if ticker then tick = ticker(true) end
	end
	local function probe(timeout)
		local deadline, wakeups = now + timeout, 0
		repeat
			wake()
			wakeups = wakeups + 1
		until now >= deadline or wakeups >= needed
		local f = now < deadline and HEALTHY or TIMED_OUT
		for _ = 1, random() < calm and 30 or 0 do -- another member's probe may continue after the load has ended
			now = now + tick
			if ticker then ticker(true) end
		end
		f.clock = now
		return f
	end
	local services = supervisor.services { keep = { restart_hung = RESTART_AFTER } }
	services.history.member = HEALTHY.me.running.member_id
	local hung = fresh("supervisor.jobs.hung", {
		["core.task"] = setmetatable({ now = function() return now end, sleep = coroutine.yield, spawn = function(body)
			ticker = coroutine.wrap(body)
			tick = ticker()
			return { cancel = function() ticker = nil end }
		end }, { __index = task }),
		["reconcile.observe.reprobe"] = function(_, _, options) return probe(options.min_timeout) end,
		["operations.disruption"] = { cost_of_remedy = function() return "nothing" end },
	}).new(services)
	hung:step(HEALTHY)
	local bound = RESTART_AFTER + 45 + 50 * longest
	while now < 2 * bound and not services.etcd.restarts[1] do
		now = now + INTERVAL
		hung:step(probe(0.1)) -- so short that only the final probe protects a healthy etcd
	end
	return services.etcd.restarts[1] and now, bound
end

local function failing_seeds(is_hung, holds)
	local seeds = {}
	scratch.logged(function()
		for seed = 1, SEEDS do seeds[#seeds + 1] = not holds(simulate(seed, is_hung)) and seed or nil end
	end)
	return table.concat(seeds, " ")
end

describe("keep.restart_hung on a starved node", function()
	it("restarts a hung etcd within a bound", function()
		assert.equal("", failing_seeds(true, function(killed, bound) return killed and killed <= bound end))
	end)

	it("never kills a healthy etcd", function()
		assert.equal("", failing_seeds(false, function(killed) return not killed end))
	end)
end)

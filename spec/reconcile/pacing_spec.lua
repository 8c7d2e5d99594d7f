-- The pause between passes, on a virtual clock.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local task = require "core.task"

local clock, limit, polls, respond = 0, math.huge, {}, nil

local pacing = fresh("reconcile.pacing", {
	["reconcile.apply.actions"] = require "reconcile.apply.actions",
	["reconcile.observe.discovery"] = require "reconcile.observe.discovery",
	["core.task"] = setmetatable({
		now = function() return clock end,
		sleep = function(seconds)
			clock = math.min(clock + seconds, limit)
			if clock == limit then coroutine.yield() end
		end,
	}, { __index = task }),
	["util.task"] = { within = function(seconds, f, ...)
		limit = clock + seconds
		local result = coroutine.wrap(f)(...)
		limit = math.huge
		return result
	end },
	["reconcile.observe.probes"] = { again = function(_, targets)
		local responses = {}
		for i, target in ipairs(targets) do responses[i] = respond(target.name) end
		table.insert(polls, clock)
		return responses
	end },
})

local function refused(name) return build.probe(name, "refused") end
local function flapping(name) return build.probe(name, clock // 0.1 % 2 == 0 and "waiting" or "refused") end

local function from(time, verdict)
	return function(name) return clock < time and refused(name) or build.probe(name, verdict) end
end

-- Node a waits for 60 s. Returns the times of its regular passes and of its early ones.
local function play(responses, o)
	o = o or {}
	clock, polls, respond = 0, {}, responses
	math.randomseed(o.seed or 1)
	local run = build.with({ acts = true, policy = { interval = o.interval or 2 }, deadline = 60, memory = { turn = 0 },
		state = {} }, o.run)
	if o.stepped then pacing.progress(run) end
	local regular, early = {}, {}
	while clock < run.deadline do
		table.insert(run.memory.early and early or regular, clock)
		run.memory.turn, run.memory.early = #regular, nil
		local f = build.facts("a", "ab")
		f.inventory.read, f.probes = regular[#regular], { b = respond "b", a = not run.acts and respond "a" or nil }
		pacing.pause(run, build.with({ facts = build.with(f, o.facts), action = "wait", plan = { action = "wait", row = 20 } }, o.turn))
	end
	assert.equal(run.deadline, clock)
	return regular, early
end

describe("pacing", function()
	it("keeps the times of the regular passes, and adds few early ones, however the peers behave", function()
		local total = 0
		for seed = 1, 40 do
			math.randomseed(seed)
			local o, period = { seed = seed, interval = 0.1 * 300 ^ math.random() }, 0.01 * 500 ^ math.random()
			local quiet = play(refused, o)
			local regular, early = play(function(name)
				return build.probe(name, clock // period % 2 == 0 and "refused" or "waiting")
			end, o)
			assert.equal(#quiet, #regular)
			for i = 2, #regular do
				assert.near(quiet[i], regular[i], 1e-6)
				assert.near(o.interval, regular[i] - regular[i - 1], o.interval / 2)
			end
			assert.is_true(#early <= 12 and (polls[#polls] or 0) <= 10, "seed " .. seed)
			total = total + #early
		end
		assert.is_true(total > 40)
	end)

	it("makes one early pass soon after a change", function()
		local _, early = play(from(0.5, "waiting"))
		assert.equal(1, #early)
		assert.near(0.55, early[1], 0.05)
	end)

	it("polls if only some of the probes came after an election", function()
		local _, early = play(from(0.1, "quorum"), { facts = { cluster = { strong = false } } })
		assert.near(0.1, early[1], 0.05)
	end)

	it("goes on polling after a discarded pass only while it lacks a majority", function()
		for _, strong in ipairs { false, true } do
			clock, respond = 0, from(0.1, "quorum")
			local run = { acts = true, policy = { interval = 2 }, deadline = 60, memory = { turn = 1 }, state = {} }
			local f = build.with(build.facts("a", "ab"), { cluster = { strong = strong }, probes = { b = build.probe("b", "waiting") } })
			assert.is_true(pacing.discard(run, f, { facts = f, plan = { action = "remove", row = 14 } }))
			assert.same({ strong, strong }, { not run.memory.early, clock >= 1 })
		end
	end)

	it("asks again after an inconclusive answer to the roll call, which the probe did not show", function()
		local _, early = play(function(name) return build.probe(name, "waiting", { answer = build.blank(name) }) end,
			{ facts = { roll_call = { heard = { b = { last = build.blank("b", { counts = { "a" } }) } } } } })
		assert.near(0, early[1], 0.05)
	end)

	it("notices at once that a new member's etcd serves", function()
		local _, early = play(from(0.3, "quorum"), { run = { acts = false, launch = {} }, stepped = true })
		assert.equal(1, #early)
		assert.near(0.35, early[1], 0.05)
	end)

	it("retries the promotion of its own learner with a backoff", function()
		local _, early = play(from(0, "learner"), { run = { acts = false } })
		assert.is_true(early[1] < 0.05 and #early <= 12 and early[#early] - early[#early - 1] > 0.5)
	end)

	for name, case in pairs {
		["nothing changes"] = { refused },
		["the wait is long"] = { from(11, "waiting") },
		["the list is too old to be reused"] = { from(5.5, "waiting"), interval = 30 },
		["it waits for a place in a cluster"] = { flapping, facts = { cluster = { strong = true } } },
		["discovery fails"] = { flapping, facts = { inventory = false } },
		["a grace period runs"] = { flapping, facts = { journal = { dead_since = { ["5"] = {} } } } },
		["an eviction awaits approval"] = { flapping, turn = { eviction = { action = "remove" } } },
		["the policy has chosen to wait"] = { flapping, turn = { plan = { action = "wait" } } },
		["a supervisor has only restarted etcd"] = { from(0.3, "quorum"), run = { acts = false, launch = {} } },
		["the local etcd never gets to serve"] = { flapping, run = { acts = false } },
	} do
		it("makes no early pass if " .. name, function() assert.same({}, select(2, play(case[1], case))) end)
	end
end)

-- reload_spec.lua - random reloads and member failures during the restart of a leader. SEED=N repeats one history.
--
-- Safety: etcd stops only under the lock, while the other voters are healthy, and for the settings that are in force.
-- Liveness: once the members are healthy, the restart takes one measurement of their links, whatever the reloads.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local maintenance = require "supervisor.maintenance"
local reload = require "supervisor.reload"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"
local worker = require "supervisor.worker"

local SEED, SEEDS = tonumber(os.getenv "SEED"), tonumber(os.getenv "SEEDS") or 30
local TICKS, QUIET_FROM, MEASUREMENT = 30, 15, 4

local function nothing() end

local function settle()
	for _ = 1, 3 do task.spawn(nothing):join() end
end

-- Returns a node beside a running etcd, whose policy comes from `load`, and its lock.
local function running_node(load)
	local services, lock = supervisor.services()
	services.run = nil
	local node = {
		services = services, options = {}, load = load, step = worker.new "step", queue = {}, wakeup = task.event(),
		endpoints = { publish = nothing, systemd = { begin_reload = nothing, set_reload_error = nothing } },
		policy_changes = { check = nothing },
	}
	node.jobs = { call = nothing, cancel = function() node.step:cancel() end }
	node.states = { start = { work = function() services.run = maintenance.begin(node) end } }
	scratch.logged(reload.and_resume, node)
	settle()
	return setmetatable(node, { __close = function()
		node.step:cancel()
		local _ <close> = services.run
		settle()
	end }), lock
end

-- Returns the real restart procedure on a model of the cluster, in which measuring the links takes several ticks.
local function rolling_on(model, services)
	local fakes = {
		["core.task"] = setmetatable({ now = function() return model.now end,
			sleep = function(seconds) model.now = model.now + seconds end }, { __index = task }),
		["etcd.rollout_keys"] = { read = function() return false end, write = function() return true end },
		["etcd.members"] = { transfer = function(_, _, id)
			model.leader = id
			return true
		end },
		["reconcile.observe.links"] = fresh("reconcile.observe.links", {
			["etcd.backend"] = { metrics = function(via) return { [via.endpoints[1]] = { heartbeats_received = 0 } } end },
			["core.task"] = setmetatable({ sleep = function()
				for _ = 1, MEASUREMENT do model.tick:wait() end
			end }, { __index = task }),
		}),
		["reconcile.observe.reprobe"] = model.facts,
	}
	fakes["operations.disruption"] = fresh("operations.disruption", fakes)
	services.fallback = { healthy = nothing, retry = nothing }
	return fresh("operations.rolling", fakes).new(services)
end

-- Returns the tick at which etcd is stopped. Most ticks have a reload, which is rejected or may change the policy.
local function stop_tick(seed)
	local model = { now = 0, tick = task.event(), edition = "0" }
	function model.facts()
		local f = fragmented("a", { b = model.down and { verdict = "no-quorum" } or nil })
		for _, probe in pairs(f.probes) do probe.leader = model.leader or probe.leader end
		return f
	end
	local node <close>, lock = running_node(function()
		if model.invalid then return nil, "a syntax error" end
		return supervisor.services { exec = { "etcd", model.edition } }.policy
	end)
	local services = node.services
	local rolling, tracker = rolling_on(model, services), services.operations:track("rollout", "restart etcd")
	local function step()
		model.decided = services.policy.exec[2]
		rolling:restart(model.facts(), { tracker = tracker, detail = "a change" })
	end
	math.randomseed(seed)
	local draws = {}
	for tick = 1, TICKS do draws[tick] = { fault = math.random(6), reload = math.random(3) } end
	for tick, draw in ipairs(draws) do
		local edited, elapsed = draw.fault == 1, model.tick
		model.down, model.invalid = draw.fault == 2 and tick < QUIET_FROM, not edited and draw.reload == 1
		model.edition, model.now, model.tick = edited and tostring(tick) or model.edition, model.now + 10, task.event()
		if edited or draw.reload < 3 then reload.and_resume(node) end
		elapsed:set()
		node.step:start(step)
		settle()
		assert.is_nil(node.step.error)
		if services.etcd.restarts[1] then
			assert.same({ true, false, model.edition }, { lock.held, model.down, model.decided }, "seed " .. seed)
			return tick
		end
	end
	return math.huge
end

describe("reloads", function()
	it("never make the restart of a leader unsafe, and cannot prevent it", function()
		scratch.logged(function()
			for seed = SEED or 1, SEED or SEEDS do
				assert(stop_tick(seed) <= QUIET_FROM + MEASUREMENT, "the restart is late with seed " .. seed)
			end
		end)
	end)
end)

-- When keep.restart_hung restarts etcd, with the built-in rule.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local task = require "core.task"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

local TIMEOUT = { verdict = "unknown", version = false }
local REFUSED = { verdict = "refused", version = false }
local NO_QUORUM = { verdict = "no-quorum" }
local HEALTHY, HUNG = {}, { b = TIMEOUT }

describe("keep.restart_hung", function()
	local here, services, hung, lock, paused, recheck, connected, stall

	-- Returns why etcd is killed, if it is.
	local function pass(clock, probes, final)
		local f = fragmented("b", probes)
		recheck = fragmented("b", final or probes)
		f.clock, recheck.clock, f.paused = clock, clock, paused
		scratch.logged(hung.step, hung, f)
		return table.remove(services.etcd.restarts)
	end

	before_each(function()
		here, paused, connected, stall = scratch.new(), nil, true, 0
		local now = 0
		services, lock = supervisor.services { keep = { restart_hung = 120 } }
		services.run.place.snap = here:write("db", ""):match "(.*)/"
		services.history.member = select(2, fragmented "b").b
		local function survey(_, f)
			for _, probe in pairs(f.probes) do probe.peers = { [services.history.member] = connected } end
		end
		hung = fresh("supervisor.jobs.hung", {
			["core.task"] = setmetatable({ now = function() return now end }, { __index = task }),
			["reconcile.observe.reprobe"] = function(_, _, options)
				assert.is_true(options.min_timeout >= 2)
				now = now + stall
				return recheck
			end,
			["operations.disruption"] = fresh("operations.disruption", { ["reconcile.observe.links"] = { survey = survey } }),
		}).new(services)
		pass(0, HEALTHY)
		pass(10, HUNG)
	end)
	after_each(function() here:remove() end)

	it("restarts after the timeout, and reports that until the next etcd is healthy", function()
		assert.is_nil(pass(129, HUNG))
		assert.matches("no response for 120 s", pass(130, HUNG))
		hung:launch()
		pass(131, HUNG)
		assert.equal("running", hung:report().condition)
		pass(132, HEALTHY)
		assert.same({ false, 1 }, { lock.held, services.operations.trackers.restart.done })
	end)

	it("does not kill an etcd that could not start again", function()
		function services.rolling.start_obstacle() return "a segment is missing", "cannot-restart" end
		assert.is_nil(pass(130, HUNG))
		assert.equal("cannot-restart", hung:report().waits_for)
	end)

	it("reports a slow start after the restart only until etcd is healthy", function()
		pass(130, HUNG)
		hung:launch()
		hung.tracker:current().lock.held = function() return false end
		pass(131, HUNG)
		assert.equal("failed", hung:report().condition)
		pass(132, HEALTHY)
		assert.equal("ok", hung:report().condition)
	end)

	for what, probes in pairs {
		["an unhealthy response"] = { b = { verdict = "no-quorum" } },
		["a TLS error"] = { b = { verdict = "unknown", version = false, code = "tls" } },
		["a sign that the others need it for quorum"] = { b = TIMEOUT, c = TIMEOUT },
		["a refused connection that no other member confirms"] = { b = REFUSED, a = NO_QUORUM, c = NO_QUORUM },
	} do
		it("counts again after " .. what, function()
			assert.is_nil(pass(200, probes))
			assert.is_nil(pass(210, HUNG))
			assert.is_string(pass(330, HUNG))
		end)
	end

	for file, activity in pairs { ["db.tmp.1"] = "defragmentation", tmp1 = "snapshot transfer", ["1.snap.db"] = "snapshot transfer" } do
		it(("waits while %s is recent"):format(file), function()
			local path = here:write(file, "")
			assert.is_nil(pass(200, HUNG))
			assert.matches(activity, hung:report().detail)
			assert(proc.run { "touch", "-d", "16 minutes ago", path, timeout = 20 })
			assert.is_nil(pass(210, HUNG))
			assert.is_string(pass(330, HUNG))
		end)
	end

	for what, probes in pairs {
		["another member is down"] = { b = TIMEOUT, c = TIMEOUT, a = NO_QUORUM }, ["all members hang"] = { all = TIMEOUT },
		["the others are still connected to it"] = HUNG,
	} do
		it("restarts without the lock if " .. what, function()
			lock.busy = "c is repairing its member"
			assert.is_string(pass(130, probes))
			assert.equal("running", hung:report().condition)
			pass(131, HEALTHY)
			assert.equal(1, services.operations.trackers.restart.done)
		end)
	end

	it("restarts beside an operation of this node that waits for etcd, but not while paused", function()
		local operation = services.operations:track "rollout":begin(fragmented "b", "a change")
		paused = true
		assert.is_nil(pass(130, HUNG))
		paused = nil
		assert.is_string(pass(131, HUNG))
		assert.equal(operation, services.operations.current)
	end)

	it("restarts during start-up only if the process is stopped", function()
		hung:launch()
		pass(20, HUNG)
		assert.is_nil(pass(9999, HUNG))
		services.etcd.suspended = true
		pass(10000, HUNG)
		assert.is_string(pass(10120, HUNG))
	end)

	it("waits for a pause, and for the lock if etcd refuses connections but has peers", function()
		paused = true
		assert.is_nil(pass(200, HUNG))
		assert.matches("paused", hung:report().detail)
		assert.equal("paused", hung:report().waits_for)
		paused, lock.busy = false, "c is upgrading etcd"
		assert.is_nil(pass(210, { b = REFUSED }))
		assert.matches("c is upgrading", hung:report().detail)
		assert.is_nil(hung:report().waits_for)
		connected = nil
		assert.is_string(pass(220, { b = REFUSED }))
	end)

	it("does not trust a final probe during which the supervisor itself was stalled", function()
		stall = 2
		assert.is_nil(pass(130, { all = TIMEOUT }))
		assert.matches("this node is overloaded", hung:report().detail)
		stall = 0
		assert.is_string(pass(131, { all = TIMEOUT }))
	end)

	it("releases the lock if etcd responds to the final probe", function()
		assert.is_nil(pass(200, { b = REFUSED }, HEALTHY))
		assert.is_false(lock.held)
	end)
end)

-- A planned restart: when etcd may be stopped, and how long the lock is held.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local pending = require "launch.pending"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local tables = require "util.tables"
local task = require "core.task"

describe("a rolling restart", function()
	local rolling, services, lock, tracker, f, ids, etcd

	before_each(function()
		services, lock = supervisor.services { keep = { stop_timeout = 90 } }
		tracker = services.operations:track("rollout", "restart etcd")
		f, ids = fragmented "b"
		etcd = { keys = {}, facts = f }
		services.etcd.started = task.now()
		services.fallback = { healthy = function() end, retry = function() end, reject = function() return etcd.way_back end }
		services.state_dir.store.save = function() return true end
		local gateway = { via = function() return {} end }
		local links = { survey = function() end, measure = function() end, dial = function() return etcd.unreachable or {} end }
		local function reprobe()
			if etcd.new_leader and etcd.probed then
				etcd.probed:set()
				etcd.responds:wait()
			end
			for _, probe in pairs(etcd.new_leader and etcd.facts.probes or {}) do probe.leader = etcd.new_leader end
			return etcd.facts
		end
		local clock = setmetatable({ now = function() return task.now() + (etcd.elapsed or 0) end,
			sleep = function(seconds) etcd.elapsed = (etcd.elapsed or 0) + seconds end }, { __index = task })
		rolling = fresh("operations.rolling", {
			["core.task"] = clock, ["reconcile.observe.links"] = links, ["operations.quota_change"] = { follow = function() end },
			["reconcile.observe.reprobe"] = reprobe, ["etcd.gateway"] = gateway,
			["operations.disruption"] = fresh("operations.disruption", {
				["reconcile.observe.reprobe"] = reprobe, ["etcd.gateway"] = gateway, ["reconcile.observe.links"] = links,
				["core.task"] = clock, ["etcd.members"] = { transfer = function(_, _, id)
					etcd.facts = etcd.after_transfer or etcd.facts
					etcd.new_leader = not etcd.transfer_error and id or nil
					if etcd.loses_responses then return nil, "timed out" end
					return etcd.new_leader and true, etcd.transfer_error
				end },
			}),
			["report.restart_check"] = { obstacle = function() return etcd.fault, etcd.fault end },
			["etcd.rollout_keys"] = {
				read = function(_, _, id)
					if etcd.read_error then return nil, etcd.read_error end
					return etcd.keys[id] or false
				end,
				write = function(_, _, id, status)
					if etcd.nospace and status then return nil, "database space exceeded" end
					etcd.keys[id], etcd.written_under_lock = status or nil, lock.held
					return true
				end,
			},
		}).new(services)
	end)

	-- Returns whether etcd is stopped. `meanwhile` happens after the lock is taken.
	local function restart(meanwhile)
		scratch.logged(rolling.restart, rolling, f, { tracker = tracker, detail = "a change", done = "done", prepare = meanwhile })
		return table.remove(services.etcd.restarts) ~= nil
	end

	local function follow(facts, rejection)
		services.etcd.child, etcd.facts, services.fallback.reverted = {}, facts, rejection
		scratch.logged(rolling.follow, rolling, facts)
		return lock.held, tracker:report "advice".condition
	end

	-- Follows for longer than the start timeout.
	local function follow_long(facts)
		for _ = 1, 4 do
			etcd.elapsed = (etcd.elapsed or 0) + 31
			scratch.logged(rolling.follow, rolling, facts)
		end
		return table.remove(services.etcd.restarts) ~= nil
	end

	it("restarts on an emptied directory only for an operator, and only if the member can rejoin", function()
		f.data_dir.state = "empty"
		assert.matches("is empty", rolling:start_obstacle(f, {}))
		assert.is_nil(rolling:start_obstacle(f, { manual = true }))
		table.remove(f.cluster.members)
		assert.matches("is empty", rolling:start_obstacle(f, { manual = true }))
	end)

	it("checks under the lock that etcd could start again, and for a remedy only its data", function()
		assert.is_false(restart(function() etcd.fault = "disk-full" end))
		assert.same({ "disk-full", false }, { tracker.waiting, lock.held })
		assert.is_nil(rolling:start_obstacle(f, { remedy = true }))
		etcd.fault = "cannot-restart"
		assert.equal("cannot-restart", rolling:obstacle(f, { remedy = true }))
	end)

	it("holds the lock until the member has caught up", function()
		assert.same({ true }, { restart(), etcd.new_leader })
		assert.same({ true, "running" }, { follow((fragmented("b", { b = { verdict = "no-quorum" } }))) })
		assert.same({ false, "ok" }, { follow(f) })
		assert.equal(1, tracker.done)
	end)

	for _, name in ipairs { "server", "ca.crt" } do
		it("does not stop etcd for a file that was replaced after its trial: " .. name, function()
			local here = scratch.new()
			finally(function() here:remove() end)
			local command = { argv = { here:write("server", "#!/bin/sh\n", "0755") },
				env = { ETCD_TRUSTED_CA_FILE = here:write("ca.crt", "old") } }
			rolling:try(pending.describe(command))
			assert.is_false(restart(function() here:write(name, "#!/bin/sh\n# new\n", "0755") end))
			assert.same({ false, {} }, { lock.held, etcd.keys })
			rolling:try(pending.describe(command))
			assert.is_true(restart())
		end)
	end

	it("transfers leadership first, and does not stop a leader that cannot", function()
		f = fragmented "a"
		etcd.facts, etcd.transfer_error = f, "timed out"
		assert.same({ false, false }, { restart(), lock.held })
		etcd.transfer_error = nil
		assert.is_true(restart())
		assert.not_equal(ids.a, assert(etcd.new_leader))
	end)

	it("does not stop a leader whose followers report that they cannot reach each other", function()
		f = fragmented("a", { b = { peers = {} }, c = { peers = {} } })
		for _, name in ipairs { "b", "c" } do f.probes[name].peers = { [ids.a] = true } end
		etcd.facts = f
		assert.same({ false, false }, { restart(), lock.held, etcd.new_leader })
		assert.matches("cannot reach each other", tracker.waiting)
	end)

	it("takes the leadership back, and backs off, although a reload cancels the restart after the transfer", function()
		f = fragmented "a"
		etcd.facts, etcd.after_transfer = f, fragmented("a", { b = { verdict = "no-quorum" }, c = { verdict = "no-quorum" } })
		etcd.probed, etcd.responds = task.event(), task.event()
		scratch.logged(function()
			local step = task.spawn(rolling.restart, rolling, f, { tracker = tracker, detail = "a change" })
			etcd.probed:wait()
			step:cancel()
			step:join()
			services.run = tables.copy(services.run)
			etcd.responds:set()
			task.spawn(os.time):join()
		end)
		assert.same({ ids.a, {} }, { etcd.new_leader, services.etcd.restarts })
		assert.matches("had no quorum while", (rolling:obstacle(f, {})))
	end)

	it("does not restart the former leader after a reload until the followers have been checked", function()
		f = fragmented "a"
		local probed, responds = task.event(), task.event()
		etcd.facts, etcd.probed, etcd.responds = f, probed, responds
		scratch.logged(function()
			local step = task.spawn(rolling.restart, rolling, f, { tracker = tracker, detail = "a change" })
			probed:wait()
			step:cancel()
			step:join()
		end)
		services.run, etcd.probed = tables.copy(services.run), nil
		local during = restart()
		scratch.logged(function()
			responds:set()
			task.spawn(os.time):join()
		end)
		assert.same({ false, true }, { during, restart() })
	end)

	it("takes the leadership back if a follower has no quorum under the new leader", function()
		f = fragmented "a"
		etcd.facts, etcd.after_transfer = f, fragmented("a", { b = { verdict = "no-quorum" } })
		assert.same({ false, false, ids.a, {} }, { restart(), lock.held, etcd.new_leader, etcd.keys })
	end)

	it("checks the followers after a transfer whose response was lost, and logs a failed request to undo it", function()
		f, etcd.loses_responses = fragmented "a", true
		etcd.facts, etcd.after_transfer = f, fragmented("a", { b = { verdict = "no-quorum" } })
		local lines = scratch.logged(rolling.restart, rolling, f, { tracker = tracker, detail = "a change" })
		assert.same({ ids.a, {} }, { etcd.new_leader, services.etcd.restarts })
		assert.matches("warn: cannot transfer leadership to a[^\n]*: timed out", table.concat(lines, "\n"))
	end)

	it("restarts a member that is out of service without the lock", function()
		f = fragmented("b", { all = { verdict = "no-quorum" } })
		etcd.facts, lock.busy = f, "no quorum"
		services.history.member = ids.b
		local obstacle, _, cost = rolling:obstacle(f, { remedy = true })
		scratch.logged(rolling.restart, rolling, f, { tracker = tracker, detail = "a new CA", remedy = true }, cost)
		assert.same({ nil, 1 }, { obstacle, #services.etcd.restarts })
	end)

	it("restarts a member that rejects every probe only if it has never served its client port", function()
		f, services.history.member = fragmented "b", ids.b
		f.cluster, f.clusters, f.me.running = nil, {}, nil
		for _, probe in pairs(f.probes) do probe.verdict, probe.code = "unknown", "tls" end
		assert.matches("may depend", rolling:obstacle(f, { remedy = true, never_healthy = true }))
		for _, probe in pairs(f.probes) do probe.stalled = true end
		assert.matches("may depend", rolling:obstacle(f, { remedy = true }))
		assert.equal("nothing", select(3, rolling:obstacle(f, { remedy = true, never_healthy = true })))
	end)

	for what, change in pairs {
		["another node's restart is unconfirmed"] = function() etcd.keys[ids.c] = { state = "restarting" } end,
		["a voter has become unhealthy"] = function() etcd.facts = fragmented("b", { c = { verdict = "no-quorum" } }) end,
		["a member has been removed, and two voters are left"] = function() table.remove(f.cluster.members) end,
		["the node has been paused"] = function() etcd.facts = build.with(fragmented "b", { paused = true }) end,
		["a change has failed on another node"] = function() etcd.keys[ids.c] = { state = "failed", reason = "bad flag" } end,
		["the other nodes' keys cannot be read"] = function() etcd.read_error = "timed out" end,
		["the lock has expired"] = function() lock.expired = true end,
	} do
		it("leaves etcd running and releases the lock if " .. what, function()
			assert.same({ false, false, "waiting" }, { restart(change), lock.held, tracker:report "advice".condition })
		end)
	end

	it("ignores the failure of a member that has been removed, and names those that wait", function()
		etcd.keys = { ["999"] = { state = "failed" }, [ids.c] = { state = "pending" }, [ids.b] = { state = "failed" } }
		assert.same({ nil, { "c" } }, { rolling:obstacle(f, {}) })
	end)

	it("releases the lock if its preparation is cancelled", function()
		local began = task.event()
		local running = task.spawn(rolling.restart, rolling, f, { tracker = tracker, detail = "", prepare = function()
			began:set()
			task.event():wait()
		end })
		began:wait()
		running:cancel()
		assert.is_false(lock.held)
	end)

	it("publishes a failure before it releases the lock", function()
		restart()
		assert.same({ false, "failed" }, { follow(f, "bad flag") })
		assert.same({ { state = "failed", reason = "bad flag" }, true }, { etcd.keys[ids.b], etcd.written_under_lock })
		rolling:publish(f)
		assert.same({}, etcd.keys)
	end)

	for _, state in ipairs { "failed", "pending" } do
		it(("withdraws the state %s after a power failure"):format(state), function()
			local store, on_disk = services.state_dir.store, nil
			function store.save()
				if not etcd.keys[ids.b] then on_disk = store:recall "rollout_key" end
				return true
			end
			rolling:publish(f, state)
			assert.equal(state, etcd.keys[ids.b].state)
			store:remember("rollout_key", on_disk)
			rolling.new(services):publish(f)
			assert.same({}, etcd.keys)
		end)
	end

	it("withdraws a failure under NOSPACE too", function()
		rolling:publish(f, "failed", "bad flag")
		etcd.nospace = true
		rolling:publish(f, "pending")
		assert.same({}, etcd.keys)
	end)

	it("disregards another node's failure on request", function()
		etcd.keys[ids.c] = { state = "failed" }
		assert.is_nil((rolling:obstacle(f, { manual = true, despite_failures = true })))
	end)

	it("goes back from a change that a crash has applied, unless the whole cluster is down", function()
		services.etcd.ready, etcd.way_back = false, true
		assert.is_false(follow_long((fragmented("b", { all = { verdict = "no-quorum" } }))))
		assert.is_true(follow_long((fragmented("b", { b = { verdict = "no-quorum" } }))))
	end)

	describe("after which etcd is not healthy", function()
		local unhealthy

		before_each(function()
			unhealthy, etcd.way_back = fragmented("b", { b = { verdict = "no-quorum" } }), true
			restart()
			services.etcd.child = {}
		end)

		it("goes back after the timeout, and fails if that does not help", function()
			assert.same({ true, true }, { follow_long(unhealthy), lock.held })
			assert.same({ false, false }, { follow_long(unhealthy), lock.held })
			assert.equal("failed", tracker:report "advice".condition)
		end)

		it("does not count the time for which this node was suspended", function()
			etcd.elapsed = 9999
			follow(unhealthy)
			assert.equal(0, #services.etcd.restarts)
		end)

		for what, fault in pairs {
			["the node is cut off"] = function() etcd.unreachable = { [ids.a] = true, [ids.c] = true } end,
			["the leader is unreachable"] = function() etcd.unreachable = { [ids.a] = true } end,
			["its process is stopped"] = function() services.etcd.suspended = true end,
		} do
			it("blames nothing and releases the lock while " .. what, function()
				fault()
				assert.same({ false, false, "restarting" }, { follow_long(unhealthy), lock.held, etcd.keys[ids.b].state })
				follow(f)
				assert.same({ 1, 0, {} }, { tracker.done, tracker.failed, etcd.keys })
			end)
		end
	end)

	it("goes back if the member raises an alarm, and holds the others back although etcd takes no write", function()
		restart()
		etcd.way_back, etcd.nospace = true, true
		local alarmed = fragmented("b", { all = { alarms = { { alarm = "NOSPACE", member_id = ids.b } } } })
		assert.same({ true, "running" }, { follow(alarmed) })
		assert.equal(1, #services.etcd.restarts)
		assert.same({ false, "failed" }, { follow(alarmed, "etcd raised alarm NOSPACE") })
		assert.same({ 0, "restarting" }, { tracker.done, etcd.keys[ids.b].state })
	end)

	it("goes back if the member is healthy, but accepts no write", function()
		restart()
		services.etcd.child, etcd.way_back, etcd.nospace = {}, true, true
		assert.same({ true, 0 }, { follow_long(f), tracker.done })
	end)

	it("succeeds under an alarm that was there before", function()
		f = fragmented("b", { all = { alarms = { { alarm = "NOSPACE" } } } })
		etcd.facts, etcd.nospace = f, true
		restart()
		assert.same({ false, "ok" }, { follow(f) })
	end)
end)

describe("the rollout rule", function()
	local maintenance, policy = require "config.maintenance", { keep = { rollout = { timeout = 120 } } }
	if not require "config.modules".dirs[1] then require "config.modules".setup {} end

	for _, case in ipairs {
		{ "restarts a follower", "b", "restart", { others = { "c" } } },
		{ "lets the leader wait for the followers", "a", "wait", { others = { "c" } } },
		{ "lets the leader wait until the followers can have noticed", "a", "wait", { pending_for = 5 } },
		{ "restarts the leader last", "a", "restart", {} },
		{ "restarts the leader at once on request", "a", "restart", { others = { "c" }, manual = true, changes = {} } },
		{ "does nothing without a change", "b", nil, { changes = {} } },
	} do
		it(case[1], function()
			local state = build.with({ changes = { "command line" }, pending_for = 30, grace = 23, others = {} }, case[4])
			assert.equal(case[3], (maintenance.decide(policy, "rollout", fragmented(case[2]), state) or {}).action)
		end)
	end
end)

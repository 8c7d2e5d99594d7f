-- The repair job's sequence, with a model of the procedure.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"

describe("the repair job", function()
	local job, services, lock, f, model

	before_each(function()
		services, lock = supervisor.services { interval = 100, keep = { repair = true } }
		f = build.seen(build.voters "abc")
		f.data_dir = { state = "member", member_id = build.id "a" }
		services.history.facts, model = f, { decision = "repair", moves = 0 }
		job = fresh("supervisor.jobs.repair", {
			["reconcile.observe.reprobe"] = function() return f end,
			["reconcile.runs"] = { observing = function() return setmetatable({}, { __close = function() end }) end },
			["reconcile.observe.observe"] = { look = function() return f end },
			["restore.order.follower"] = { learn = function() return model.ordered end },
			["operations.repair"] = {
				needed = function()
					return model.cause and { cause = model.cause, reason = "it is wrong", irreversible = model.irreversible }
				end,
				review = function() return { action = model.decision, reason = "the rule says so" } end,
				damaged = function() end, member = function() end, last = function() end, hand_over = function() end,
				move = function()
					if model.refusal then return nil, model.refusal end
					model.moves = model.moves + 1
					return f
				end,
			},
		}).new(services, { backup = { before_repair = function() return model.backup() end } })
	end)

	local function crash(class) return job:exited { class = class, cause = "etcd exited" } end

	it("stops an outvoted etcd, moves its data and keeps the lock for the join", function()
		model.cause = "outvoted"
		job:step(f)
		assert.same({ 1, 0 }, { #services.etcd.restarts, model.moves })
		assert.same({}, job:prepare(f))
		assert.same({ 1, true, "running" }, { model.moves, lock.held, job:report().condition })
	end)

	it("leaves etcd running without keep.repair, while paused, and while the lock is taken", function()
		model.cause, lock.busy = "outvoted", "b is defragmenting"
		job:step(f)
		assert.equal("b is defragmenting", job:report().detail)
		job.retry_at, lock.busy, f.paused = 0, nil, true
		job:step(f)
		job.retry_at, f.paused, services.policy.keep.repair = 0, false, nil
		job:step(f)
		assert.same({}, services.etcd.restarts)
	end)

	it("starts etcd again on its old data if the second check refuses, and backs off", function()
		model.cause, model.refusal = "outvoted", "b is down"
		job:step(f)
		assert.same({}, job:prepare(f))
		assert.is_nil(job:prepare(f))
		job:step(f)
		assert.same({ 1, false, "b is down" }, { #services.etcd.restarts, lock.held, job:report().error })
	end)

	it("stops an etcd that could not restart only after a backup, and a second review under the lock", function()
		local backups = 0
		local function attempt(backup)
			job.retry_at, model.decision, model.backup = 0, "repair", backup
			job:step(f)
			return #services.etcd.restarts
		end
		local function lose_a_member() backups, model.decision = backups + 1, "wait" end
		model.cause, model.irreversible = "damaged", true
		assert.equal(0, attempt(function() return "the store is down" end))
		assert.equal("the store is down", job:report().detail)
		model.backup = error -- the next pass is too early for another one
		job:step(f)
		assert.same({ 0, false }, { attempt(lose_a_member), lock.held })
		assert.same({ 1, 1 }, { attempt(lose_a_member), backups })
	end)

	it("takes no backup under a CORRUPT alarm, but does once that has ended", function()
		model.cause, model.irreversible, model.backup = "alarm", true, function() return "the store is down" end
		f.cluster.alarms, lock.busy = { { alarm = "CORRUPT" } }, "b is defragmenting"
		job:step(f)
		assert.equal(lock.busy, job:report().detail)
		f.cluster.alarms, job.retry_at = {}, 0
		job:step(f)
		assert.equal("the store is down", job:report().detail)
	end)

	it("starts etcd again, without an operator, if a failed corruption check leads to no repair", function()
		model.decision = "wait"
		crash "inconsistent"
		assert.same({}, job:prepare(f))
		assert.is_nil(job:prepare(f))
		assert.equal(0, model.moves)
	end)

	it("forgets a request whose stop never came", function()
		model.cause = "alarm"
		job:step(f)
		model.cause = nil
		job:step(f)
		assert.is_nil(job:prepare(f))
		assert.same({ 0, false }, { model.moves, lock.held })
	end)

	it("repairs after an exit on damaged data, and after no other exit", function()
		for _, class in ipairs { "flag", "certificate", "disk-full", "permission", "version", "crash" } do
			assert.is_nil(crash(class))
			assert.is_nil(job:prepare(f))
		end
		assert.is_true(crash "data")
		assert.same({}, job:prepare(f))
		assert.equal(1, model.moves)
	end)

	it("stops waiting for quorum once an order concerns the node", function()
		model.decision, f.cluster = "wait", nil
		crash "data"
		assert.matches("the rule says so", job:prepare(f).obstacle)
		model.ordered = true
		crash "data"
		assert.same({}, job:prepare(f))
		assert.equal(0, model.moves)
	end)

	it("ends a rolling restart whose start finds damage, since that holds the lock", function()
		local rollout = services.operations:track("rollout", "restart etcd")
		services.rolling.active = { request = {}, operation = rollout:begin(f, "a change") }
		crash "data"
		job:prepare(f)
		assert.same({ 1, 1 }, { rollout.failed, model.moves })
	end)

	it("does not apply an exit to another member's data", function()
		crash "data"
		f.data_dir.member_id = "999"
		assert.is_nil(job:prepare(f))
	end)

	it("consults the rule again if the new copy is damaged while it still holds the lock", function()
		crash "data"
		job:prepare(f)
		model.decision = "refuse"
		crash "data"
		local prepared = job:prepare(f)
		assert.matches("cannot be repaired automatically: the rule says so", prepared.obstacle)
		assert.same({ 1, false, false }, { model.moves, lock.held, prepared.gone() })
		model.decision = "repair"
		assert.is_true(prepared.gone())
	end)
end)

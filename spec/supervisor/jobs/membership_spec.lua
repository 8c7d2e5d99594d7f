-- The coordinator's membership changes, and what the job reports.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"

local function pass(action, name, more)
	local f, members = build.facts("a", "abc", { c = "dead" }), build.members "abc"
	f.keeps, f.cluster = true, { id = build.CLUSTER, members = members, alarms = {} }
	f.probes = { ["i-a"] = build.etcd("a", "quorum", members) }
	local plan = { action = action, member = name and build.id(name), reason = "a reason" }
	return build.with({ facts = f, plan = plan, action = action, permit = {} }, more)
end

describe("the membership job", function()
	local job, services, etcd, now, trial

	before_each(function()
		services, etcd, now = supervisor.services(), { changes = {} }, 0
		trial = { result = false }
		job = fresh("supervisor.jobs.membership", {
			["core.task"] = setmetatable({ now = function() return now end }, { __index = task }),
			["etcd.gateway"] = { via = function() return {} end },
			["etcd.election"] = {
				standing = function() return { term = etcd.term or "2", taken = not etcd.no_lease or etcd.taken } end,
				held = function() return not etcd.no_lease end, begun = function() return etcd.intent or false end,
				intend = function(_, _, intent)
					if not etcd.fenced then etcd.intent = intent end
					return not etcd.fenced
				end,
			},
			["reconcile.observe.discovery"] = { skipped = function() return etcd.skipped end },
			["reconcile.policy_trial"] = { error = function() return trial.result end },
			["reconcile.reconcile"] = {
				take = function() return etcd.next_pass or services.history.turn end,
				step = function(_, turn)
					if not turn.permit or not turn.plan.member then return nil end
					if not turn.facts.cluster.alarms[1] then
						assert.equal(turn.plan.member, etcd.intent.member, "the change must be recorded first")
					end
					table.insert(etcd.changes, turn.action .. " " .. turn.plan.member)
					return true
				end,
			},
		}).new(services)
	end)

	local function apply(turn, backing_up)
		services.history:pass(turn, 0)
		return scratch.logged(function()
			job:change(turn, function() return not backing_up end)
			job:step(turn.facts)
		end)
	end

	it("removes a member, and leaves no record behind", function()
		apply(pass("remove", "c"))
		assert.same({ changes = { "remove 103" } }, etcd)
	end)

	it("logs an error of decide once, and fails until a trial succeeds", function()
		local turn = pass "start"
		apply(turn)
		trial.result = "no such tag"
		assert.same({}, apply(turn))
		now = 6 * services.policy.keep.interval
		assert.matches("^error: no such tag; correct the policy", apply(turn)[1])
		trial.result = "no such file"
		assert.same({}, apply(turn))
		trial.result = nil -- the child process could not be run
		apply(turn)
		assert.equal("no such file", job:report(turn.facts).error)
		trial.result = false
		apply(turn)
		assert.equal("ok", job:report(turn.facts).condition)
	end)

	it("waits for the backup before a removal, but not before a promotion", function()
		assert.same({}, apply(pass("remove", "c"), true))
		apply(pass("promote", "b"), true)
		assert.same({ changes = { "promote 102" } }, etcd)
	end)

	it("records nothing for a removal that the gate refuses, and reports the refusal", function()
		local turn = pass("remove", "c", { permit = false, refusal = { message = "paused" } })
		apply(turn)
		assert.same({ { changes = {} }, "paused" }, { etcd, job:report(turn.facts).detail })
	end)

	for what, state in pairs {
		["another node is the coordinator by now"] = { fenced = true },
		["the second pass chooses another member"] = { next_pass = pass("remove", "b") },
		["an earlier coordinator's change may still take effect"] = { intent = { member = build.id "b" } },
	} do
		it("postpones a removal if " .. what, function()
			build.with(etcd, state)
			assert.matches("^warn: removal of member 67 postponed: ", apply(pass("remove", "c"))[1])
			assert.same({ {}, state.intent }, { etcd.changes, etcd.intent })
			assert.equal("waiting", job:report(services.history.facts).condition)
		end)
	end

	it("does not warn if another node has made the change meanwhile", function()
		etcd.next_pass = pass "start"
		assert.same({ {}, {}, nil }, { apply(pass("remove", "c")), etcd.changes, etcd.intent })
	end)

	it("waits ten seconds for each change that an earlier coordinator began", function()
		for round = 1, 2 do
			etcd.intent = { member = build.id "b" }
			apply(pass("remove", "c"))
			assert.equal(2 * round - 2, #etcd.changes)
			now = now + 11
			apply(pass("remove", "c"))
			apply(pass("remove", "c"))
			assert.equal(2 * round, #etcd.changes)
		end
	end)

	it("does not wait for the same change, or for one to a member that is gone", function()
		for _, member in ipairs { build.id "c", "999" } do
			etcd.intent = { member = member }
			apply(pass("remove", "c"))
		end
		assert.equal(2, #etcd.changes)
	end)

	describe("under NOSPACE", function()
		local function full(name, leader)
			local turn = pass("remove", name)
			turn.facts.me.running = { member_id = build.id "a" }
			build.with(turn.facts.cluster, { alarms = { { alarm = "NOSPACE" } }, leader = build.id(leader or "a") })
			return turn
		end

		local function removals_at(seconds, turn)
			now = seconds
			apply(turn)
			return #etcd.changes
		end

		before_each(function() etcd.fenced, services.coordinator.failed = true, true end)

		for role, no_lease in pairs { coordinator = false, ["leader's node"] = true } do
			it("lets the " .. role .. " remove members without a record, ten seconds apart", function()
				etcd.no_lease = no_lease
				assert.same({ 0, 0, 1, 1, 1, 2 }, { removals_at(0, full "c"), removals_at(9, full "c"), removals_at(10, full "c"),
					removals_at(11, full "b"), removals_at(20, full "b"), removals_at(21, full "b") })
			end)
		end

		for what, interrupt in pairs {
			["a new Raft term"] = function() etcd.term = "4" end,
			["the loss of the lease"] = function() etcd.no_lease = true end,
			["a pass that planned nothing"] = function() apply(build.with(full "c", { permit = false })) end,
		} do
			it("waits again after " .. what, function()
				removals_at(0, full "c")
				interrupt()
				assert.same({ 0, 1 }, { removals_at(10, full "c"), removals_at(20, full "c") })
			end)
		end

		it("removes nothing while another node holds the lease, or once another leads", function()
			etcd.no_lease, etcd.taken = true, true
			assert.same({ 0, 0 }, { removals_at(0, full "c"), removals_at(20, full "c") })
			etcd.taken, etcd.next_pass = false, full("c", "b")
			assert.same({ 0, 0 }, { removals_at(30, full "c"), removals_at(50, full "c") })
		end)

		it("waits for unrecorded changes after the alarm is cleared", function()
			apply(build.with(full "c", { permit = false }))
			etcd.fenced = false
			assert.same({ 0, 1 }, { removals_at(30, pass("remove", "c")), removals_at(40, pass("remove", "c")) })
		end)
	end)

	it("logs once a day that the cluster is healthy", function()
		local short = pass "start"
		short.facts.desired = 4
		assert.same({}, apply(short))
		local full = pass "start"
		full.facts.cluster.alarms = { { alarm = "NOSPACE" } }
		assert.same({}, apply(full))
		assert.matches("^info: cluster %x+ is healthy: 3 voters, %d desired$", apply(pass "start")[1])
		assert.same({}, apply(pass "start"))
		now = 86401
		assert.equal(1, #apply(pass "start"))
	end)

	it("reports a discovery failure from its second pass on, and logs it once", function()
		local logged, conditions = {}, {}
		for i, message in ipairs { "timed out", false, "denied (1)", "denied (2)", "denied (3)", false } do
			local turn = pass "wait"
			turn.facts.keeps, turn.facts.inventory_why = nil, message or nil
			logged[#logged + 1], conditions[i] = apply(turn)[1], job:report(turn.facts).condition
		end
		assert.same({ "ok", "ok", "ok", "failed", "failed", "ok" }, conditions)
		assert.same({ "warn: discovery failed: denied (2). etcd keeps running, but failed members cannot be removed meanwhile" }, logged)
	end)

	it("does not count the passes of a backoff as discovery failures", function()
		local logged, conditions = {}, {}
		for i, skipped in ipairs { false, true, true, false, true } do
			local turn = pass "wait"
			turn.facts.keeps, turn.facts.inventory_why, etcd.skipped = nil, "status 429", skipped
			logged[#logged + 1], conditions[i] = apply(turn)[1], job:report(turn.facts).condition
		end
		assert.same({ { "ok", "ok", "ok", "failed", "failed" }, 1 }, { conditions, #logged })
	end)

	it("fails if the data was deleted under the running etcd", function()
		local turn = pass("start", nil, { permit = false, refusal = { rule = "amnesia", message = "take a backup now" } })
		apply(turn)
		assert.same({ condition = "failed", critical = true, error = "take a backup now" }, job:report(turn.facts))
	end)

	it("reports a learner that cannot be promoted, with the next step", function()
		local turn = pass "start"
		build.with(turn.facts.cluster.members[3], { learner = true, started = false })
		apply(turn)
		local report = job:report(turn.facts)
		assert.matches("^learner 67 at http.* is unstarted", report.detail)
		assert.matches("is gone.*`etcd%-bootstrap evict`", report.advice)
		turn.facts.inventory.instances = build.instances "abc"
		assert.matches("lost for good, replace it: terminate its instance", job:report(turn.facts).advice)
	end)
end)

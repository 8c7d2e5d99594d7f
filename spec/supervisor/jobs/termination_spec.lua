-- notice: what a machine does that was told of its end, with a cluster that is made up.
-- SPDX-License-Identifier: MIT
local all_of = require "providers.all_of"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local inventory = require "sdk.inventory"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"
local testing = require "testing"

describe("a notice", function()
	it("moves the leadership to a voter that works, once, since the next leader may have a notice as well", function()
		local moved = {}
		local notice = fresh("supervisor.jobs.termination", { ["operations.disruption"] = fresh("operations.disruption", {
			["etcd.gateway"] = { via = function() return {} end },
			["etcd.members"] = { transfer = function(_, endpoint, id)
				moved[#moved + 1] = ("%s to %s"):format(endpoint, id)
				return true
			end },
		}) })
		local members = build.members "abcd"
		local f = { me = { running = { member_id = build.id "a" } }, probes = { b = build.etcd("b", "no-quorum", members),
			c = build.etcd("c", "quorum", members), d = build.etcd("d", "quorum", members) },
			cluster = { leader = build.id "a", members = members, alarms = { { alarm = "CORRUPT", member_id = build.id "c" } } } }
		f.probes.a = build.with(build.etcd("a", "quorum", members), { leader = build.id "a" })
		local job = notice.new((supervisor.services { notice = function() return { at = os.time() + 86400, why = "it is replaced" } end }))
		scratch.logged(function()
			for _ = 1, 3 do job:step(f) end
		end)
		assert.same({ build.client "a" .. " to 104" }, moved)
	end)

	for source, why in pairs { ["aws.asg"] = "replaced", ["azure.scale_set"] = "redeployed", ["gcp.mig"] = "preempted" } do
		it("is the cloud's that this machine is in, also where the cluster is over several: " .. source, function()
			local one = { instances = { { id = "a", address = "198.51.100.1" } }, self = "a", source = source }
			local other = { instances = { { id = "b", address = "198.51.100.2" } }, self = false, source = "static" }
			local list = assert(all_of { function() return inventory(other) end, function() return inventory(one) end } {})
			local notice = fresh("supervisor.jobs.termination", { ["cloud.aws.notices"] = { look = function() return { why = "replaced" } end },
				["cloud.rest.notices"] = { google = function() return { why = "preempted" } end, azure = function() return { why = "redeployed" } end } })
			local job = notice.new((supervisor.services()))
			scratch.logged(function() job:step({ me = {}, probes = {}, inventory = list }) end)
			assert.equal(why, job.notice and job.notice.why)
		end)
	end

	local notice = require "supervisor.jobs.termination"
	local job, services, told, done
	before_each(function()
		done = 0
		told = { at = os.time() + 86400, why = "it is replaced", done = function() done = done + 1 return true end }
		services = supervisor.services { notice = function() return told end }
		job = notice.new(services)
	end)

	local function see()
		scratch.logged(function() job:step({ me = {}, probes = {} }) end)
		return job:due()
	end

	-- Node a of three, with the leader and the members that have quorum.
	local function facts(leader, healthy)
		local f, members = build.facts("a", "abc"), build.members "abc"
		f.me.running, f.probes = { member_id = build.id "a" }, {}
		f.cluster = { id = build.CLUSTER, leader = build.id(leader), members = members, alarms = {} }
		for name in healthy:gmatch "." do f.probes[name] = build.etcd(name, "quorum", members) end
		return f
	end

	it("of a requested restart is approved once this node is a follower and the others have quorum", function()
		local approved = 0
		told = { why = "it is restarted", approve = function() approved = approved + 1 return true end }
		job = fresh("supervisor.jobs.termination", { ["operations.disruption"] = { hand_over = function() return true end } }).new(services)
		for _, case in ipairs { { "a", "abc", 0 }, { "b", "ab", 0 }, { "b", "abc", 1 } } do
			scratch.logged(job.step, job, facts(case[1], case[2]))
			assert.equal(case[3], approved)
		end
	end)

	it("hands over leadership again for a different notice", function()
		local handovers = 0
		job = fresh("supervisor.jobs.termination", { ["operations.disruption"] = { hand_over = function()
			handovers = handovers + 1
			return true
		end } }).new(services)
		for _, why in ipairs { "rebalance", "rebalance", "Spot stop", "Spot stop" } do
			told = { why = why }
			scratch.logged(job.step, job, facts("a", "abc"))
		end
		assert.equal(2, handovers)
	end)

	it("starts the next pass at once after the handover, and when the member can leave, but not again", function()
		told.at = os.time() + 30
		job = fresh("supervisor.jobs.termination", { ["operations.disruption"] = { hand_over = function() return true end } }).new(services)
		for _, case in ipairs { { "a", true }, { "a", false }, { "b", true }, { "b", false } } do
			local hurried = false
			services.progress = { set = function() hurried = true end }
			scratch.logged(job.step, job, facts(case[1], "abc"))
			assert.equal(case[2], hurried)
		end
	end)

	it("of an end that is far off lets the member stay, however long it is known", function()
		assert.is_false(see())
		job.notice.since = task.now() - 1000
		assert.is_false(see())
		assert.equal(0, done)
		told.at = os.time() + 60
		assert.is_true(see())
		assert.equal(0, done)
	end)

	it("holds the end back for ten minutes where the member cannot leave, and says once that it may come", function()
		told.at = os.time()
		assert.is_true(see())
		job.notice.since = task.now() - 601
		see()
		see()
		assert.equal(1, done)
	end)

	it("holds a lifecycle hook until quorum has not needed the member for ten minutes", function()
		for _, case in ipairs {
			{ "ab", released = 0 }, { "abc", released = 1 }, { "abc", released = 0, states = { b = "leaving" } },
			{ "ab", released = 1, disbanded = true }, { "ab", released = 1, own_source = true },
			{ "a", released = 1, members = "a", size = 1 }, { "a", released = 0, members = "a", size = 1, resize = true },
			{ "a", released = 0, members = "a" },
		} do
			done, job = 0, notice.new(services)
			told.at, told.busy = os.time(), function() return true end
			told.quorum_hold = not case.own_source and { is_disbanded = function() return case.disbanded end,
				remaining = function(others) return others end, is_impaired = function() end, command = function() end } or nil
			see()
			job.notice.since, job.notice.handed = task.now() - 601, true
			local f = facts("b", case[1])
			f.desired, f.resize, f.cluster.members = case.size or 3, case.resize, build.members(case.members or "abc")
			f.inventory = build.facts("a", "abc", case.states).inventory
			for _, member in ipairs(f.cluster.members) do member.instance = "i-" .. member.name end
			scratch.logged(job.step, job, f)
			see() -- as during an election
			assert.equal(case.released, done)
			job.notice.needed = job.notice.needed and job.notice.needed - 601
			see()
			assert.equal(1, done)
		end
	end)

	it("does not warn of a long hold during a deletion, if the ordinary one ends while a heartbeat is sent", function()
		told.at, told.busy = os.time(), function()
			job.notice.since = task.now() - 601
			return true
		end
		told.quorum_hold = { is_disbanded = function() return true end, command = function() return "aws" end }
		local lines = scratch.logged(job.step, job, facts("b", "ab"))
		assert.is_number(job.notice.needed)
		assert.not_matches("keeps delaying", table.concat(lines))
	end)

	it("keeps extending a lifecycle hook while the notice cannot be read", function()
		local heartbeats = 0
		told.at, told.busy = os.time(), function()
			heartbeats = heartbeats + 1
			return true
		end
		see()
		services.policy.notice = function() return nil, "no answer", "timeout" end
		see()
		assert.equal(2, heartbeats)
	end)

	it("is acknowledged again until its lifecycle hook has opened", function()
		services.policy.keep = { interval = 0.001 }
		told.at, told.done = os.time(), function()
			done = done + 1
			return true, done < 3 and "early" or nil
		end
		see()
		local said, returned = scratch.logged(job.await_return, job, { me = {}, probes = {} })
		scratch.logged(job.release, job)
		assert.same({ { "info: waiting for the termination lifecycle hook to open" }, false, 3 }, { said, returned, done })
	end)

	it("is awaited if the member has retired while its instance was still draining", function()
		local polls = 0
		local draining = fresh("supervisor.jobs.termination", {
			["util.lazy"] = function() return { is_imminent = function() return true end } end,
		})
		services.policy.keep = { interval = 0.001 }
		services.policy.notice = function()
			polls = polls + 1
			return polls > 2 and { at = os.time(), why = "drained", done = told.done } or nil
		end
		local f = { me = {}, probes = {}, inventory = inventory.make { source = "aws", self = "a",
			instances = { { id = "a", address = "10.0.0.1", state = "live" } } } }
		assert.same({ false, 0 }, { draining.new(services):await_return(f), polls })
		f.inventory.instances[1].state = "leaving"
		local _, returned = scratch.logged(draining.await_return, draining.new(services), f)
		assert.same({ false, 3, 1 }, { returned, polls, done })
	end)

	it("gives the leadership ten seconds to be elsewhere before the member leaves", function()
		told.at = os.time()
		see()
		job.leads = true
		for seconds, due in pairs { [5] = false, [11] = true } do
			job.notice.since = task.now() - seconds
			assert.equal(due, job:due())
		end
		scratch.logged(job.step, job, { me = { running = { member_id = "101" } }, probes = {}, cluster = { leader = "102", members = {} } })
		assert.is_false(job.leads)
	end)

	it("is told to be over, or why that could not be told", function()
		told.done = function() return true, "the machine is in no group", "missing" end
		see()
		assert.same({}, scratch.logged(job.release, job))
		job.notice = { done = function() return nil, "denied" end }
		local said = scratch.logged(job.release, job)
		assert.equal(1, #said)
		assert.matches("^warn: cannot acknowledge the termination notice, .*late: denied$", said[1])
	end)

	it("of a machine that is put away is answered, and lasts until the machine is needed again or ends there", function()
		for _, ends in ipairs { false, true } do
			services.policy.keep, job.notice, done = { interval = 0.001 }, nil, 0
			told = { at = os.time(), why = "it is put away", returns = true, done = function() done = done + 1 return true end }
			see()
			local returned
			local waiting = task.spawn(function() returned = job:await_return({ me = {}, probes = {} }) end)
			task.sleep(0.01)
			assert.same({ 1 }, { done, returned })
			told = ends and { at = os.time(), why = "it is terminated", done = told.done } or nil
			waiting:join()
			assert.equal(not ends, returned)
			scratch.logged(job.release, job)
			assert.equal(ends and 2 or 1, done)
		end
		assert.is_false(notice.new(services):await_return {})
	end)

	it("that nobody waits for needs no answer", function()
		told = { at = os.time(), why = "it is replaced" }
		see()
		assert.same({}, scratch.logged(job.release, job))
		assert.same({}, scratch.logged(job.release, notice.new(services)))
	end)

	it("whose end cannot be held back says so once", function()
		told.busy = function() return nil, "AccessDenied", "denied" end
		local said = scratch.logged(function()
			for _ = 1, 2 do job:step({ me = {}, probes = {} }) end
		end)
		assert.equal(1, select(2, table.concat(said, "\n"):gsub("cannot delay the termination[^\n]*: AccessDenied", "")))
		told.busy = function() return true, "the machine is in no group", "missing" end
		assert.same({}, scratch.logged(job.step, job, { me = {}, probes = {} }))
	end)

	it("is asked for anew where the policy's function never returns", function()
		local within = require "util.task".within
		local hasty = fresh("supervisor.jobs.termination", { ["util.task"] = { within = function(_, ...) return within(0.01, ...) end,
			time = task.time, now = task.now } })
		local returns = services.policy.notice
		services.policy.notice = function() task.event():wait() end
		local said = scratch.logged(hasty.step, hasty.new(services), { me = {}, probes = {} })
		assert.matches("cannot check for a termination notice: timed out after", said[1])
		services.policy.notice = returns
		see()
		assert.equal("it is replaced", job.notice.why)
	end)

	it("is forgotten when a person has the policy ask nobody any more", function()
		told.at = os.time()
		assert.is_true(see())
		services.policy.notice = false
		assert.is_false(see())
	end)

	it("that cannot be read changes nothing that is known, and one that is withdrawn is forgotten", function()
		told.at = os.time()
		see()
		services.policy.notice = function() return nil, "no answer", "timeout" end
		assert.is_true(see())
		services.policy.notice = function() return { at = "soon", why = "x" } end
		assert.is_true(see())
		services.policy.notice = function() end
		assert.is_false(see())
	end)
end)

describe("a termination notice with keep.resize", function()
	for _, case in ipairs {
		{ "waits while a lifecycle hook can be held", true, "live", hook = true },
		{ "waits for at most five minutes", false, "leaving", hook = true, age = 301 },
		{ "does not wait without keep.resize", false, "leaving", hook = true, off = true },
		{ "waits while its deadline is far", true, "leaving", left = 120 },
		{ "does not wait shortly before its deadline", false, "leaving", left = 35 },
		{ "does not wait if no successor could join", false, "live", left = 120 },
	} do
		it(case[1], function()
			local f = testing.facts { me = "a", machines = { a = case[3], b = "live", c = "live" }, members = { "a", "b", "c" },
				desired = 3, resize = not case.off }
			local job = require "supervisor.jobs.termination".new((supervisor.services()))
			job.notice = { since = task.now() - (case.age or 0), at = task.time() + (case.left or 0), busy = case.hook }
			assert.equal(case[2], not job:must_leave(f))
		end)
	end
end)

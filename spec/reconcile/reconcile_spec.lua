-- A run's turns: what is asked in which order, what is remembered of it, and what is told when it fails.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local gate = require "core.gate"
local log = require "core.log"
local obstacle = require "reconcile.apply.history".obstacle
local once = require "util.once"
local task = require "core.task"
require "util.task" -- with the real core.task

-- A fake world: each of its parts notes what it was asked in `did`, and answers what `says` holds.
local did, says, said, clock

local function note(what, ...)
	did[#did + 1] = what
	local answer = says[what]
	if answer then return table.unpack(answer, 1, answer.n or #answer) end
	return ...
end

local fakes = {
	["core.task"] = setmetatable({
		now = function() return clock end,
		sleep = function(seconds) note(("sleep %g"):format(seconds)) end,
	}, { __index = task }),
	["etcd.members"] = {
		change = function(_, action, via)
			says.via = via
			return note("change " .. action, true, "105")
		end,
		transfer = function(_, from, to)
			says.heir = { from, to }
			return note("transfer", true)
		end,
	},
	["etcd.storage.claims"] = {
		joined = function(_, cluster_id, member_id)
			says.joined = { cluster_id, member_id }
			return note("claim to join", true)
		end,
		claim = function() return note("claim", true) end,
		renew = function(_, claim)
			says.anew = claim
			return true
		end,
		rehearse = function() return note("rehearse claim", true) end,
	},
	["etcd.storage.datadir"] = { segments = function() return { "0.wal" } end },
	["etcd.storage.installer"] = {
		ASIDES_KEPT = 10,
		asides = function() return says.asides or 0 end,
		aside = function() return note("aside", "/data/member.aside-1") end,
		aside_segment = function() return note("aside segment", "/data/member/wal/0.wal.aside-1") end,
	},
	["standing.marker"] = {
		is_named = require("standing.marker").is_named,
		failure = require("standing.marker").failure,
		confirm = function() return note("confirm", true) end,
		reserve = function() return note("reserve", "77") end,
	},
	["reconcile.observe.observe"] = {
		disk = function() return note("disk", says.data) end,
		look = function(run)
			run.memory.turn = run.memory.turn + 1
			did[#did + 1] = run.memory.insufficient and "look at all" or "look"
			return says.look(run)
		end,
		left = function(run) return run.deadline - clock end,
	},
	["reconcile.handover"] = { rehearse = function() return note("rehearse", true) end },
	["core.gate"] = setmetatable({
		check = function(f, plan, overrides)
			says.overrides = overrides
			if says.gate then return says.gate(f, plan) end
			return { "permit for " .. plan.action }
		end,
	}, { __index = gate }),
}
for _, name in ipairs { "reconcile.apply.membership", "reconcile.apply.actions", "reconcile.amendments",
	"reconcile.pacing", "reconcile.reconcile" } do fakes[name] = fresh(name, fakes) end
local turns = fakes["reconcile.reconcile"]

local levels = { "debug", "info", "warn", "error" }
local kept = {}

local function setup()
	did, says, said, clock = {}, {}, {}, 100
	for _, level in ipairs(levels) do
		kept[level] = log[level]
		log[level] = function(text) said[#said + 1] = level .. ": " .. text end
	end
end

local function teardown()
	for _, level in ipairs(levels) do log[level] = kept[level] end
end

-- A run of machine d beside a cluster of abc.
local function a_run(more)
	local journal = build.journal()
	return build.with({
		policy = { etcd = { tls = {} }, interval = 2 }, timeout = 10, deadline = 110, once = once.new(),
		state = { save = function() return note("save", true) end, journal = function() return journal end },
		memory = { turn = 3, history = {} },
	}, more)
end

-- Returns the failure on this node that holds a run up.
local function held(run, turn)
	local text, is_local = obstacle(run, turn)
	return is_local and text or nil
end

local function joining(more)
	local f = build.facts("d", "abcd", { c = "dead" })
	f.probes = { a = build.etcd("a", "quorum", build.members "abc"), b = build.etcd("b", "quorum", build.members "abc") }
	f.cluster = { id = build.CLUSTER, members = build.members "abc", endpoints = { build.client "a", build.client "b" }, api = "/v3" }
	return build.with(f, more)
end

local REMOVE <const> = { action = "remove", reason = "c is dead", member = build.id "c" }
local PERMIT <const> = { take = function() end }

local function step(run, f, plan, action)
	return turns.step(run, { facts = f, plan = plan, action = action or plan.action, permit = PERMIT })
end

describe("turns.step", function()
	before_each(setup)
	after_each(teardown)

	it("writes into the journal that a removal is asked for, before it is", function()
		local run = a_run()
		assert.is_true(step(run, joining(), REMOVE))
		assert.same({ "save", "change remove" }, did)
		assert.same({ { cluster_id = build.CLUSTER, member_id = build.id "c" } }, run.state:journal().asked_remove)
		step(run, joining(), REMOVE)
		assert.equal(1, #run.state:journal().asked_remove)
	end)

	it("does not wait after removing its own member that had started", function()
		assert.is_true(step(a_run(), joining(), build.with({ own = true }, REMOVE)))
		assert.same({ "save", "change remove" }, did)
	end)

	it("waits after removing its own unstarted member, whose ID would recur, and reports the change", function()
		local heard
		local run = a_run { policy = { etcd = { tls = {} }, on = function(event) heard = event.kind end } }
		local f = joining()
		f.cluster.members[3].started = false
		step(run, f, build.with({ own = true }, REMOVE))
		assert.same({ "save", "change remove", "sleep 2" }, did)
		assert.equal("change", heard)
		says = { ["change remove"] = { nil, "no", "quorum" } }
		step(run, joining(), build.with({ own = true }, REMOVE))
		assert.equal("change remove", did[#did])
	end)

	it("is in no hurry to look when the same step went through before: it may never have an effect", function()
		local run, promote = a_run(), { action = "promote", reason = "", member = "1" }
		assert.is_true(step(run, joining(), promote))
		assert.is_nil(step(run, joining(), promote))
		assert.is_true(step(run, joining(), REMOVE))
		assert.is_true(step(run, joining(), promote))
		step(run, joining(), { action = "wait", reason = "" })
		assert.is_nil(run.memory.stepped)
		assert.is_true(step(run, joining(), promote))
	end)

	it("removes nothing without a journal, and says so once", function()
		for _, action in ipairs { "remove", "leave" } do
			did, said, says = {}, {}, { save = { nil, "disk full" } }
			local run = a_run()
			for _ = 1, 2 do
				assert.is_nil(step(run, joining(), build.with({ action = action }, { member = build.id "c", reason = "" })))
			end
			assert.same({ "save", "save" }, did)
			assert.equal(1, #said)
			assert.truthy(said[1]:find("disk full", 1, true))
			assert.is_string(held(run, { action = action }))
		end
	end)

	it("asks for no journal before an addition", function()
		step(a_run(), joining(), { action = "add", reason = "" })
		assert.equal("change add", did[1])
	end)

	it("claims the slot that an addition was answered with, on an empty disk only", function()
		step(a_run(), joining(), { action = "add", reason = "" })
		assert.same({ "change add", "claim to join" }, did)
		assert.same({ build.CLUSTER, "105" }, says.joined)
		did = {}
		step(a_run(), joining { data_dir = { state = "hidden" } }, { action = "add", reason = "" })
		assert.same({ "change add" }, did)
		did, says = {}, { ["change add"] = { nil, "unhealthy cluster", "quorum" } }
		step(a_run(), joining(), { action = "add", reason = "" })
		assert.same({ "change add" }, did)
	end)

	it("keeps in the history what came of a change", function()
		local run = a_run()
		local history = run.memory.history
		step(run, joining(), REMOVE)
		says = { ["change remove"] = { nil, "no answer", "timeout" } }
		assert.is_nil(step(run, joining(), REMOVE))
		assert.same({ true, "105", nil, 3 }, { history[1].ok, history[1].member, history[1].message, history[1].turn })
		assert.same({ false, build.id "c", "no answer", "remove" },
			{ history[2].ok, history[2].member, history[2].message, history[2].action })
	end)

	it("keeps the last steps only, and those longest that went through", function()
		local run = a_run()
		step(run, joining(), { action = "add", reason = "" })
		for _ = 1, 80 do
			turns.step(run, { facts = {}, plan = REMOVE, action = "remove", refusal = { rule = "quorum-after", message = "no" } })
		end
		local history = run.memory.history
		assert.is_true(#history < 30)
		assert.same({ "add", true, "105" }, { history[1].action, history[1].ok, history[1].member })
		assert.same({ "remove", false, "quorum-after", "no" },
			{ history[2].action, history[2].ok, history[2].rule, history[2].message })
		for _ = 1, 80 do step(run, joining(), { action = "add", reason = "" }) end
		step(run, joining(), { action = "promote", reason = "", member = "1" })
		assert.is_true(#history < 30)
		assert.equal("promote", history[#history].action)
	end)

	it("logs an error of the policy once, even if its text varies", function()
		local run = a_run()
		for _, reason in ipairs { "table: 0x1", "table: 0x2" } do
			turns.tell(run, { facts = { clusters = {} }, plan = { action = "start", reason = reason, warn = true, cause = "policy-invalid" } })
		end
		assert.same({ "warn: start: table: 0x1" }, said)
	end)

	it("tells a refusal once until it is another, or a change went through", function()
		local run = a_run()
		local function try(why)
			says = why and { ["change remove"] = { nil, why, "quorum" } } or {}
			step(run, joining(), REMOVE)
		end
		for _, why in ipairs { "no", "no", "never" } do try(why) end
		assert.equal(2, #said)
		assert.truthy(obstacle(run):find("never", 1, true))
		try(nil)
		assert.is_nil(obstacle(run))
		try "never"
		assert.equal(4, #said)
		assert.equal("remove", run.memory.history[5].action)
	end)

	it("asks who leaves last, and hands its leadership to who has applied most", function()
		local f = joining()
		for _, name in ipairs { "a", "b" } do f.probes[name].leader = build.id "a" end
		f.probes.c = build.etcd("c", "quorum", build.members "abc")
		f.probes.b.applied, f.probes.c.applied = 10, 12
		f.cluster.endpoints[3] = build.client "c"
		step(a_run(), f, { action = "leave", reason = "", member = build.id "a" })
		assert.same({ "save", "transfer", "change leave" }, did)
		assert.same({ build.client "a", build.id "c" }, says.heir)
		assert.same({ build.client "b", build.client "c", build.client "a" }, says.via.endpoints)
	end)

	it("prefers a new leader that is not leaving, and retires only after the transfer", function()
		local f = joining { inventory = { instances = { { id = "c", state = "leaving" } } } }
		f.probes.c = build.with(build.etcd("c", "quorum", build.members "abc"), { key = "c", applied = 99 })
		f.probes.a.leader, says.transfer = build.id "a", table.pack(nil, "timed out")
		assert.is_nil(step(a_run(), f, { action = "retire", reason = "", member = build.id "a" }))
		assert.same({ { "save", "transfer" }, build.id "b" }, { did, says.heir[2] })
		assert.is_true(step(a_run(), f, { action = "leave", reason = "", member = build.id "a" }))
	end)

	it("takes the leadership from a member that it evicts, and prefers a new leader that is listed", function()
		local f = joining { inventory = { instances = { { id = "b", state = "live" } } } }
		f.probes.c = build.with(build.etcd("c", "quorum", build.members "abc"), { key = "c", applied = 99 })
		f.probes.a.leader, f.probes.b.key = build.id "a", "b"
		step(a_run(), f, { action = "remove", reason = "", member = build.id "a" })
		assert.same({ { "save", "transfer", "change remove" }, build.id "b" }, { did, says.heir[2] })
	end)

	it("hands on no leadership that the leaver does not have, and none to nobody", function()
		local f = joining()
		for _, name in ipairs { "a", "b" } do f.probes[name].leader = build.id "b" end
		step(a_run(), f, { action = "leave", reason = "", member = build.id "a" })
		f = joining()
		f.probes = { a = f.probes.a }
		f.probes.a.leader = build.id "a"
		step(a_run(), f, { action = "leave", reason = "", member = build.id "a" })
		assert.same({ "save", "change leave", "save", "change leave" }, did)
	end)

	local function data(more)
		return build.with({ state = "member", path = "/data", member_id = "1", cluster_id = "2", unused = false, locked = false }, more)
	end
	local ASIDE <const> = { action = "aside", reason = "removed" }

	it("looks at the data once more before it is moved aside, and leaves what has changed", function()
		says.data = data()
		local run = a_run()
		assert.is_true(step(run, joining { data_dir = data() }, ASIDE))
		assert.same({ "disk", "aside", "save" }, did)
		assert.same({ path = "/data/member.aside-1", why = "removed", at = 1000000 }, run.state:journal().asides[1])
		for _, now in ipairs { { locked = true }, { member_id = "9" }, { cluster_id = "9" }, { unused = true } } do
			did, says = {}, { data = data(now) }
			assert.is_nil(step(run, joining { data_dir = data() }, ASIDE))
			assert.same({ "disk" }, did)
			assert.truthy(held(run):find("the data directory /data changed unexpectedly", 1, true))
		end
		assert.equal(1, #run.state:journal().asides)
	end)

	it("puts the claim back of data in which nothing was saved, unless a cluster works that this machine can join", function()
		local mine, f = data { claim = { kind = "founding" } }, joining()
		says.data, f.data_dir = mine, mine
		step(a_run(), f, ASIDE)
		assert.falsy(says.anew)
		f.cluster = nil
		step(a_run(), f, ASIDE)
		assert.equal(mine.claim, says.anew)
	end)

	it("refuses to move data aside once ten directories are kept", function()
		says = { data = data(), asides = 10 }
		local run = a_run()
		run.place = { path = "/data" }
		assert.is_nil(step(run, joining { data_dir = data() }, ASIDE))
		assert.same({ "disk" }, did)
		assert.matches("10 member.aside.* delete", held(run))
	end)

	it("says why data could not be moved, or a claim not be written, and forgets it when it could", function()
		says = { data = data(), aside = { nil, "no room" } }
		local run = a_run()
		assert.is_nil(step(run, joining { data_dir = data() }, ASIDE))
		assert.truthy(held(run):find("no room", 1, true))
		says = { claim = { nil, "no room here either" } }
		step(run, joining(), { action = "claim", reason = "" })
		assert.equal("preparing the bootstrap failed: no room here either", held(run))
		assert.is_string(held(run, { action = "claim" }))
		says = {}
		assert.is_true(step(run, joining(), { action = "claim", reason = "" }))
		assert.is_nil(held(run))
		local before = #said
		says = { claim = { nil, "no room here either" } }
		for _ = 1, 2 do step(run, joining(), { action = "claim", reason = "" }) end
		assert.equal(before + 1, #said)
	end)

	it("reads a marker again that another has reserved, and tells any other failure", function()
		local run, plan = a_run(), { action = "new", reason = "" }
		assert.is_true(step(run, joining(), plan, "reserve"))
		assert.truthy(said[1]:find("^info: wrote the bootstrap marker"))
		assert.truthy(said[2]:find("^warn: .*finish"))
		said, run.policy.finish = {}, true
		step(run, joining(), plan, "reserve")
		assert.equal(1, #said)
		says = { reserve = { nil, "another was faster", "conflict" } }
		assert.is_nil(step(run, joining(), plan, "reserve"))
		assert.same({}, { obstacle(run) })
		assert.truthy(said[#said]:find("another was faster", 1, true))
		says = { reserve = { nil, "the store is silent", "timeout" } }
		step(run, joining(), plan, "reserve")
		assert.truthy(obstacle(run):find("cannot write the bootstrap marker: the store is silent", 1, true))
		assert.is_nil(held(run)) -- nothing on this machine is in the way
		assert.matches("; retrying$", said[#said])
		says = { reserve = { nil, "cannot write the bootstrap marker /m: denied", "denied" } }
		step(run, joining(), plan, "reserve")
		assert.equal("warn: cannot write the bootstrap marker /m: denied", said[#said])
	end)

	it("does nothing for a plan that waits or is final", function()
		for _, action in ipairs { "wait", "fail", "new", "start", "standby" } do
			assert.is_nil(step(a_run(), joining(), { action = action, reason = "" }))
		end
		assert.same({}, did)
	end)
end)

describe("turns.judge", function()
	before_each(setup)
	after_each(teardown)

	local function judge(plan, f, more)
		return turns.judge(build.with({ propose = function() return plan, "the policy is broken" end }, more), f)
	end
	local function refusing(actions)
		return function(_, plan)
			if actions[plan.action] then return nil, "not yet", actions[plan.action] end
			return { "permit for " .. plan.action }
		end
	end

	it("is the policy's plan and what the gate says of it, by the clock of then", function()
		clock = 250
		local f, overrides = build.facts("a", "abc"), { pending = true }
		local turn = judge(REMOVE, f, { overrides = overrides })
		assert.same({ "permit for remove" }, turn.permit)
		assert.same({ 250, false, "remove" }, { f.clock, turn.final, turn.action })
		assert.is_nil(turn.refusal)
		assert.equal(overrides, says.overrides)
		assert.equal(f, turn.facts)
		says.gate = refusing { remove = "quorum-after" }
		turn = judge(REMOVE, f, { clock = function() return 7 end })
		assert.is_nil(turn.permit)
		assert.same({ rule = "quorum-after", message = "not yet" }, turn.refusal)
		assert.equal(7, f.clock)
	end)

	it("is final where the run ends in it, and only with a permit", function()
		for _, action in ipairs { "new", "start", "standby", "fail" } do
			says.gate = nil
			assert.is_true(judge({ action = action, reason = "" }, build.facts("a", "abc")).final)
			says.gate = refusing { [action] = "rivals" }
			assert.is_false(judge({ action = action, reason = "" }, build.facts("a", "abc")).final)
		end
		says.gate = nil
		assert.is_false(judge({ action = "wait", reason = "" }, build.facts("a", "abc")).final)
	end)

	it("reserves the marker before the step that wants it", function()
		local plan = { action = "new", reason = "all are here" }
		local f = build.with(build.facts("a", "abc"), { marker_configured = true })
		says.gate = refusing { new = "marker" }
		local turn = judge(plan, f)
		assert.same({ "new", "reserve", false }, { turn.plan.action, turn.action, turn.final })
		assert.same({ "permit for reserve" }, turn.permit)
		assert.equal("all are here; writing the bootstrap marker first", turn.plan.reason)
		assert.equal("all are here", plan.reason)
		says.gate = refusing { new = "marker", reserve = "paused" }
		turn = judge(plan, f)
		assert.same({ "new", "all are here", "paused" }, { turn.plan.action, turn.plan.reason, turn.refusal.rule })
		says.gate = refusing { new = "roll-call" }
		assert.equal("new", judge(plan, f).action)
		f.marker_configured = false
		says.gate = refusing { new = "marker" }
		assert.equal("marker", judge(plan, f).refusal.rule)
	end)

	it("reserves the marker before the claim as well, where refusals found", function()
		local f = build.with(build.facts("a", "abc"), { marker_configured = true, found = "refused" })
		says.gate = refusing { claim = "roll-call" }
		assert.equal("reserve", judge({ action = "claim", reason = "" }, f).action)
		says.gate = refusing { claim = "paused" }
		assert.equal("claim", judge({ action = "claim", reason = "" }, f).action)
	end)

	it("starts intact data without a plan, and nothing else", function()
		local f = build.facts("a", "abc")
		assert.same({ n = 3, nil, "the policy is broken", "usage" }, table.pack(judge(nil, f)))
		f.data_dir.state = "member"
		local plan = judge(nil, f).plan
		assert.same({ "start", true }, { plan.action, plan.warn })
		assert.truthy(plan.reason:find("the policy is broken", 1, true))
	end)

	it("does nothing that could not be remembered", function()
		local f = build.facts("a", "abc")
		for action, planned in pairs { start = "start", fail = "fail", wait = "wait", remove = "wait", aside = "wait", standby = "wait" } do
			local plan = judge({ action = action, reason = "this", member = "1" }, f, { unkept = "disk full" }).plan
			assert.equal(planned, plan.action)
			assert.equal(action ~= planned, plan.reason:find("disk full", 1, true) ~= nil)
		end
	end)
end)

describe("turns.take", function()
	before_each(setup)
	after_each(teardown)

	local START <const> = { action = "start", reason = "" }

	it("asks everybody before another plan than a start may rest on a quick look", function()
		local plan = START
		local run = a_run { propose = function() return plan end }
		says.look = function() return build.with(build.facts("a", "abc"), { quick = not run.memory.insufficient or false }) end
		turns.take(run)
		assert.same({ "look" }, did)
		plan = { action = "wait", reason = "" }
		assert.equal("wait", turns.take(run).plan.action)
		assert.same({ "look", "look", "look at all" }, did)
		did, plan, run.memory.insufficient = {}, START, nil
		says.gate = function() return nil, "no", "version" end
		turns.take(run)
		assert.same({ "look", "look at all" }, did)
	end)

	it("confirms a marker for who acts", function()
		local f = build.with(build.facts("a", "abc"), { marker = { confirmed = false }, cluster = { id = "255" } })
		says.look = function() return f end
		local run = a_run { propose = function() return START end }
		turns.take(run)
		assert.same({ "look" }, did)
		run.acts, did = true, {}
		turns.take(run)
		assert.same({ "look", "confirm" }, did)
		assert.equal("info: recorded in the bootstrap marker that cluster ff has quorum", said[1])
		did = {}
		f.marker.confirmed = true
		turns.take(run)
		f.marker = nil
		turns.take(run)
		f.marker, f.cluster = { confirmed = false }, nil
		turns.take(run)
		assert.same({ "look", "look", "look" }, did)
	end)

	it("warns once of a reason for which a marker is not confirmed", function()
		says.look = function() return build.with(build.facts("a", "abc"), { marker = {}, cluster = { id = "1" } }) end
		local run = a_run { acts = true, propose = function() return START end }
		for _, why in ipairs { "silent", "silent", "denied" } do
			says.confirm = { nil, why }
			turns.take(run)
		end
		assert.equal(2, #said)
		assert.truthy(said[1]:find("silent", 1, true) and said[2]:find("denied", 1, true))
	end)
end)

describe("turns.settle", function()
	before_each(setup)
	after_each(teardown)

	-- A run whose policy proposes these plans, one a turn, and the last one for good.
	local function settling(plans, more)
		local turn = 0
		local run = a_run(build.with({ acts = true, propose = function()
			turn = turn + 1
			return plans[turn] or plans[#plans]
		end }, more))
		says.look = says.look or function() return build.facts("d", "abcd") end
		return run
	end
	local CLAIM <const> = { action = "claim", reason = "all are empty" }
	local NEW <const> = { action = "new", reason = "all are ready" }
	local WAIT <const> = { action = "wait", reason = "b is silent" }

	it("takes turns until a plan is final, and rehearses before the first step alone", function()
		says.look = function() return joining() end
		local turn = turns.settle(settling { CLAIM, { action = "remove", member = "1", reason = "" }, NEW })
		assert.same({ "new", true }, { turn.action, turn.final })
		assert.same({ "look", "rehearse", "claim", "look", "save", "change remove", "look" }, did)
	end)

	it("rehearses the claim as well, where another step comes before it", function()
		says.look = function() return joining() end
		assert.equal("new", turns.settle(settling { { action = "add", reason = "" }, NEW }).action)
		assert.same({ "look", "rehearse claim", "rehearse", "change add", "claim to join", "look" }, did)
	end)

	it("changes nothing where this machine could not use it", function()
		says.rehearse = { nil, "no such user" }
		assert.same({ n = 3, nil, "no such user" }, table.pack(turns.settle(settling { CLAIM })))
		assert.same({ "look", "rehearse" }, did)
		did, says = {}, { ["rehearse claim"] = { nil, "read-only" } }
		local _, why = turns.settle(settling { { action = "add", reason = "" } })
		assert.truthy(why:find("read-only", 1, true))
		assert.same({ "look", "rehearse claim" }, did)
	end)

	it("rehearses nothing on intact data, nor for who does not become a member", function()
		local function member()
			local f = build.facts("d", "abcd")
			f.data_dir.state, f.cluster = "member", joining().cluster
			return f
		end
		says.look = member
		turns.settle(settling { { action = "update", member = "1", reason = "" }, NEW })
		says.look = nil
		local run = settling { { action = "add", reason = "" }, NEW }
		says.look = function() return joining() end
		run.acts = nil
		turns.settle(run)
		assert.same({ "look", "change update", "look", "look", "change add", "claim to join", "look" }, did)
	end)

	it("asks the gate once more when the rehearsal, or a listener, has taken its time", function()
		local slow = function(f) return f.clock > 105 and f.clock < 120 end
		says.gate = function(f, plan)
			if slow(f) then return nil, "the list is too old", "incomplete-list" end
			return { "permit for " .. plan.action }
		end
		local run = settling { CLAIM, NEW }
		run.deadline, run.policy.on = 200, function(event)
			if event.action == "claim" then clock = 110 end
		end
		says.look = function()
			if #did > 2 then clock = 130 end
			return build.facts("d", "abcd")
		end
		turns.settle(run)
		assert.falsy(table.concat(did, ","):find("claim", 1, true))
		assert.equal("incomplete-list", run.memory.history[1].rule)
	end)

	it("pauses between turns that wait, for half to one and a half intervals, and ends at the deadline", function()
		local run = settling { WAIT }
		says.look = function()
			clock = clock + 4
			return build.facts("d", "abcd")
		end
		local turn = turns.settle(run)
		assert.same({ "wait", false }, { turn.action, turn.final })
		assert.equal(7, #did)
		for i = 2, 5, 3 do
			local seconds = tonumber(did[i + 1]:match "^sleep (.*)$")
			assert.is_true(did[i] == "save" and seconds >= 1 and seconds <= 3)
		end
		assert.same({ "info: wait: b is silent" }, said)
	end)

	for _, case in ipairs {
		{ "start", "early" }, { "remove", "early, regular" }, { "add", "early, regular" }, { "wait", "early, regular" },
		{ "add", "early, sleep, regular", rival = true }, { "remove", "early, sleep, regular", rival = true },
		{ "add", "early, sleep, regular", found = "refused" }, { "wait", "early, sleep, regular", minority = true },
		{ "promote", "early", beside_etcd = true }, { "leave", "early, sleep, regular", beside_etcd = true },
	} do
		it(("needs these passes to %s beside a cluster: %s"):format(case[1], case[2]), function()
			local run = settling { { action = case[1], reason = "r" } }
			says.look = function()
				did[#did] = run.memory.early and "early" or "regular"
				local f = joining()
				f.probes.e, f.found = case.rival and build.probe("e", "waiting"), case.found or f.found
				f.cluster.strong = not case.minority
				return f
			end
			run.acts, run.memory.early = not case.beside_etcd, true
			turns.take(run)
			assert.equal(case[2], (table.concat(did, ", "):gsub(" [%d.]+", "")))
			assert.equal(case[2]:find "sleep" and 5 or 4, run.memory.turn, "only a pause advances the number")
		end)
	end

	it("says that the machines are not known when it acts without", function()
		says.look = function()
			local f = build.facts("d", "abcd")
			f.inventory, f.inventory_why = nil, "the cloud is silent"
			return f
		end
		local run = settling { { action = "start", reason = "r" } }
		turns.settle(run)
		run.acts = nil
		turns.settle(run)
		assert.same({ "info: start: r", "warn: continuing without the instance list, because discovery failed: the cloud is silent" }, said)
	end)
end)

describe("turns.tell", function()
	before_each(setup)
	after_each(teardown)

	it("says a plan once, as loud as it matters, and tells the policy's listener", function()
		local heard = {}
		local run = a_run { policy = { etcd = {}, on = function(event) table.insert(heard, event) end } }
		local function tell(plan, refusal)
			turns.tell(run, { facts = { clusters = {} }, plan = plan, refusal = refusal })
		end
		for _ = 1, 2 do tell { action = "wait", reason = "b is silent" } end
		tell(REMOVE, { rule = "quorum-after", message = "two needed" })
		tell { action = "fail", reason = "damaged" }
		tell { action = "start", reason = "odd", warn = true }
		assert.same({ "info: wait: b is silent", "warn: remove: c is dead", "warn: refused: cannot remove the member: two needed [quorum-after]",
			"warn: fail: damaged", "warn: start: odd" }, said)
		assert.same({ kind = "plan", action = "wait", reason = "b is silent" }, heard[1])
		assert.same({ kind = "refusal", action = "remove", reason = "c is dead", member = build.id "c", rule = "quorum-after",
			message = "two needed" }, heard[2])
	end)

	it("warns only of the new refusal when the plan is the same", function()
		local run, prefixes = a_run(), {}
		for _, rule in ipairs { "not-proven-dead", "quorum-after" } do
			turns.tell(run, { facts = { clusters = {} }, plan = REMOVE, refusal = { rule = rule, message = rule } })
		end
		for i, line in ipairs(said) do prefixes[i] = line:match "^%l+: %l+" end
		assert.same({ "warn: remove", "warn: refused", "info: remove", "warn: refused" }, prefixes)
	end)

	it("warns once of plans that alternate, even with a healthy pass between them", function()
		local run, logged = a_run(), {}
		for _, reason in ipairs { "a", "b", "a", "b", "quorum", "a" } do
			turns.tell(run, { facts = { clusters = {}, supervised = reason == "quorum" },
				plan = { action = "start", reason = reason, warn = reason ~= "quorum" } })
		end
		for i, line in ipairs(said) do logged[i] = line:match "^%l+" end
		assert.same({ "warn", "warn", "info", "info", "info", "info" }, logged)
	end)

	it("logs an alarm once through a restart of etcd", function()
		local state, cluster = {}, { id = "1", quorum = true, members = {}, alarms = { { alarm = "NOSPACE" } } }
		for _, clusters in ipairs { { cluster }, {}, { cluster } } do
			local run = a_run()
			run.state = state
			turns.tell(run, { facts = { clusters = clusters }, plan = { action = "wait", reason = "" } })
		end
		assert.equal(1, select(2, table.concat(said):gsub("NOSPACE", "")))
	end)

	it("says an alarm when it is raised, and again after it was gone", function()
		local run, raised = a_run(), { { alarm = "NOSPACE", member_id = "7" } }
		for _, alarms in ipairs { raised, raised, {}, raised } do
			turns.tell(run, { facts = { clusters = { { id = "1", quorum = true, members = {}, alarms = alarms } } },
				plan = { action = "wait", reason = "" } })
		end
		local told = 0
		for _, text in ipairs(said) do told = told + (text:find("NOSPACE", 1, true) and 1 or 0) end
		assert.equal(2, told)
	end)
end)

describe("steps.event", function()
	it("hands the policy's listener what happened, and survives what it does", function()
		local steps = require "reconcile.apply.history"
		local heard, warned = nil, 0
		local warn = log.warn
		log.warn = function() warned = warned + 1 end
		local function tell(listener)
			steps.event(a_run { policy = { on = listener, etcd = {} } }, "change", REMOVE, { rule = "x" })
		end
		tell(function(event) heard = event end)
		tell(function() error "oh" end)
		log.warn = warn
		steps.event(a_run(), "change", REMOVE)
		assert.same({ kind = "change", action = "remove", reason = "c is dead", member = build.id "c", rule = "x" }, heard)
		assert.equal(1, warned)
		assert.equal(0, task.pending().tasks)
	end)
end)

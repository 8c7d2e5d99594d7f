-- The policy key `approve`.
-- SPDX-License-Identifier: MIT
local approval = require "reconcile.approval"
local http = require "config.http"
local log = require "core.log"
local reconcile = require "reconcile.reconcile"
local sdk = require "sdk.facts"
local steady = require "policies.steady"
local tables = require "util.tables"
local task = require "util.task"
local testing = require "testing.kit"

local URL = "http://hook.test/evict"

local function ask_webhook()
	local response, message = http.request { url = URL, body = "", timeout = 3600 }
	if not response then return nil, message end
	assert(response.status < 500, "the webhook is broken")
	return response.status == 200, response.body
end

local function webhook(response)
	return testing.http { ["POST " .. URL] = response }
end

local function bootstrapped(options)
	local cluster = testing.cluster(options)
	cluster:run "1m"
	assert(cluster:is_whole(), tostring(cluster))
	return cluster
end

describe("approve, with random faults and a random webhook,", function()
	after_each(testing.forget)

	local RESPONSES = {
		{}, { delay = 20 }, { status = 403, body = "no" }, { status = 500 }, { cut = 5 }, { delay = 45 }, { delay = 3000 },
	}

	-- Returns the history, and how many evictions it has checked.
	local function play(seed, skip_idle)
		math.randomseed(seed)
		local responses, steps = {}, {}
		for i = 1, 100 do responses[i] = RESPONSES[math.random(#RESPONSES)] end
		for i = 1, 12 do steps[i] = { fault = math.random(5), seconds = math.random(40) } end
		local hook, granted, evictions = webhook(responses), {}, 0
		local cluster = bootstrapped { nodes = { "a", "b", "c", "d", "e" }, supervised = seed % 3 > 0, policy = {
			approve = function(plan, f)
				assert(sdk.find(f.cluster.members, plan.member).name ~= f.me.name)
				local ok, reason = ask_webhook()
				granted[f.me.name] = ok and { member = plan.member, at = f.clock + (responses[#hook.calls].delay or 0) } or nil
				return ok, reason
			end,
		} }
		cluster.world.skip_idle = skip_idle
		cluster.world.observers = { { decided = function(decision)
			local f, turn = decision.facts, decision.turn
			if not f.cluster and f.me.name then granted[f.me.name] = nil end -- no removal is proposed
			if turn.action ~= "remove" or not turn.permit or turn.plan.own then return end
			local grant = granted[f.me.name]
			assert(grant and grant.member == turn.plan.member and grant.at <= f.clock,
				("seed %d: %s evicts without an approval\n%s"):format(seed, f.me.name, cluster))
			evictions = evictions + 1
		end } }
		local replacements = { { "a", "f" }, { "d", "g" } }
		for i, step in ipairs(steps) do
			local names = (i == 1 or step.fault == 1) and table.remove(replacements)
			if names then
				cluster:terminate(names[1])
				cluster:launch(names[2])
			end
			cluster:provider(step.fault == 2 and "down" or "up")
			if step.fault == 3 then cluster:partition { "b" } else cluster:heal() end
			cluster:run(step.seconds)
		end
		for i = 1, #responses do responses[i] = {} end
		cluster:provider "up"
		cluster:heal()
		cluster:run "4m"
		assert(cluster:is_whole() and not tables.contains(cluster:voters(), "d"), ("seed %d\n%s"):format(seed, cluster))
		return tostring(cluster), evictions
	end

	it("precedes every eviction, and only delays it", function()
		local first = tonumber(os.getenv "SEED") or 1
		for seed = first, first + (tonumber(os.getenv "RUNS") or 3) - 1 do assert.is_true(select(2, play(seed, true)) > 0) end
	end)

	it("gives the same history whether or not idle passes are skipped", function()
		assert.equal(play(1, false), (play(1, true)))
	end)
end)

-- The facts of the empty node d, which is to replace c.
local function joiner(changes)
	local words = { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" }, members = { "a", "b", "c" } }
	for key, value in pairs(changes or {}) do words[key] = value end
	return testing.facts(words)
end

local function removal(name, own)
	return function(f)
		return { action = "remove", reason = "gone", member = tables.find(f.cluster.members, "name", name).id, own = own }
	end
end

describe("approval.call", function()
	for expected, approve in pairs {
		["^frozen$"] = function() return false, "frozen" end,
		["^down$"] = function() return nil, "down" end,
		["^yes$"] = function() return "yes" end,
		["spec.lua:%d+%) returned nil instead of true"] = function() end,
		["returned 1 instead"] = function() return 1 end,
		["returned a table instead"] = function() return { true } end,
		["returned false and 403 instead"] = function() return false, 403 end,
		["^Lua error in approve .*: oops$"] = function() error "oops" end,
		["a table was raised"] = function() error {} end,
		["infinite loop"] = function() while true do pcall(type, 1) end end,
		["^a b %[2J %?$"] = function() return false, "a\r\nb\27[2J \xff" end,
		["^xé[é]* %.%.%.$"] = function() return false, "x" .. ("é"):rep(5000) end,
		["token=%[secret%] Bearer %[secret%]$"] = function() return nil, URL .. "?token=abc123 Bearer xyz789" end,
		["^bad key %[secret%]$"] = function()
			log.secret "key-of-the-webhook"
			return false, "bad key key-of-the-webhook"
		end,
	} do
		it("denies with a reason that matches " .. expected, function()
			local granted, reason = approval.call(approve, {}, {})
			assert.is_false(granted)
			assert.matches(expected, reason)
		end)
	end

	it("passes copies of the plan and the facts", function()
		local plan, f = { member = "1" }, { me = { name = "a" } }
		assert.is_true(approval.call(function(p, seen)
			p.member, seen.me.name = "2", "b"
			return true
		end, plan, f))
		assert.same({ "1", "a" }, { plan.member, f.me.name })
	end)
end)

describe("an approval", function()
	local approvals, calls

	before_each(function()
		calls = 0
		approvals = approval.new({ interval = 2, keep = { interval = 1000 } }, function()
			calls = calls + 1
			return 1, true
		end)
	end)

	-- Returns the action of a pass at this time, or the rule that refuses it.
	local function pass(now, o)
		o = o or {}
		local f = joiner(o.facts)
		f.inventory.read, f.inventory.same_since, f.data_dir.read = o.listed or now, 0, now
		if o.listed == false then f.inventory = nil end
		approvals:observe(f, o.began or now, now)
		local turn = reconcile.judge({ propose = o.decide or steady.decide, needs_approval = true,
			clock = function() return now end }, f)
		approvals:update(f, turn)
		return turn.refusal and turn.refusal.rule or turn.action
	end

	it("counts only if the probes and the instance list are newer", function()
		assert.same({ "wait", "wait", "wait", "remove" },
			{ pass(10), pass(12, { began = 10.5 }), pass(13, { listed = 10.5 }), pass(14) })
		assert.equal(1, calls)
	end)

	it("outlasts three long intervals, and then expires", function()
		assert.same({ "wait", "remove", "wait", "remove" }, { pass(10), pass(3300), pass(3400), pass(3402) })
		assert.equal(2, calls)
	end)

	for name, between in pairs {
		["the member returns"] = { facts = { machines = { a = "live", b = "live", c = "live", d = "live" } } },
		["the node is paused"] = { facts = { paused = true } },
		["decide waits"] = { decide = function() return { action = "wait", reason = "not now" } end },
	} do
		it("is withdrawn, and not requested, while " .. name, function()
			pass(5, between)
			assert.equal(0, calls)
			pass(10)
			assert.not_equal("remove", pass(12, between))
			assert.same({ "wait", "remove" }, { pass(14), pass(16) })
		end)
	end

	it("survives a pass that the provider has not answered", function()
		assert.same({ "wait", "wait", "remove" }, { pass(10), pass(12, { listed = false }), pass(14) })
	end)

	it("survives a pass that tries a promotion", function()
		local facts = { machines = { a = "live", b = "live", c = "dead", d = "live", e = "live" },
			members = { "a", "b", "c", { name = "e", learner = true } } }
		local evict = { facts = facts, decide = removal "c" }
		assert.same({ "wait", "promote", "remove" }, { pass(10, evict), pass(12, { facts = facts }), pass(14, evict) })
	end)

	it("holds for no other member", function()
		local facts = { machines = { a = "live", b = "live", c = "dead", d = "live", e = "dead", f = "live" },
			members = { "a", "b", "c", "e", "f" } }
		pass(10, { facts = facts, decide = removal "c" })
		assert.equal("wait", pass(12, { facts = facts, decide = removal "e" }))
	end)

	it("is needed although the plan calls another node's member its own", function()
		assert.equal("wait", pass(10, { decide = removal("c", true) }))
	end)
end)

describe("approve in testing.cluster", function()
	after_each(testing.forget)

	local function after_termination(options, duration)
		local cluster = bootstrapped(options)
		cluster:terminate "c"
		cluster:run(duration or "3m")
		return cluster
	end

	it("is asked again with exponential backoff", function()
		local gaps, last = {}, nil
		after_termination({ policy = { keep = { interval = 1 }, approve = function(_, f)
			gaps[#gaps + 1], last = last and f.now - last, f.now
		end } }, "4m30s")
		assert.same({ 2, 4, 8, 16, 32, 60, 60 }, gaps)
	end)

	it("times out in virtual time", function()
		local cluster = after_termination { policy = { approve = function() task.event():wait() end } }
		assert.matches("not approved: approve %(.-%) timed out after 30 s", tostring(cluster))
	end)

	it("may use timeouts and retries of its own", function()
		local hook = webhook { { delay = 100 }, { delay = 4 } }
		local cluster = after_termination { policy = { approve = function()
			return task.retry({ deadline = task.now() + 20 }, function() return task.within(5, ask_webhook) end)
		end } }
		assert.same({ { "a", "b" }, 2 }, { cluster:voters(), #hook.calls })
		assert.not_matches("not approved", tostring(cluster))
	end)

	it("does not reach the network without a mock", function()
		local function approve() return http.request { url = "" } end
		assert.matches("has no network", tostring(after_termination { policy = { approve = approve } }))
	end)

	it("is taken as granted with approve = true", function()
		assert.equal(tostring(after_termination {}),
			tostring(after_termination { policy = { approve = error }, approve = true }))
	end)

	it("does not hold up a node that replaces its own member", function()
		local cluster = bootstrapped { policy = { approve = error } }
		cluster:wipe "c"
		cluster:run "1m"
		assert.is_true(cluster:is_whole())
	end)

	it("does not hold up intact data, even if decide evicts first", function()
		local cluster = after_termination { nodes = { "a", "b", "c", "d", "e" }, policy = { approve = error,
			decide = function(f)
				f.keeps = true
				return steady.decide(f)
			end } }
		cluster:stop "e"
		cluster:start "e"
		cluster:run "10s"
		assert.matches("e: start: starting etcd instead of waiting", tostring(cluster))
	end)
end)

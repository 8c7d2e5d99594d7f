-- What the `evict` command proposes.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local evict = require "reconcile.evict"
local gate = require "core.gate"
local plan = require "sdk.plan"
local policies = require "config.load"
local steady = require "policies.steady"
local supervised = require "reconcile.supervised"
local tables = require "util.tables"
local testing = require "testing.kit"

local function policy(decide, keep)
	return assert(policies.of("policy", { discover = next, decide = decide, keep = keep }))
end

-- Node a is a healthy voter, and c is dead.
local function facts(more)
	local options = { me = "a", disk = "member", machines = { a = "live", b = "live", c = "dead" },
		members = { "a", "b", "c" }, answers = { a = "quorum" } }
	for key, value in pairs(more or {}) do options[key] = value end
	return testing.facts(options)
end

local function id(f, name)
	return tables.find(f.cluster.members, "name", name).id
end

describe("evict", function()
	local ABSENT, HEALTHY = { a = "live", b = "live", c = "gone" }, { a = "live", b = "live", c = "live" }
	local function hold() return plan.wait "not now" end

	for name, case in pairs {
		["removes a dead member"] = { "remove" },
		["removes it without promoting a learner"] = { "remove", { members = { "a", "b", "c", { name = "d", learner = true } },
			machines = { a = "live", b = "live", c = "dead", d = "live" } } },
		["waits for the grace period"] = { "wait", decide = steady { evict_after = 7200 } },
		["waits for the instance list to settle"] = { "wait", { machines = ABSENT, inventory = { lag = 15 } } },
		["waits for a complete list"] = { "wait", { machines = ABSENT, list = { complete = false } } },
		["waits for discovery"] = { "wait", { inventory_why = "timed out" } },
		["waits for the local etcd"] = { "wait", { answers = {} }, member = "c" },
		["waits for quorum"] = { "wait", { answers = { a = "no-quorum", b = "refused" } }, member = "c" },
		["waits for the policy"] = { "wait", decide = hold },
		["is done if all respond, whatever the policy waits for"] = { "standby", { machines = HEALTHY }, decide = hold },
		["is done if the policy keeps the member"] = { "standby", decide = steady { evict = false } },
		["fails if the policy raises"] = { "fail", decide = function() error "broken" end },
		["fails on a node that may not coordinate"] = { "fail", keep = { house = false } },
		["never removes its own member"] = { "standby",
			decide = function(f) return plan.of("remove", "careless", { member = id(f, "a") }) end },
		["does not ask the policy about a named member"] = { "remove", decide = error, member = "c" },
		["is done if no member has the ID"] = { "standby", member = "8e9e05c52164694d" },
		["rejects an unknown name"] = { "fail", member = "cc" },
		["is done if the named instance is no member"] = { "standby", { members = { "a", "b" } }, member = "c" },
	} do
		it(name, function()
			local step = evict.decider(policy(case.decide, case.keep), case.member)(facts(case[2]))
			assert.equal(case[1], step.action, step.reason)
		end)
	end

	it("waits for the timeout of a learner whose launch failed, unless an operator names it", function()
		local f = facts { machines = ABSENT, list = { gone = "unknown", lag = 15 },
			members = { "a", "b", { name = "c", learner = true, started = false } } }
		local learner = id(f, "")
		f.journal.pending_since[learner] = f.now - 20
		assert.matches("900 s to start.*%-%-member " .. plan.hex(learner), evict.decider(policy())(f).reason)
		assert.equal("standby", evict.decider(policy(steady { evict = false }))(f).action)
		assert.matches("`etcd%-bootstrap evict`", (select(2, require "report.members".stuck_learner(f)))[1])
		local step = evict.decider(policy(), learner)(f)
		assert.equal("remove", step.action)
		assert(gate.check(f, step))
	end)

	it("takes a hexadecimal or decimal ID, and needs one if two members have the name", function()
		local f = facts()
		local dead = id(f, "c")
		tables.find(f.cluster.members, "name", "b").name = "c"
		assert.matches("ambiguous", evict.decider(policy(), "c")(f).reason)
		for _, text in ipairs { dead, plan.hex(dead) } do assert.equal(dead, evict.decider(policy(), text)(f).member) end
	end)

	it("does not go on to a successor that has the same name", function()
		local decide, f = evict.decider(policy(), "c"), facts()
		clusters.find(f.cluster.members, decide(f).member).id = "7"
		assert.equal("standby", decide(f).action)
	end)

	it("removes what a coordinator would, and no named member that may be alive, in random clusters", function()
		math.randomseed(tonumber(os.getenv "SEED") or 1)
		local function any(...) return (select(math.random(select("#", ...)), ...)) end
		local default, removals = policy(), 0
		for _ = 1, 150 do
			local options = { members = { "a", "b", "c", "d", { name = "e", started = any(true, false) } },
				machines = { a = "live" }, answers = { a = any("quorum", "quorum", "quorum", "refused") },
				list = { gone = any("dead", "unknown"), complete = any(true, true, false) } }
			for name in ("bcde"):gmatch "." do
				options.machines[name] = any("live", "live", "live", "live", "unknown", "dead", "gone")
			end
			local step = evict.decider(default)(facts(options))
			assert.equal(supervised.propose(default, facts(options), { coordinator = true }).member, step.member)
			local f = facts(options)
			step = evict.decider(default, "b")(f)
			if step.action == "remove" and gate.check(f, step) then
				assert.truthy(options.machines.b == "dead" or options.machines.b == "gone" and options.list.gone == "dead")
				removals = removals + 1
			end
		end
		assert.is_true(removals > 0)
	end)
end)

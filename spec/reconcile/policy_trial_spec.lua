-- The trial of `decide` beside a running etcd.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local policies = require "config.load"
local policy_trial = require "reconcile.policy_trial"
local steady = require "policies.steady"
local testing = require "testing.kit"

describe("policy_trial.error", function()
	local function trial(size, decide, disk)
		local words = { me = "a", keeps = true, machines = {}, members = {}, disk = disk }
		for i = 1, size do words.members[i], words.machines[string.char(96 + i)] = string.char(96 + i), "live" end
		return policy_trial.error(assert(policies.of("p", { discover = next, decide = decide })), testing.facts(words))
	end

	it("finds none in steady, with any number of members", function()
		for size = 1, 5 do
			for _, disk in ipairs { "member", "hidden" } do assert.is_false(trial(size, steady.decide, disk)) end
		end
	end)

	for _, step in ipairs { "add nil", "start nil", "remove true", "remove nil", "wait nil" } do
		it("finds an error of an empty node whose action and `own` are " .. step, function()
			assert.matches("would fail on an empty node that joins: .*oops", trial(3, function(f)
				local plan = steady.decide(f)
				if not f.me.running and ("%s %s"):format(plan.action, plan.own) == step then error "oops" end
				return plan
			end))
		end)
	end

	it("names a running member as the leader in every probe", function()
		assert.is_false(trial(3, function(f)
			for _, probe in pairs(f.probes) do
				if probe.verdict == "quorum" then
					assert(facts.responds(f, assert(facts.find(probe.members, probe.leader))))
				end
			end
			return steady.decide(f)
		end))
	end)

	it("returns no verdict if the child process dies", function()
		local found, message = trial(3, function() os.exit(9) end)
		assert.is_nil(found)
		assert.matches("child process", message)
	end)

	it("accepts a policy that waits, and leaves its variables alone", function()
		local calls = 0
		assert.is_false(trial(3, function()
			calls = calls + 1
			return { action = "wait", reason = "ask an operator" }
		end))
		assert.equal(0, calls)
	end)
end)

-- The trial of `decide` beside a running etcd.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local fs = require "core.fs"
local policies = require "config.load"
local policy_trial = require "reconcile.policy_trial"
local steady = require "policies.steady"
local tables = require "util.tables"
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

describe("the joiner of a trial", function()
	local STORED = { cluster_id = "7", token = "t", list = { { name = "z", peer_urls = { "http://10.0.0.1:2380" } } },
		founder = "z", time = 1, confirmed = true }
	local reads, outage
	before_each(function() reads, outage = 0, nil end)

	local function read()
		reads = reads + 1
		if outage then return nil, outage end
		return STORED, "v9"
	end

	local function trial(inspect, options)
		local policy = policies.of("p", { discover = next, approve = next, marker = { read = read, write = next },
			decide = function(f)
				if f.data_dir.state == "empty" then inspect(f) end
				return steady.decide(f)
			end })
		return policy_trial.error(policy, testing.facts { me = "a", keeps = true, members = { "a", "b", "c" },
			machines = { a = "live", b = "live", c = "live" } }, options)
	end

	it("has every documented fact of an empty node beside one healthy cluster", function()
		local absent = tables.set(table.concat({
			"inventory_why marker_unknown marker_named pause_unknown partial_list", -- after a failure, or with such a list
			"unproven unrecognizable", -- if the list does not lead to the cluster
			"refused_since backups restore previous_cluster restore_command unfinished_restore", -- without a cluster
			"successor damaged superseded_by order twin quick supervised keeps", -- with data, or in a quick pass
			"ancestry began forks quorum_at quorum_lost fork", -- with several clusters
			"repair recovery maintenance pending_restart rebootstrap resize", -- with other commands or keys
		}, " "))
		local documented = assert(fs.read "docs/reference/facts.md"):match "\n| `now`.-\n\n"
			.. assert(fs.read "docs/internals/engine-facts.md"):match "\n| Fact .-\n\n"
		assert.is_false(trial(function(f)
			for name in documented:gmatch "\n| `([%w_]+)`" do
				if (f[name] == nil) ~= (absent[name] or false) then error("unexpected or missing: " .. name) end
			end
			assert(f.journal.seen == f.cluster.id)
		end))
		assert.equal(1, reads)
	end)

	for _, periodic in ipairs { false, true } do
		it("is judged by the stored marker" .. (periodic and " in a periodic trial" or ""), function()
			local options = { periodic = periodic }
			assert.is_false(trial(function(f) assert(f.marker.founder == "z" and f.marker_tag == "v9") end, options))
			assert.matches("empty node.*foundr", trial(function(f) return #f.marker.foundr end, options))
		end)
	end

	it("has no marker while the store is down, like a real one", function()
		outage = "no route"
		assert.matches("empty node.*no route", trial(function(f) return f.marker or error(f.marker_unknown) end))
	end)

	it("costs no request in a periodic trial that finds no error", function()
		assert.is_false(trial(function(f) assert(f.marker.confirmed) end, { periodic = true }))
		assert.equal(0, reads)
	end)
end)

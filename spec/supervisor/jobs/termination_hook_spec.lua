-- The job `termination` with the real notices of AWS, while requests fail at random. SEED=N repeats one history.
--
-- Invariant: while the cluster is still wanted, the termination hook of a voter that quorum needs is never completed,
-- and gets a heartbeat in every pass in which AWS accepts one.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local liveness = require "facts.liveness"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"
local termination = require "supervisor.jobs.termination"

local SEED = tonumber(os.getenv "SEED")
local SEEDS, PASSES = 200, 8
local REQUESTS, CODES = { "states", "hooks", "read", "answer_hook" }, { "timeout", "throttled", "denied" }

local function notices_of(group)
	local function request(name, respond)
		return function(options)
			local code = group.failures[name] or group.failures[options.region]
			if code then return nil, "the request failed", code end
			return respond(options)
		end
	end
	return fresh("cloud.aws.notices", {
		["cloud.aws.metadata"] = {
			document = function() return { instance_id = "i-a", region = "eu-west-1" } end,
			get = function(path)
				if path:find "target%-lifecycle%-state" then return "Terminated" end
				return nil, "not found", "missing"
			end,
		},
		["cloud.aws.activity"] = { impaired = request("impaired", function() return { ["i-a"] = group.is_impaired } end) },
		["cloud.aws.groups"] = {
			states = request("states", function(options)
				local states = {}
				for _, id in ipairs(options.ids) do
					local lifecycle = id == "i-a" and group.lifecycle or group.others[id]
					if options.region ~= (id == "i-c" and group.region_of_c or "eu-west-1") then lifecycle = nil end
					local name = id == "i-c" and group.of_c or "etcd"
					states[#states + 1] = lifecycle and { id = id, group = name, lifecycle = lifecycle } or nil
				end
				return states
			end),
			hooks = request("hooks", function() return { { name = "let go", transition = "TERMINATING" } } end),
			read = request("read", function() return { emptied = group.capacity == 0 } end),
			answer_hook = request("answer_hook", function(options)
				if group.lifecycle ~= "Terminating:Wait" then return true, "inactive" end
				if options.complete then group.lifecycle = "Terminating:Proceed" else group.heartbeats = group.heartbeats + 1 end
				return true
			end),
		},
	})
end

-- Node a has been draining for longer than the ordinary hold. `desired` is the size in an instance list that shows it
-- as leaving; without it, the list has no lifecycle states. The voters in `first` were up meanwhile.
-- Returns a function that runs a pass with the given voters up, and returns its log. Passes are a whole hold apart.
-- `group.verdicts` has those of the voters that are not up.
local function draining(group, desired, first)
	local notices = notices_of(group)
	local job = termination.new((supervisor.services { notice = function() return notices.look() end }))
	local function pass(working, is_listed)
		local f, members = build.facts("a", "abc", { a = desired and "leaving" or "live" }), build.members "abc"
		f.me.running, f.probes, f.desired, f.inventory.desired = { member_id = build.id "a" }, {}, 3, desired or 3
		f.inventory.source, f.inventory.instances[3].state = group.source or "static", group.state or "live"
		for _, instance in ipairs(f.inventory.instances) do
			instance.region = instance.id == "i-c" and group.region_of_c or "eu-west-1"
			if group.id_prefix and instance.id ~= "i-a" then instance.id = group.id_prefix .. instance.id end
		end
		f.inventory = is_listed and f.inventory or nil
		f.cluster = #working > 1 and { id = build.CLUSTER, leader = build.id "b", members = members, alarms = {} } or nil
		liveness.match(f.inventory, f.cluster)
		for name, verdict in pairs(group.verdicts) do
			local probe = build.etcd(name, verdict, members)
			for key, value in pairs(group.details or {}) do probe[key] = value end
			f.probes[is_listed and "i-" .. name or probe.peer_url] = probe
		end
		for name in working:gmatch "." do f.probes["i-" .. name] = build.etcd(name, f.cluster and "quorum" or "no-quorum", members) end
		if job.notice and job.notice.needed then job.notice.needed = job.notice.needed - termination.HOLD - 1 end
		return table.concat((scratch.logged(job.step, job, f)), "\n")
	end
	pass(first or "abc", true)
	pass(first or "abc", true)
	job.notice.since = task.now() - termination.HOLD - 1
	return pass, job
end

local function new_group(case)
	return { lifecycle = "Terminating", others = { ["i-b"] = case.b, ["i-c"] = case.c }, id_prefix = case.id_prefix,
		of_c = case.of_c, region_of_c = case.region_of_c, source = case.source, state = case.state, capacity = case.capacity,
		heartbeats = 0, failures = {}, verdicts = case.verdicts or {} }
end

local function fail_at_random(group)
	for _, name in ipairs(REQUESTS) do group.failures[name] = math.random(3) == 1 and CODES[math.random(#CODES)] or nil end
end

describe("the termination hook of a voter that quorum needs", function()
	for _, case in ipairs {
		{ "in a group of its own cluster", capacity = 3, desired = 3 },
		{ "in an emptied group, while other groups want instances", capacity = 0, desired = 2 },
		{ "in an emptied group, while a voter of another group is in service", capacity = 0, b = "InService" },
		{ "in an emptied group, while that voter is down", capacity = 0, b = "Terminating", c = "InService" },
		{ "in an emptied group, while a voter of no group responds", capacity = 0, must_respond = true },
		{ "in an emptied group, while a voter of no group is silent", capacity = 0, b = "Terminating", source = "aws.tags" },
		{ "in an emptied group, while that voter is stopped", capacity = 0, b = "Terminating", source = "aws.tags",
			state = "unknown" },
		{ "in an emptied group, while that voter is in Standby in another", capacity = 0, b = "Terminating",
			c = "Standby", of_c = "other" },
		{ "with a static list", capacity = 3, id_prefix = "node-" },
	} do
		it("is held " .. case[1], function()
			for seed = SEED or 1, SEED or SEEDS do
				math.randomseed(seed)
				local group = new_group(case)
				local pass = draining(group, case.desired)
				for _ = 1, math.random(0, 3) do -- completions that come too early
					fail_at_random(group)
					pass("abc", true)
				end
				group.failures = { states = "timeout", hooks = "timeout" }
				pass("ab", true)
				pass("ab", true)
				group.lifecycle = "Terminating:Wait"
				for _ = 1, PASSES do
					fail_at_random(group)
					local expected = group.heartbeats + (group.failures.answer_hook and 0 or 1)
					pass(not case.must_respond and math.random(2) == 1 and "a" or "ab", math.random(3) > 1)
					assert.same({ "Terminating:Wait", expected }, { group.lifecycle, group.heartbeats }, "seed " .. seed)
				end
			end
		end)
	end

	for _, case in ipairs {
		{ "is held if the role could read the group earlier", capacity = 3, read = "denied", id_prefix = "node-" },
		{ "is completed if every group is emptied, whatever else exists", capacity = 0, desired = 0, source = "aws.asg" },
		{ "is completed if a voter in another region is being terminated too", capacity = 0, b = "Terminating",
			c = "Terminating:Wait", region_of_c = "us-east-1", source = "aws.tags" },
		{ "is held beside a voter in Standby in another region's group of the same name", capacity = 0, b = "Terminating",
			c = "Standby", region_of_c = "us-east-1", source = "aws.tags" },
		{ "is completed beside a voter in Standby", capacity = 0, b = "Terminating", c = "Standby", source = "aws.tags" },
		{ "is completed beside a voter in the warm pool", capacity = 0, b = "Terminating", c = "Warmed:Stopped" },
		{ "is completed if EC2 lists the other voter as dead", capacity = 0, b = "Terminating", source = "aws.tags",
			state = "dead" },
		{ "is completed if every group is emptied", capacity = 0, desired = 0, b = "Terminating", c = "Terminating" },
		{ "is completed if the other voters are being terminated or gone", capacity = 0, b = "Terminating:Wait" },
		{ "is completed if the last of them has gone", capacity = 0, first = "ab", working = "a" },
		{ "is completed if its group is emptied, and the list is static", capacity = 0, id_prefix = "node-" },
		{ "is completed if the role could never read the group", capacity = 3, read = "denied", id_prefix = "node-",
			always = true },
	} do
		it(case[1], function()
			local group = new_group(case)
			group.failures.read = case.always and case.read
			local pass = draining(group, case.desired, case.first)
			group.lifecycle, group.failures.read = "Terminating:Wait", case.read
			local log, is_held = pass(case.working or "ab", true) .. pass(case.working or "ab", true), case[1]:find "^is held" ~= nil
			assert.equal(is_held and "Terminating:Wait" or "Terminating:Proceed", group.lifecycle)
			assert.equal(is_held, log:find "keeps delaying" ~= nil)
		end)
	end

	it("is explained once when it outlasts the ordinary hold, and completed once a stopped voter is terminated", function()
		local group = new_group { capacity = 0, b = "Terminating", source = "aws.tags", state = "unknown" }
		local pass = draining(group, nil, "ab")
		assert.equal("", pass("ab", true)) -- the instance is still draining
		group.lifecycle, group.failures.answer_hook = "Terminating:Wait", "denied"
		assert.not_matches("keeps delaying", pass("ab", true))
		group.failures.answer_hook = nil
		assert.matches("run `aws autoscaling complete-lifecycle-action --region eu-west-1 --auto-scaling-group-name etcd "
			.. "--lifecycle-hook-name 'let go' --instance-id i-a --lifecycle-action-result CONTINUE`", pass("ab", true), 1, true)
		assert.same({ "", "Terminating:Wait" }, { pass("ab", true), group.lifecycle })
		group.state = "dead"
		pass("ab", true)
		assert.equal("Terminating:Proceed", group.lifecycle)
	end)

	it("is held although EC2 reports it as impaired, since it still works", function()
		local group = new_group { capacity = 3 }
		local pass = draining(group, 3, "ab")
		group.lifecycle, group.is_impaired = "Terminating:Wait", true
		pass("ab", true)
		assert.equal("Terminating:Wait", group.lifecycle)
	end)

	it("is completed once voters that were seen terminating have gone, although discovery fails", function()
		local group = new_group { capacity = 0, b = "Terminating", c = "Terminating", source = "aws.tags" }
		local pass = draining(group, nil, "ab")
		group.lifecycle, group.others = "Terminating:Wait", {}
		pass("a", false)
		assert.equal("Terminating:Proceed", group.lifecycle)
	end)

	it("is completed if a voter was seen terminating before its region stopped responding", function()
		local group = new_group { capacity = 0, b = "Terminating", c = "Terminating", region_of_c = "us-east-1", source = "aws.tags" }
		local pass = draining(group, nil, "ab")
		group.lifecycle, group.failures = "Terminating:Wait", { ["us-east-1"] = "timeout" }
		pass("ab", true)
		assert.equal("Terminating:Proceed", group.lifecycle)
	end)
end)

describe("the termination hook of a voter that has lost quorum", function()
	for _, case in ipairs {
		{ "is completed if only this node seems to be cut off" },
		{ "is completed if the cut began during its last pass with quorum", last = "ab" },
		{ "is completed if the cluster is deleted", first = "ab", capacity = 0, b = "Terminating", c = "Terminating" },
		{ "is completed if EC2 reports it as impaired, although a voter has gone since", state = "dead", is_impaired = true },
		{ "is held despite that report if another voter responds", first = "ab", verdicts = { b = "no-quorum" }, is_impaired = true },
		{ "is held despite that report if the others refuse connections", verdicts = { b = "refused", c = "refused" }, is_impaired = true },
		{ "is held if that report cannot be read", state = "dead", is_impaired = true, failures = { impaired = "denied" } },
		{ "is held if another voter was already down", first = "ab" },
		{ "is held if another voter responds without quorum", verdicts = { c = "no-quorum" } },
		{ "is held if another voter refuses connections", verdicts = { c = "refused" } },
		{ "is held if another voter's instance is dead", state = "dead" },
		{ "is held if another voter's instance is being terminated", c = "Terminating:Wait" },
		{ "is held if another voter's instance is going to the warm pool", c = "Warmed:Pending:Wait" },
		{ "is held if another voter refuses connections while discovery fails", verdicts = { c = "refused" }, is_unlisted = true },
		{ "is held if another voter's region cannot be asked", region_of_c = "us-east-1", failures = { ["us-east-1"] = "timeout" } },
		{ "is held if AWS cannot be asked about the others", failures = { states = "timeout" } },
	} do
		it(case[1], function()
			local group = new_group { capacity = case.capacity or 3, source = "aws.tags", b = case.b, c = case.c,
				region_of_c = case.region_of_c }
			local pass = draining(group, nil, case.first)
			if case.last then pass(case.last, true) end
			group.lifecycle, group.state, group.verdicts = "Terminating:Wait", case.state, case.verdicts or {}
			group.failures, group.is_impaired = case.failures or {}, case.is_impaired
			pass("a", not case.is_unlisted)
			pass("a", not case.is_unlisted)
			assert.equal(case[1]:find "^is held" and "Terminating:Wait" or "Terminating:Proceed", group.lifecycle)
		end)
	end

	it("is held if its supervisor has never seen another voter work", function()
		local group = new_group { capacity = 3, source = "aws.tags" }
		local pass = draining(group, nil, "a")
		pass("ab", true)
		group.lifecycle = "Terminating:Wait"
		for _ = 1, 2 do pass("a", true) end
		assert.equal("Terminating:Wait", group.lifecycle)
	end)

	it("is held after a cut if another voter's etcd had stopped, but not after an election or a timeout", function()
		local signs = {
			{ "refused", has_stopped = true }, { "waiting", has_stopped = true },
			{ "unknown", { peer_connect_error = "refused", client_connect_error = "timeout" }, has_stopped = true },
			{ "unknown", { client_connect_error = "refused" }, has_stopped = true },
			{ "unknown", { incomplete = {}, client_connect_error = "timeout" }, has_stopped = true },
			{ "no-quorum" }, { "unknown", { peer_connect_error = "timeout", client_connect_error = "timeout" } },
		}
		for seed = SEED or 1, SEED or SEEDS do
			math.randomseed(seed)
			local group = new_group { capacity = 3, source = "aws.tags" }
			local pass, sign = draining(group), signs[math.random(#signs)]
			group.verdicts, group.details = { c = sign[1] }, sign[2]
			pass(math.random(2) == 1 and "a" or "ab", math.random(3) > 1)
			for _ = 1, math.random(0, 2) do pass("a", true) end
			local has_returned = math.random(4) == 1
			group.verdicts, group.details = { b = "unknown", c = "unknown" }, nil
			if has_returned then pass("abc", true) end
			group.lifecycle = "Terminating:Wait"
			for _ = 1, 2 do pass("a", true) end
			local is_held = sign.has_stopped and not has_returned
			assert.equal(is_held and "Terminating:Wait" or "Terminating:Proceed", group.lifecycle, "seed " .. seed)
		end
	end)
end)

describe("the termination hook between passes", function()
	for _, case in ipairs {
		{ "is extended if the next pass is late", heartbeats = 1 },
		{ "is extended however long keep.interval is", interval = 90, heartbeats = 1 },
		{ "is not extended again right after a pass", age = 0 },
		{ "is not extended once the passes have stopped for good", age = 601 },
		{ "is not extended after a completion that AWS refused", is_given_up = true },
	} do
		it(case[1], function()
			local group = new_group { capacity = 3 }
			local pass, job = draining(group, 3)
			group.lifecycle = "Terminating:Wait"
			pass("ab", true)
			job.held_at, job.services.policy.keep.interval = job.held_at - (case.age or 60), case.interval or 10
			if case.is_given_up then
				group.failures.answer_hook = "denied"
				pass("abc", true)
			end
			group.failures, group.heartbeats = {}, 0
			job:extend()
			assert.same({ "Terminating:Wait", case.heartbeats or 0 }, { group.lifecycle, group.heartbeats })
		end)
	end
end)

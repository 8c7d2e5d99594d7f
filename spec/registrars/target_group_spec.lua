-- Targets of a load balancer's group: which are registered, which leave, which are none of ours.
-- SPDX-License-Identifier: MIT
local answered = require "spec.cloud.aws.answered"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"

local balancer -- {groups, targets, tags, denied: {ACTION = true}?, calls, asked}, which stands for the service

local ANSWERS = {
	DescribeTargetGroups = function() return { TargetGroups = { member = balancer.groups } } end,
	DescribeTargetHealth = function() return { TargetHealthDescriptions = { member = balancer.targets } } end,
	DescribeTags = function() return { TagDescriptions = { member = { { Tags = { member = balancer.tags } } } } } end,
}

local request = answered(function(o)
	if balancer.denied and balancer.denied[o.action] then return nil, o.action .. ": no", "denied" end
	balancer.asked[o.action] = o.params
	if not ANSWERS[o.action] then table.insert(balancer.calls, { o.action, o.params }) end
	return { [o.action .. "Response"] = { [o.action .. "Result"] = ANSWERS[o.action] and ANSWERS[o.action]() or {} } }
end)

local target_group = fresh("registrars.target_group", { ["sdk.aws"] = fresh("sdk.aws", { ["cloud.aws.api.request"] = request }) })

local OURS, OTHERS = "ff", "77"

local function member(name, address, more)
	return build.with({ name = name, address = address, instance = "i-" .. name, state = "live" }, more)
end

local A, B, C = member("a", "10.0.0.1"), member("b", "10.0.0.2"), member("c", "10.0.0.3")

local function machine(name, address, state)
	return { id = "i-" .. name, state = state or "live", addresses = { private_v4 = address, hostname = name } }
end

-- "10.0.0.1:2379 draining" -> a target
local function target(text)
	local id, port, state = text:match "^(.+):(%d+) ?(%a*)$"
	return { id = id, port = math.tointeger(tonumber(port)), state = state ~= "" and state or "healthy" }
end

local function tags(cluster, ...)
	local t = {}
	for _, id in ipairs { ... } do t["etcd-bootstrap/" .. id] = cluster end
	return t
end

local function merged(a, b)
	for key, value in pairs(b) do a[key] = value end
	return a
end

local TAGGED = tags(OURS, "10.0.0.1/2379", "10.0.0.2/2379")

-- what, {members, silent, instances, targets, tags, options}, {register, deregister, tag, untag}
local cases = {
	{ "what is missing is registered and noted", { { A, B }, {}, {}, {}, {} },
		{ "10.0.0.1 10.0.0.2", "", "10.0.0.1 10.0.0.2", "" } },
	{ "nothing is done where nothing is missing", { { A, B }, {}, {}, { "10.0.0.1:2379", "10.0.0.2:2379 initial" }, TAGGED },
		{ "", "", "", "" } },
	{ "a member that somebody registered becomes ours", { { A }, {}, {}, { "10.0.0.1:2379" }, {} }, { "", "", "10.0.0.1", "" } },
	{ "one that drains is registered again", { { A, B }, {}, {}, { "10.0.0.1:2379", "10.0.0.2:2379 draining" }, TAGGED },
		{ "10.0.0.2", "", "", "" } },
	{ "another port, another's and an unknown target stay", { { A }, {}, { machine("c", "10.0.0.3") },
		{ "10.0.0.1:2379", "10.0.0.3:9100", "10.0.0.2:9100", "10.9.9.9:2379", "10.9.9.8:2379" },
		merged(tags(OTHERS, "10.9.9.8/2379"), tags(OURS, "10.0.0.1/2379", "10.0.0.2/9100")) }, { "", "", "", "" } },
	{ "ours that is no member leaves, its tag too", { { A }, {}, {}, { "10.0.0.1:2379", "10.0.0.2:2379" }, TAGGED },
		{ "", "10.0.0.2", "", "10.0.0.2" } },
	{ "ours that drains is let drain, and noted until it is gone", { { A }, {}, {}, { "10.0.0.1:2379", "10.0.0.2:2379 draining" }, TAGGED },
		{ "", "", "", "10.0.0.2" } },
	{ "a listed machine that is no member leaves", { { A }, {}, { machine("c", "10.0.0.3"), machine("d", "10.0.0.4", "dead") },
		{ "10.0.0.1:2379", "10.0.0.3:2379", "10.0.0.4:2379" }, tags(OURS, "10.0.0.1/2379") }, { "", "10.0.0.3 10.0.0.4", "", "" } },
	{ "a voter that is silent for one look stays", { { A }, { B }, { machine("b", "10.0.0.2") }, { "10.0.0.1:2379", "10.0.0.2:2379" }, TAGGED },
		{ "", "", "", "" } },
	{ "a voter whose machine is dead leaves", { { A }, { member("b", "10.0.0.2", { state = "dead" }) }, {},
		{ "10.0.0.1:2379", "10.0.0.2:2379" }, TAGGED }, { "", "10.0.0.2", "", "10.0.0.2" } },
	{ "a member whose machine leaves stays, and is not registered anew",
		{ { member("a", "10.0.0.1", { state = "leaving" }), member("b", "10.0.0.2", { state = "leaving" }) }, {}, {}, { "10.0.0.1:2379" }, TAGGED },
		{ "", "", "", "10.0.0.2" } },
	{ "with adopt every target on the port is ours", { { A }, {}, {}, { "10.0.0.1:2379", "10.9.9.9:2379", "10.9.9.9:80" }, TAGGED, { adopt = true } },
		{ "", "10.9.9.9", "", "10.0.0.2" } },
	{ "without tags the listed machines alone are ours", { { A }, {}, { machine("c", "10.0.0.3") },
		{ "10.0.0.2:2379", "10.0.0.3:2379" }, nil }, { "10.0.0.1", "10.0.0.3", "", "" } },
	{ "by instance", { { A, C }, {}, { machine("b", "10.0.0.2") }, { "i-a:2379", "i-b:2379", "i-x:2379" }, tags(OURS, "i-a/2379"), { kind = "instance" } },
		{ "i-c", "i-b", "i-c", "" } },
	{ "on a port of one's own", { { A }, {}, {}, { "10.0.0.1:2379" }, {}, { port = 12379 } }, { "10.0.0.1", "", "10.0.0.1", "" } },
	{ "addresses of version 6", { { member("a", "fd00::a") }, {}, {}, {}, tags(OURS, "fd00::b/2379") }, { "fd00::a", "", "fd00::a", "fd00::b" } },
}

local function compare(seen)
	local members, silent, instances, texts, known, more = table.unpack(seen, 1, 6)
	local o, targets = { kind = "ip", port = 2379 }, {}
	for key, value in pairs(more or {}) do o[key] = value end
	for i, text in ipairs(texts) do targets[i] = target(text) end
	return target_group.compare(o, { cluster_id = "255", members = members, silent = silent, instances = instances }, targets, known)
end

describe("target_group.compare", function()
	for _, case in ipairs(cases) do
		it(case[1], function()
			local plan = assert(compare(case[2]))
			local got = {}
			for i, key in ipairs { "register", "deregister", "tag", "untag" } do got[i] = table.concat(plan[key], " ") end
			assert.same(case[3], got)
		end)
	end

	it("tells what is there of ours, and what will be", function()
		local plan = assert(compare { { A, B }, { C }, {}, { "10.0.0.2:2379", "10.0.0.3:2379", "10.0.0.4:2379", "10.9.9.9:2379" },
			tags(OURS, "10.0.0.4/2379") })
		assert.same({ "10.0.0.2", "10.0.0.3", "10.0.0.4" }, plan.values)
		assert.same({ "10.0.0.1", "10.0.0.2", "10.0.0.3" }, plan.wanted)
	end)

	it("takes over the targets of a cluster that this one replaced, and of no other", function()
		local targets = { target "10.0.0.1:2379", target "10.0.0.2:2379", target "10.9.9.9:2379" }
		local known = merged(tags("10", "10.0.0.1/2379", "10.0.0.2/2379"), tags(OTHERS, "10.9.9.9/2379"))
		local want = { cluster_id = "255", members = { A }, silent = {}, instances = {} }
		assert.same({}, assert(target_group.compare({ kind = "ip", port = 2379 }, want, targets, known)).deregister)
		want.replaces = { "16" }
		local plan = assert(target_group.compare({ kind = "ip", port = 2379 }, want, targets, known))
		assert.same({ {}, { "10.0.0.2" }, { "10.0.0.1" }, { "10.0.0.2" } }, { plan.register, plan.deregister, plan.tag, plan.untag })
	end)

	it("does nothing where a member has no such id", function()
		local plan, why, code = compare { { { name = "a", address = "10.0.0.1" } }, {}, {}, {}, {}, { kind = "instance" } }
		assert.same({ nil, "missing" }, { plan, code })
		assert.matches("^the EC2 instance ID of member a is unknown", why)
	end)
end)

describe("target_group", function()
	local wrong = {
		{ nil, "expected a table of options" }, { {}, "exactly one of the options `name` and `arn`" }, { { name = "a", arn = "b" },
			"exactly one of the options `name` and `arn`" },
		{ { nam = "a" }, "unknown option nam; did you mean name%?" }, { { name = "" }, "name: expected a non%-empty, single%-line string" },
		{ { name = "a", port = 0 }, "port: " }, { { name = "a", adopt = 1 }, "adopt: expected true or false" },
	}
	for i, case in ipairs(wrong) do
		it(("refuses wrong options (%d)"):format(i), function()
			assert.error_matches(function() target_group(case[1]) end, "target_group: .*" .. case[2])
		end)
	end
end)

describe("target_group at a load balancer", function()
	local GROUP <const> = { TargetGroupArn = "arn:g", TargetType = "ip" }

	before_each(function()
		balancer = { groups = { GROUP }, calls = {}, asked = {}, targets = { { Target = { Id = "10.0.0.2", Port = "2379" }, TargetHealth = { State = "healthy" } } },
			tags = { { Key = "etcd-bootstrap/10.0.0.2/2379", Value = OURS } } }
	end)

	local function register(o, more)
		return target_group(build.with({ name = "clients" }, o))(build.with({ cluster_id = "255", members = { A }, silent = {}, instances = {},
			client_port = 2379 }, more))
	end

	it("notes a target before it is registered, and forgets it after it is gone", function()
		local done = assert(register())
		assert.same({ what = "target_group clients:2379", changed = true, values = { "10.0.0.1" }, wanted = { "10.0.0.1" } }, done)
		assert.same({
			{ "AddTags", { ResourceArns = { "arn:g" }, Tags = { { Key = "etcd-bootstrap/10.0.0.1/2379", Value = OURS } } } },
			{ "RegisterTargets", { TargetGroupArn = "arn:g", Targets = { { Id = "10.0.0.1", Port = 2379 } } } },
			{ "DeregisterTargets", { TargetGroupArn = "arn:g", Targets = { { Id = "10.0.0.2", Port = 2379 } } } },
			{ "RemoveTags", { ResourceArns = { "arn:g" }, TagKeys = { "etcd-bootstrap/10.0.0.2/2379" } } },
		}, balancer.calls)
	end)

	it("changes nothing when asked what would be", function()
		local done = assert(register(nil, { dry = true }))
		assert.same({ true, { "10.0.0.2" }, { "10.0.0.1" }, {} }, { done.changed, done.values, done.wanted, balancer.calls })
	end)

	it("changes nothing where nothing differs", function()
		assert.is_false(assert(register(nil, { members = { B } })).changed)
		assert.same({}, balancer.calls)
	end)

	it("says that something changed where a target comes, or goes", function()
		assert.is_true(assert(register(nil, { members = { A, B } })).changed)
		assert.is_true(assert(register(nil, { members = {} })).changed)
	end)

	it("registers anew a target that drains, and takes an address for what it is", function()
		balancer.targets[1].TargetHealth = { State = "draining" }
		assert(register(nil, { members = { B } }))
		assert.equal("RegisterTargets", balancer.calls[1][1])
		balancer.calls, balancer.tags, balancer.targets = {}, {}, { { Target = { Id = "FD00:0::B", Port = "2379" } } }
		assert.is_false(assert(register(nil, { members = { member("b", "fd00::b") } })).changed)
	end)

	it("is asked for by name or by ARN", function()
		register()
		assert.same({ Names = { "clients" } }, balancer.asked.DescribeTargetGroups)
		assert.equal("target_group clients:2379", register { name = false, arn = "arn:aws:elb:x:1:targetgroup/clients/7" }.what)
		assert.same({ TargetGroupArns = { "arn:aws:elb:x:1:targetgroup/clients/7" } }, balancer.asked.DescribeTargetGroups)
	end)

	it("registers instances in a group of instances, also where the answer does not tell its type", function()
		for _, kind in ipairs { "instance", false } do
			balancer.groups, balancer.calls = { { TargetGroupArn = "arn:g", TargetType = kind or nil } }, {}
			assert(register())
			assert.same({ { Id = "i-a", Port = 2379 } }, balancer.calls[2][2].Targets)
		end
	end)

	it("says of an address outside the group's VPC that it is", function()
		assert(register { outside_vpc = true })
		assert.same({ { Id = "10.0.0.1", Port = 2379, AvailabilityZone = "all" } }, balancer.calls[2][2].Targets)
	end)

	it("registers a member where tags may be neither read nor written", function()
		balancer.denied = { DescribeTags = true, AddTags = true }
		assert(register())
		assert.same({ 1, "RegisterTargets" }, { #balancer.calls, balancer.calls[1][1] })
		balancer.denied, balancer.calls = { AddTags = true }, {}
		assert(register())
		assert.equal("RegisterTargets", balancer.calls[1][1])
	end)

	for title, case in pairs {
		["no such group"] = { function() balancer.groups = {} end, "expected one target group, found 0; check the options `name` and `region`", "missing" },
		["two of them"] = { function() balancer.groups = { GROUP, GROUP } end, "expected one target group, found 2", "missing" },
		["a group of functions"] = { function() balancer.groups = { { TargetGroupArn = "arn:g", TargetType = "lambda" } } end,
			"unsupported target type lambda", "usage" },
		["a target without an id"] = { function() balancer.targets = { {} } end,
			"the DescribeTargetHealth response has a target without an Id", "parse" },
		["targets that may not be read"] = { function() balancer.denied = { DescribeTargetHealth = true } end, "DescribeTargetHealth: no", "denied" },
		["targets that may not be changed"] = { function() balancer.denied = { RegisterTargets = true } end, "RegisterTargets: no", "denied" },
	} do
		it("does nothing more for " .. title, function()
			case[1]()
			local done, why, code = register()
			assert.same({ nil, case[3] }, { done, code })
			assert.truthy(why:find("target_group clients:2379: " .. case[2], 1, true), why)
			for _, call in ipairs(balancer.calls) do assert.equal("AddTags", call[1]) end
		end)
	end
end)

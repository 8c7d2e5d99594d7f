-- The provider aws: what it asks, in which order, and what it makes of the answers.
-- SPDX-License-Identifier: MIT
local answered = require "spec.cloud.aws.answered"
local build = require "spec.support.build"
local task = require "core.task"
local tasks = require "util.task"

local SELF <const>, B <const>, C <const> = "i-0000000a", "i-0000000b", "i-0000000c"

-- Everything that would leave this machine; the real modules are tried on real servers elsewhere.
local said, asked
package.loaded["cloud.aws.metadata"] = {
	document = function() return said.document, said.why, said.code end,
	get = function(path)
		table.insert(asked, path)
		local text = said.tag
		if not text then return nil, "nothing is there", "missing" end
		return text
	end,
}
package.loaded["cloud.aws.identity.credentials"] = { get = function() return said.credentials, said.why, said.code end }
package.loaded["cloud.aws.api.request"] = answered(function(o)
	table.insert(asked, o)
	return said.request(o)
end)
package.loaded["cloud.aws.api.region"] = {}
local aws = require "providers.aws"

local function machine(id, more)
	return build.with({ instanceId = id, instanceState = { name = "running" }, privateIpAddress = "10.0.0." .. tonumber(id:sub(-2), 16) }, more)
end

local function described(...)
	return { DescribeInstancesResponse = { reservationSet = { item = { { instancesSet = { item = { ... } } } } } } }
end

local function grouped(name, ...)
	local list = {}
	for i, id in ipairs { ... } do list[i] = { InstanceId = id, LifecycleState = "InService" } end
	return { DescribeAutoScalingGroupsResponse = { DescribeAutoScalingGroupsResult = { AutoScalingGroups = { member = {
		{ AutoScalingGroupName = name, DesiredCapacity = "3", Instances = { member = list } } } } } } }
end

local function selects(o, name)
	return o.params.Filter and o.params.Filter[1].Name == name
end

-- A group "etcd" of a, b and c in one region.
local function everything(o)
	if o.action == "DescribeAutoScalingInstances" then
		return { DescribeAutoScalingInstancesResponse = { DescribeAutoScalingInstancesResult = { AutoScalingInstances = { member = {
			{ InstanceId = SELF, AutoScalingGroupName = "etcd" } } } } } }
	elseif o.action == "DescribeAutoScalingGroups" then
		return grouped("etcd", SELF, B, C)
	elseif selects(o, "instance-id") then
		return described()
	end
	return described(machine(SELF), machine(B), machine(C))
end

local function calls()
	local names = {}
	for i, one in ipairs(asked) do names[i] = one.action and one.action .. "@" .. one.region or one:match "[^/]+$" end
	table.sort(names)
	return table.concat(names, " ")
end

local function ids(list)
	local words = {}
	for i, one in ipairs(list.instances) do words[i] = one.id:sub(-1) .. ":" .. one.state end
	return table.concat(words, " ")
end

describe("providers.aws", function()
	before_each(function()
		asked = {}
		said = { document = { instance_id = SELF, region = "here-1" }, credentials = {}, request = everything }
		package.loaded["cloud.aws.api.region"].get = function() return "here-1" end
	end)

	it("finds its own group in its metadata, and asks twice", function()
		said.tag = "etcd"
		local list = assert(aws.asg() {})
		assert.equal("a:live b:live c:live", ids(list))
		assert.same({ SELF, true, 3, "unknown", 15, "aws.asg" }, { list.self, list.complete, list.desired, list.gone, list.lag, list.source })
		assert.equal("DescribeAutoScalingGroups@here-1 DescribeInstances@here-1 aws:autoscaling:groupName", calls())
	end)

	it("reads short and empty pages, with instances in any order and repeated", function()
		local expected = assert(aws.asg() {})
		local pages = { {}, { machine(C) }, {}, { machine(C), machine(SELF) }, { machine(B) }, {} }
		said.request = function(o)
			if o.action ~= "DescribeInstances" then return everything(o) end
			local n = tonumber(o.params.NextToken or 1)
			local page = described(table.unpack(pages[n]))
			page.DescribeInstancesResponse.nextToken = pages[n + 1] and tostring(n + 1)
			return page
		end
		assert.same(expected, aws.asg() {})
	end)

	it("chooses the same IPv6 address for any order of interfaces and addresses, and marks a guess", function()
		local function interface(card, ...)
			return { attachment = { deviceIndex = "0", networkCardIndex = card }, ipv6AddressesSet = { item = { ... } } }
		end
		local function chosen(...)
			local own = machine(SELF, { networkInterfaceSet = { item = { ... } } })
			said.request = function(o) return o.action == "DescribeInstances" and described(own) or everything(o) end
			local list = aws.asg() {}
			assert.same({ private_v6 = { "fd00::1", "fd00::2", "fd00::3" } }, list.instances[1].other_addresses)
			return { list.instances[1].addresses.private_v6, list.instances[1].address_advice ~= nil }
		end
		local low, high = { ipv6Address = "fd00::2" }, { ipv6Address = "fd00::3", isPrimaryIpv6 = "true" }
		local second_card = interface("1", { ipv6Address = "fd00::1" })
		assert.same({ "fd00::3", false }, chosen(second_card, interface("0", low, high)))
		high.isPrimaryIpv6 = "false"
		assert.same({ "fd00::2", true }, chosen(second_card, interface("0", high, low)))
		assert.same({ "fd00::2", true }, chosen(interface("0", low, high), second_card))
	end)

	it("asks for its own group once where metadata does not tell", function()
		local ask = aws.asg()
		assert(ask {})
		assert.equal("DescribeAutoScalingGroups@here-1 DescribeAutoScalingInstances@here-1 DescribeInstances@here-1 aws:autoscaling:groupName", calls())
		asked = {}
		assert(ask {})
		assert.equal("DescribeAutoScalingGroups@here-1 DescribeInstances@here-1", calls())
	end)

	it("detects the group separately for each provider", function()
		said.tag = "etcd"
		assert(aws.asg() {})
		said.tag = "other"
		assert.matches('group "other" not found', select(2, aws.asg() {}), 1, true)
	end)

	it("says that it is in no group", function()
		function said.request() return { DescribeAutoScalingInstancesResponse = {} } end
		local list, why, code = aws.asg() {}
		assert.is_nil(list)
		assert.equal("missing", code)
		assert.truthy(why:find(SELF .. " is not in an Auto Scaling group in here-1", 1, true), why)
	end)

	it("says that there is no such group", function()
		local list, why, code = aws.asg { name = "etc" } {}
		assert.is_nil(list)
		assert.equal("missing", code)
		assert.truthy(why:find("Auto Scaling group \"etc\" not found in here-1", 1, true), why)
	end)

	it("asks everything of a step at once", function()
		local waiting, all = 0, task.event()
		function said.request(o)
			waiting = waiting + 1
			if waiting == 3 then all:set() end
			all:wait()
			return everything(o)
		end
		local ask = aws.asg { name = "etcd" }
		assert.truthy(tasks.within(5, ask, { missing = { { name = "i-0000000d" } } }))
	end)

	it("hands on the deadline, and gives up long before one that is far away", function()
		local now = task.now()
		for given, latest in pairs { [now + 7] = now + 7, [now + 300] = now + 60 } do
			asked = {}
			assert(aws.asg() { deadline = given, missing = { { name = "i-0000000d" } } })
			for _, one in ipairs(asked) do
				if one.action then assert.is_true(one.deadline >= now + 7 and one.deadline <= latest) end
			end
		end
	end)

	it("asks for members by id in one call, and tells who is forgotten", function()
		function said.request(o)
			if not selects(o, "instance-id") then return everything(o) end
			return described(machine("i-0000000d", { instanceState = { name = "terminated" },
				reason = "User initiated (2026-01-02 03:04:05 GMT)" }))
		end
		local list = assert(aws.asg { name = "etcd" } { missing = { { name = "i-0000000d" }, { name = "i-0000000e" }, { name = "x" } } })
		assert.equal("a:live b:live c:live d:dead", ids(list))
		assert.equal(1767323045, list.instances[4].since)
		assert.same({ "i-0000000e" }, list.forgotten)
		for _, one in ipairs(asked) do
			if one.params and selects(one, "instance-id") then assert.same({ "i-0000000d", "i-0000000e" }, one.params.Filter[1].Value) end
		end
	end)

	it("believes no answer that has no set of machines: nobody is forgotten by it", function()
		function said.request(o)
			return selects(o, "instance-id") and { DescribeInstancesResponse = {} } or everything(o)
		end
		local list, why, code = aws.asg { name = "etcd" } { missing = { { name = "i-0000000d" } } }
		assert.is_nil(list)
		assert.equal("parse", code)
		assert.matches("DescribeInstances", why)
	end)

	it("looks at a group that it is not in, as one that leaves", function()
		function said.request(o)
			if o.action == "DescribeAutoScalingGroups" then return grouped("etcd", B, C) end
			if selects(o, "instance-id") then return described(machine(SELF)) end
			return described(machine(B), machine(C))
		end
		local list = assert(aws.asg { name = "etcd" } {})
		assert.equal("a:leaving b:live c:live", ids(list))
		assert.is_true(list.complete)
		assert.equal(SELF, list.self)
	end)

	it("is unknown when EC2 does not know this machine", function()
		function said.request(o)
			if selects(o, "instance-id") then return described() end
			if o.action == "DescribeInstances" then return described(machine(B), machine(C)) end
			return everything(o)
		end
		local list, why = aws.asg { name = "etcd" } {}
		assert.is_nil(list)
		assert.equal("aws.asg: this node, \"i-0000000a\", is not in the instance list (i-0000000b, i-0000000c); "
			.. "check the provider's filter and its option `self`", why)
	end)

	it("selects by tags as they are written", function()
		local list = assert(aws.tags { role = "et*d?", ["a\\b"] = "c\\d" } {})
		assert.equal("a:live b:live c:live", ids(list))
		assert.is_nil(list.desired)
		assert.equal("DescribeInstances@here-1", calls())
		assert.same({ { Name = "tag:a\\b", Value = { "c\\\\d" } }, { Name = "tag:role", Value = { "et\\*d\\?" } } }, asked[1].params.Filter)
	end)

	it("asks every region, and one that is silent leaves no list", function()
		local function by_region(o)
			if o.region == "there-1" then return described(machine("i-0000000e")) end
			return everything(o)
		end
		said.request = by_region
		assert.equal("a:live b:live c:live e:live", ids(assert(aws.tags { role = "etcd", regions = { "here-1", "there-1" } } {})))
		assert.equal("DescribeInstances@here-1 DescribeInstances@there-1", calls())
		function said.request(o)
			if o.region == "there-1" then return nil, "no answer", "timeout" end
			return by_region(o)
		end
		assert.same({ nil, "no answer", "timeout" }, { aws.tags { role = "etcd", regions = { "here-1", "there-1" } } {} })
	end)

	it("looks for itself where it is, when the regions are others", function()
		function said.request(o)
			if o.region == "there-1" then return described(machine(B)) end
			return selects(o, "instance-id") and described(machine(SELF)) or error "not asked for"
		end
		assert.equal("a:leaving b:live", ids(assert(aws.tags { role = "etcd", regions = { "there-1" } } {})))
	end)

	it("needs neither an identity nor a region of its own where it is a part of the list, and its regions are given", function()
		said.document, said.why, said.code = nil, "no metadata", "timeout"
		package.loaded["cloud.aws.api.region"].get = function() return nil, "no region", "missing" end
		local find = aws.tags { role = "etcd", regions = { "there-1" } }
		assert.equal("a:live b:live c:live", ids(assert(find { part = true })))
		said.document = { instance_id = SELF }
		assert.same({ nil, "no region", "missing" }, { find {} })
	end)

	-- A stack with groups in two regions, whose machines have the same private addresses.
	local function stacked(o)
		if o.action == "DescribeAutoScalingGroups" then
			assert.same({ { Name = "tag:aws:cloudformation:stack-name", Values = { "etcd-v1" } } }, o.params.Filters)
			return o.region == "here-1" and grouped("a", SELF, B) or o.region == "there-1" and grouped("b", C)
				or { DescribeAutoScalingGroupsResponse = { DescribeAutoScalingGroupsResult = {} } }
		end
		local function one(id)
			return machine(id, { privateIpAddress = "10.0.0." .. (id == B and 2 or 1), ipAddress = "192.0.2." .. tonumber(id:sub(-2), 16),
				privateDnsName = "ip-" .. id, dnsName = "ec2-" .. id, tagSet = { item = { { key = "aws:cloudformation:stack-name", value = "etcd-v1" } } } })
		end
		if selects(o, "instance-id") then return described(one(SELF)) end
		return o.region == "here-1" and described(one(SELF), one(B)) or o.region == "there-1" and described(one(C)) or described()
	end

	it("finds the groups of its own stack, one region being without any", function()
		said.request = stacked
		local find = aws.stack { regions = { "here-1", "there-1", "new-1" }, public = true }
		local list = assert(find {})
		assert.equal("a:live b:live c:live", ids(list))
		assert.same({ 6, true }, { list.desired, list.complete })
		assert.same({ private_v4 = "10.0.0.1", public_v4 = "192.0.2.10", hostname = "ec2-i-0000000a" }, list.instances[1].addresses)
		assert.same({ public_v4 = "192.0.2.12", hostname = "ec2-i-0000000c" }, list.instances[3].addresses)
		asked = {}
		assert(find {})
		assert.equal(6, #asked)
	end)

	it("says that it is in no stack", function()
		function said.request() return described(machine(SELF)) end
		assert.same({ nil, "aws.stack: cannot detect the CloudFormation stack: instance i-0000000a has no tag aws:cloudformation:stack-name; "
			.. "set the provider option `name`", "missing" },
			{ aws.stack() {} })
	end)

	local failures = {
		{ "keys", function() said.credentials, said.why, said.code = nil, "no keys", "auth" end, "no keys", "auth" },
		{ "its identity", function() said.document, said.why, said.code = nil, "no metadata", "timeout" end, "no metadata", "timeout" },
		{ "EC2", function() said.request = function(o)
			if o.action == "DescribeInstances" then return nil, "ec2 is silent", "timeout" end
			return everything(o)
		end end, "ec2 is silent", "timeout" },
		{ "Auto Scaling", function() said.request = function(o)
			if o.action == "DescribeAutoScalingGroups" then return nil, "not allowed", "denied" end
			return everything(o)
		end end, "not allowed", "denied" },
		{ "whom it asks for by id", function() said.request = function(o)
			if selects(o, "instance-id") then return nil, "throttled", "throttled" end
			return everything(o)
		end end, "throttled", "throttled" },
		{ "an instance without an id", function() said.request = function(o)
			return o.action == "DescribeInstances" and described { instanceState = { name = "running" } } or everything(o)
		end end, "cannot list EC2 instances in here-1: EC2 returned an instance without an ID; "
			.. "check any custom endpoint (AWS_ENDPOINT_URL) or proxy", "parse" },
	}
	for _, case in ipairs(failures) do
		it("is unknown without " .. case[1], function()
			case[2]()
			local list, why, code = aws.asg { name = "etcd" } { missing = { { name = "i-0000000d" } } }
			assert.is_nil(list)
			assert.equal(case[3], why)
			assert.equal(case[4], code)
		end)
	end

	it("reads every page, and a machine on two of them once", function()
		function said.request(o)
			if o.action ~= "DescribeInstances" then return everything(o) end
			local page = o.params.NextToken and described(machine(B), machine(C)) or described(machine(SELF), machine(B))
			page.DescribeInstancesResponse.nextToken = not o.params.NextToken and "more" or nil
			return page
		end
		local list = assert(aws.asg { name = "etcd" } {})
		assert.equal("a:live b:live c:live", ids(list))
		assert.is_true(list.complete)
	end)

	local REGIONS = 'regions: expected a list of distinct regions, such as { "eu-west-1", "eu-central-1" }'
	local wrong = {
		{ "asg", "etcd", "aws.asg: expected a table of options" }, { "asg", { nmae = "x" }, "aws.asg: unknown option nmae; did you mean name" },
		{ "asg", { name = "" }, "aws.asg: name: expected a non-empty, single-line string" },
		{ "asg", { name = 7 }, "aws.asg: name: expected a non-empty, single-line string" },
		{ "asg", { name = "x", region = "a", regions = { "a" } }, "`region` or `regions`, not both" },
		{ "asg", { region = "here-1" }, "`name` is required with `region` or `regions`" },
		{ "asg", { name = "x", region = "eu west" }, "aws.asg: region: expected a region name such as \"eu-west-1\", got \"eu west\"" },
		{ "asg", { name = "x", regions = {} }, "aws.asg: " .. REGIONS },
		{ "asg", { name = "x", regions = { "a", "a" } }, REGIONS .. ", got \"a\" twice" },
		{ "asg", { name = "x", regions = { 1 } }, "aws.asg: " .. REGIONS .. ", got 1" },
		{ "tags", nil, "aws.tags: expected a table of options" }, { "tags", {}, "at least one tag" },
		{ "tags", { "etcd" }, "aws.tags: entry 1: a key is missing before \"etcd\"" },
		{ "tags", { role = { "a" } }, "aws.tags: role: expected a string tag value" }, { "tags", { regions = { "a" } }, "at least one tag" },
		{ "tags", { role = "x", regions = "a" }, "aws.tags: " .. REGIONS },
	}
	for _, case in ipairs(wrong) do
		it("refuses what is wrong in the policy: " .. case[3], function()
			local fine, why = pcall(function() local f = aws[case[1]](case[2]); return f end)
			assert.is_false(fine)
			assert.truthy(why:find("discovery_spec.lua:", 1, true), why)
			assert.truthy(why:find(case[3], 1, true), why)
		end)
	end

	it("offers what it asks with to policies", function()
		assert.equal(require "sdk.aws".request, aws.request)
		assert.equal(require "cloud.aws.s3".get, aws.s3.get)
	end)
end)

-- Rules of security groups for the machines of other regions: which are missing, and which may be ours to remove.
-- SPDX-License-Identifier: MIT
local answered = require "spec.cloud.aws.answered"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local task = require "core.task"

-- EC2: the security groups of each region, with their rules; machines by id, and nil for those of whom it does not tell;
-- codes with which it refuses the next changes.
local ec2, asked

local function permission(rule)
	return { ipProtocol = rule.protocol or "tcp", fromPort = "2379", toPort = rule.last or "2380", ipRanges = { item = {
		{ cidrIp = rule.cidr, description = rule.description } } } }
end

local ANSWERS = {
	DescribeSecurityGroups = function(o)
		assert.same({ { Name = "tag:role", Value = { "etcd" } } }, o.params.Filter)
		local list, n = ec2.groups[o.region] or {}, tonumber(o.params.NextToken or 1) -- one on a page
		local found = {}
		for i, rule in ipairs(list[n] and list[n].rules or {}) do found[i] = permission(rule) end
		return { nextToken = list[n + 1] and tostring(n + 1), securityGroupInfo = { item = { list[n] and { groupId = list[n].id,
			ipPermissions = { item = found } } } } }
	end,
	DescribeInstances = function(o)
		local machine = ec2.machines[o.params.Filter[1].Value[1]]
		return machine and { reservationSet = { item = { { instancesSet = { item = { machine or nil } } } } } }
	end,
}

local function change(o)
	local permissions = o.params.IpPermissions[1]
	assert.same({ "tcp", 2379, 2380 }, { permissions.IpProtocol, permissions.FromPort, permissions.ToPort })
	for _, group in ipairs(ec2.groups[o.region]) do
		for _, range in ipairs(group.id == o.params.GroupId and permissions.IpRanges or {}) do
			for i = #group.rules, 1, -1 do
				if group.rules[i].cidr == range.CidrIp then table.remove(group.rules, i) end
			end
			if o.action:find "^Authorize" then table.insert(group.rules, { cidr = range.CidrIp, description = range.Description }) end
		end
	end
	return {}
end

local request = answered(function(o)
	table.insert(asked, o.action .. "@" .. o.region)
	local code = not o.action:find "^Describe" and table.remove(ec2.refuses, 1)
	if code then return nil, code, "http", { status = 400, error = { code = code } } end
	local answer = (ANSWERS[o.action] or change)(o)
	if not answer then return nil, "no answer", "timeout" end
	return { [o.action .. "Response"] = answer }
end)

local ingress = fresh("registrars.aws.ingress", {
	["sdk.aws"] = fresh("sdk.aws", { ["cloud.aws.api.request"] = request,
		["cloud.aws.instances"] = fresh("cloud.aws.instances", { ["cloud.aws.api.request"] = request }) }),
	task = setmetatable({ sleep = function() end }, { __index = require "util.task" }),
})

local A, B = { id = "i-a", region = "west", cidr = "192.0.2.1/32" }, { id = "i-b", region = "east", cidr = "192.0.2.2/32" }

-- "192.0.2.1 words of a description" each -> a group in the region "west"
local function group(...)
	local rules = {}
	for i, text in ipairs { ... } do
		local cidr, description = text:match "^(%S+) ?(.*)$"
		rules[i] = { cidr = cidr .. "/32", description = description }
	end
	return { id = "sg-1", region = "west", rules = rules }
end

describe("aws.ingress.compare", function()
	it("lets in who is in another region, and says for whom", function()
		local plan = ingress.compare(group(), { A, B })
		assert.same({ { cidr = "192.0.2.2/32", description = "etcd-bootstrap/east/i-b" } }, plan.add)
		assert.same({ { "sg-1 192.0.2.2/32" }, {}, {} }, { plan.wanted, plan.values, plan.doubtful })
	end)

	it("is content with a rule that somebody else wrote", function()
		local plan = ingress.compare(group "192.0.2.2 by hand", { A, B })
		assert.same({ {}, { "sg-1 192.0.2.2/32" } }, { plan.add, plan.values })
	end)

	it("doubts its own rules alone", function()
		local plan = ingress.compare(group("192.0.2.2 etcd-bootstrap/east/i-old", "192.0.2.7 etcd-bootstrap/east/i-c",
			"192.0.2.8 by hand", "192.0.2.9"), { A, B })
		assert.same({ { cidr = "192.0.2.7/32", region = "east", id = "i-c" } }, plan.doubtful)
	end)
end)

describe("aws.ingress", function()
	local TAGS, REGIONS = { role = "etcd" }, { "east-1" }
	local wrong = {
		{ nil, "expected a table of options" }, { { regions = REGIONS }, "tags: expected a map of tags" },
		{ { tags = { "etcd" }, regions = REGIONS }, "tags: expected a map of tags" }, { { tags = TAGS }, "regions: expected a list of distinct regions" },
		{ { tags = TAGS, regions = REGIONS, ports = { 2380, 2379 } }, "ports: expected a port range" },
		{ { tags = TAGS, regions = REGIONS, ports = { 2379 } }, "ports: expected a port range" },
		{ { tags = TAGS, regions = REGIONS, ports = { 0, 2380 } }, "ports: expected a port range" },
		{ { tags = TAGS, regions = REGIONS, ports = 2379 }, "ports: expected a port range" },
		{ { tags = TAGS, regions = REGIONS, port = 1 }, "unknown option port; did you mean ports%?" },
	}
	for i, case in ipairs(wrong) do
		it(("refuses wrong options (%d)"):format(i), function()
			assert.error_matches(function() ingress(case[1]) end, "aws.ingress: .*" .. case[2])
		end)
	end

	before_each(function()
		asked, ec2 = {}, { groups = { ["east-1"] = { { id = "sg-1", rules = {} } } }, machines = {}, refuses = {} }
	end)

	local function machine(id, address, more)
		return build.with({ id = id, region = "west-1", state = "live", addresses = { public_v4 = address } }, more)
	end

	local function rule(last_byte, id, more)
		return build.with({ cidr = ("192.0.2.%d/32"):format(last_byte), description = id and "etcd-bootstrap/west-1/" .. id or "" }, more)
	end

	it("lets in this machine alone, once a minute, before there is a cluster", function()
		local open, now = ingress { tags = TAGS, regions = { "east-1", "west-1" } }, task.now
		local list = { self = "a", instances = { machine("a", "192.0.2.1"), machine("b", "192.0.2.2") } }
		local EACH <const> = { "DescribeSecurityGroups@east-1", "DescribeSecurityGroups@west-1", "AuthorizeSecurityGroupIngress@east-1" }
		assert.same({ "sg-1 192.0.2.1/32" }, assert(open(list)).wanted)
		assert.same(EACH, asked)
		assert(open(list))
		assert.equal(3, #asked)
		task.now = function() return now() + 61 end
		assert(open(list))
		task.now = now
		assert.equal(5, #asked)
		list.instances[1].addresses.public_v4 = "192.0.2.3"
		assert(open(list))
		assert.equal(8, #asked)
	end)

	it("says what is there and what is wanted, and changes it once, in every group of every region", function()
		ec2.groups = { ["east-1"] = { { id = "sg-1", rules = {} }, { id = "sg-2", rules = { rule(1) } } }, ["west-1"] = { { id = "sg-3", rules = {} } } }
		local open = ingress { tags = TAGS, regions = { "east-1", "west-1" } }
		local want = { members = {}, instances = { machine("a", "192.0.2.1"), machine("b", nil, { state = "booting" }), machine("c", nil, { state = "dead" }) } }
		local wanted = { "sg-1 192.0.2.1/32", "sg-2 192.0.2.1/32" }
		assert.same({ what = "aws.ingress", changed = true, values = { "sg-2 192.0.2.1/32" }, wanted = wanted }, open(build.with({ dry = true }, want)))
		assert.same({}, ec2.groups["east-1"][1].rules)
		assert.same({ what = "aws.ingress", changed = true, values = wanted, wanted = wanted }, open(want))
		assert.same({ { cidr = "192.0.2.1/32", description = "etcd-bootstrap/west-1/a" } }, ec2.groups["east-1"][1].rules)
		assert.same({ what = "aws.ingress", changed = false, values = wanted, wanted = wanted }, open(want))
		ec2.groups = {}
		assert.same({ nil, "aws.ingress: no security group has the configured tags in east-1 or west-1; check the options `tags` and `regions`", "missing" },
			{ open(want) })
	end)

	it("removes the rules that it made for machines that are gone, at its own ports", function()
		local others = { rule(3, "c"), rule(5, "d", { last = "2381" }), rule(6, "d", { protocol = "udp" }), rule(7) }
		ec2.groups["east-1"][1].rules = { rule(1, "a"), rule(2, "b"), rule(4, "d"), table.unpack(others) }
		ec2.machines.c = { instanceId = "c", instanceState = { name = "running" } } -- in another list than this one
		local open = ingress { tags = TAGS, regions = REGIONS }
		local want = { members = {}, instances = { machine("a", "192.0.2.1"), machine("d", "192.0.2.9") } }
		assert.same({ nil, "aws.ingress: security group sg-1: no answer", "timeout" }, { open(want) })
		assert.equal(7, #ec2.groups["east-1"][1].rules)
		ec2.machines.b = { instanceId = "b", instanceState = { name = "terminated" } }
		local values = open(build.with({ dry = true }, want)).values
		table.sort(values)
		assert.same({ "sg-1 192.0.2.1/32", "sg-1 192.0.2.2/32", "sg-1 192.0.2.4/32" }, values)
		assert.same({ "sg-1 192.0.2.1/32", "sg-1 192.0.2.9/32" }, assert(open(want)).wanted)
		assert.same({ rule(1, "a"), others[1], others[2], others[3], others[4], rule(9, "d") }, ec2.groups["east-1"][1].rules)
	end)

	it("reads again where another machine was faster, three times at most", function()
		local open, want = ingress { tags = TAGS, regions = REGIONS }, { members = {}, instances = { machine("a", "192.0.2.1") } }
		ec2.refuses = { "InvalidPermission.Duplicate", "InvalidPermission.NotFound" }
		assert.is_true(assert(open(want)).changed)
		assert.equal(6, #asked)
		for code, tries in pairs { ["InvalidPermission.Duplicate"] = 3, RulesPerSecurityGroupLimitExceeded = 1 } do
			ec2.groups["east-1"][1].rules, ec2.refuses, asked = {}, { code, code, code }, {}
			assert.same({ nil, "aws.ingress: security group sg-1: " .. code, "usage" }, { open(want) })
			assert.equal(2 * tries, #asked)
		end
	end)

	it("says whose public address is missing", function()
		local open = ingress { tags = TAGS, regions = REGIONS }
		assert.same({ nil, "aws.ingress: instance a has no public IPv4 address to allow in the other regions' security groups; "
			.. "assign it a public or Elastic IP address", "missing" },
			{ open { members = {}, instances = { { id = "a", region = "west-1", state = "live", addresses = {} } } } })
	end)
end)

describe("the manual's policy for several regions", function()
	it("lets a machine in when it runs, and changes nothing where somebody only looks", function()
		local file <close>, opened = assert(io.open "docs/guides/aws.md"), 0
		local text = assert(file:read "a":match "```lua\n(%-%- regions%.lua.-)```")
		local list = { instances = {} }
		local aws = {
			stack = function() return function() return list end end,
			ingress = function() return function() opened = opened + 1 return {} end end,
		}
		local policy = assert(load(text, "=regions.lua", "t", { aws = aws }))()
		assert.equal(list, policy.discover {})
		assert.equal(0, opened)
		assert.equal(list, policy.discover { acts = true })
		assert.equal(1, opened)
	end)
end)

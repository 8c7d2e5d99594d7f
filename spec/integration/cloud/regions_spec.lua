-- regions_spec.lua - one cluster in two regions that reach each other by public names: examples/stups.lua, kept by
-- `supervise` over real etcd, with moto's AWS.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local cloud = require "spec.integration.cloud"
local moto = require "spec.integration.moto"
local world = require "spec.integration.world"

local STACK = "etcd-v1"
local REGIONS = "eu-west-1,eu-central-1"
local TAG = { ["aws:cloudformation:stack-name"] = STACK }

-- What the appliance's own role allowed, of which no more is used than this.
local PERMISSIONS = {
	"ec2:DescribeInstances", "autoscaling:DescribeAutoScalingGroups", "ec2:DescribeSecurityGroups",
	"ec2:AuthorizeSecurityGroupIngress", "ec2:RevokeSecurityGroupIngress", "route53:ListHostedZonesByName",
	"route53:ListResourceRecordSets", "route53:ChangeResourceRecordSets",
}

-- The part of the stack that a region has: a group, and a security group with a rule of somebody's.
local function deploy(there, w, ...)
	there:network(w.net)
	there:call("ec2", "ModifySubnetAttribute", { SubnetId = there.subnet, ["MapPublicIpOnLaunch.Value"] = "true" })
	local addresses = {}
	for i, n in ipairs { ... } do addresses[i] = w.net .. "." .. n end
	local group = there:group("etcd-" .. there.region, { addresses = addresses, tags = TAG })
	there:call("autoscaling", "CreateOrUpdateTags", { ["Tags.member.1.Key"] = next(TAG), ["Tags.member.1.Value"] = STACK,
		["Tags.member.1.ResourceId"] = "etcd-" .. there.region, ["Tags.member.1.ResourceType"] = "auto-scaling-group",
		["Tags.member.1.PropagateAtLaunch"] = "true" })
	local id = moto.values(there:call("ec2", "CreateSecurityGroup", { GroupName = "nodes", GroupDescription = "nodes",
		VpcId = there.vpc, ["TagSpecification.1.ResourceType"] = "security-group", ["TagSpecification.1.Tag.1.Key"] = next(TAG),
		["TagSpecification.1.Tag.1.Value"] = STACK }), "groupId")[1]
	there:call("ec2", "AuthorizeSecurityGroupIngress", { GroupId = id, IpProtocol = "tcp", FromPort = 2379, ToPort = 2380,
		CidrIp = "192.0.2.1/32" })
	for _, one in ipairs(group) do
		local text = there:call("ec2", "DescribeInstances", { ["InstanceId.1"] = one.id })
		one.public, one.host = moto.values(text, "ipAddress")[1], moto.values(text, "dnsName")[1]
	end
	return group
end

-- The addresses that a region's security group lets in, sorted.
local function let_in(there)
	local list = {}
	local text = there:call("ec2", "DescribeSecurityGroups", { ["Filter.1.Name"] = "group-name", ["Filter.1.Value.1"] = "nodes" })
	for _, cidr in ipairs(moto.values(text:match "<ipPermissions>.*</ipPermissions>", "cidrIp")) do
		list[#list + 1] = cidr:match "^[%d.]+"
	end
	table.sort(list)
	return table.concat(list, " ")
end

local function sorted(...)
	local list = { ... }
	table.sort(list)
	return table.concat(list, " ")
end

-- Each action that AWS was asked for, sorted.
local function asked(c)
	local list, seen = {}, {}
	for _, one in ipairs(c:log { route = "api" }) do
		local action = ("%s:%s"):format(one.service, one.action or one.method .. " " .. one.path)
		if not seen[action] then list[#list + 1] = action end
		seen[action] = true
	end
	return sorted(table.unpack(list))
end

-- The example, looking more often than it would by itself.
local function policy(m)
	local path = m.dir .. "/policy.lua"
	world.write(path, ([[
local p = require "stups"
p.keep = { interval = 0.5, lease = 2, listen = "%s:2382" }
return p
]]):format(m.address))
	return path
end

cloud.describe("several regions", function(it)
	it("found one cluster, let each other's machines in, and forget one that is gone", function(w, c)
		local west, central = c.moto, c.moto:at "eu-central-1"
		local one, two = table.unpack(deploy(west, w, 11, 12))
		local far = deploy(central, w, 13)[1]
		local zone = moto.values(west:rest("route53", "POST", "/2013-04-01/hostedzone", "<CreateHostedZoneRequest "
			.. "xmlns='https://route53.amazonaws.com/doc/2013-04-01/'><Name>example.com</Name><CallerReference>x</CallerReference>"
			.. "</CreateHostedZoneRequest>"), "Id")[1]:match "[^/]+$"
		c:machines { one, two }
		c:machines({ far }, { region = central.region })
		local hosts = {}
		for i, m in ipairs { one, two, far } do hosts[i] = m.address .. " " .. m.host end
		for _, m in ipairs { one, two, far } do
			local argv = w:hosts(m.id, hosts)
			if not argv then return busted.pending "a private /etc/hosts takes root" end
			local at = "http://" .. m.address
			argv.env = { ACTIVE_REGIONS = REGIONS, HOSTED_ZONE = "example.com", ETCD_DATA_DIR = w:machine(m.id).data,
				ETCD_LISTEN_PEER_URLS = at .. ":2380", ETCD_LISTEN_CLIENT_URLS = at .. ":2379", ETCD_LISTEN_METRICS_URLS = at .. ":2381" }
			local words = { world.binary, "supervise", "--path", world.here .. "/examples", policy(w:machine(m.id)) }
			table.move(words, 1, #words, #argv + 1, argv)
			w:process(m.id, argv)
		end
		w:converge(table.concat({ one.id, two.id, far.id }, " "), 90)
		assert.equal(sorted("192.0.2.1", far.public), let_in(west))
		assert.equal(sorted("192.0.2.1", one.public, two.public), let_in(central))

		local function records()
			local text = west:rest("route53", "GET", "/2013-04-01/hostedzone/" .. zone .. "/rrset")
			return text:match "<Name>etcd%-server%.v1%.example%.com%.</Name><Type>A</Type>.-</ResourceRecordSet>"
		end
		world.wait(function() -- who works a moment later comes a moment later
			local text = records()
			local known = text and sorted(table.unpack(moto.values(text, "Value")))
			return known == sorted(one.public, two.public, far.public), known
		end, 60, "the records of all three")
		assert.same({ "60" }, moto.values(records(), "TTL"))

		w:kill(far.id)
		central:call("autoscaling", "TerminateInstanceInAutoScalingGroup",
			{ InstanceId = far.id, ShouldDecrementDesiredCapacity = "true" })
		world.wait(function() return let_in(west) == "192.0.2.1" end, 60, "the rule's end")
		assert.equal(sorted("192.0.2.1", one.public, two.public), let_in(central))
		assert.equal(sorted(table.unpack(PERMISSIONS)), asked(c))
		for _, m in ipairs { one, two } do w.machines[m.id].run:kill "TERM" end
		for _, m in ipairs { one, two } do assert.equal(0, w.machines[m.id].run:exit(30)) end
	end)
end)

-- Opens each region's security groups to the public addresses of the nodes in the other regions.
--
--	register = { aws.ingress { tags = { role = "etcd" }, regions = { "eu-west-1", "eu-central-1" } } }
--
--	tags     select the security groups
--	regions  regions to search
--	ports    first and last port; default { 2379, 2380 }
--
-- Rules have the description "etcd-bootstrap/REGION/ID", and are revoked when that instance is terminated or changes
-- its address. Other rules are left alone.
--
-- Registrars run only once a cluster exists, but bootstrap needs the rules. So also call this from `discover`, with the
-- inventory, if `ask.acts` is set. It then adds the rules for this node only.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local options = require "sdk.options"
local task = require "task"

local PAGE = 1000 -- groups, the most that EC2 takes
local TRIES = 3 -- of a change, other machines being at it as well
local REST = 60 -- seconds until a machine looks again whether it is let in: EC2 may not know it yet when another looks

-- What must change.  Pure -----------------------------------------------------------------------

-- The machines that other regions are to let in -> {id, region, cidr}[] | nil, message, code
local function visitors(list, self)
	local found = {}
	for _, one in ipairs(list) do
		local address = one.addresses.public_v4
		local wanted = one.state ~= "dead" and (not self or one.id == self)
		if wanted and address then
			table.insert(found, { id = one.id, region = one.region, cidr = address .. "/32" })
		elseif wanted and one.state == "live" then
			return nil, ("instance %s has no public IPv4 address to allow in the other regions' security groups; "
				.. "assign it a public or Elastic IP address"):format(one.id), "missing"
		end
	end
	return found
end

-- group: {id, region, rules: {cidr, description}[]}, of its rules those for our ports
-- -> {add: {cidr, description}[], doubtful: {cidr, region, id}[], values, wanted: string[]}
local function compare(group, machines)
	local plan, there, wanted = { add = {}, doubtful = {}, values = {}, wanted = {} }, {}, {}
	local function line(cidr) return ("%s %s"):format(group.id, cidr) end
	for _, rule in ipairs(group.rules) do there[rule.cidr] = true end
	for _, one in ipairs(machines) do
		if one.region ~= group.region and not wanted[one.cidr] then
			wanted[one.cidr] = true
			table.insert(plan.wanted, line(one.cidr))
			if there[one.cidr] then
				table.insert(plan.values, line(one.cidr))
			else
				local words = ("etcd-bootstrap/%s/%s"):format(one.region, one.id)
				table.insert(plan.add, { cidr = one.cidr, description = words })
			end
		end
	end
	for _, rule in ipairs(group.rules) do
		local region, id = rule.description:match "^etcd%-bootstrap/([^/]+)/([^/]+)$"
		if id and not wanted[rule.cidr] then table.insert(plan.doubtful, { cidr = rule.cidr, region = region, id = id }) end
	end
	return plan
end

-- Requests --------------------------------------------------------------------------------------

local SHAPE = { DescribeSecurityGroupsResponse = { nextToken = true, securityGroupInfo = { item = { {
	groupId = true, ipPermissions = { item = { {
		ipProtocol = true, fromPort = true, toPort = true, ipRanges = { item = { { cidrIp = true, description = true } } },
	} } },
} } } } }

local function items(set)
	return set and set.item or {}
end

local function group_of(o, region, t)
	local group = { id = t.groupId, region = region, rules = {} }
	for _, permission in ipairs(items(t.ipPermissions)) do
		local ours = permission.ipProtocol == "tcp" and tonumber(permission.fromPort) == o.ports[1]
			and tonumber(permission.toPort) == o.ports[2]
		for _, range in ipairs(ours and items(permission.ipRanges) or {}) do
			table.insert(group.rules, { cidr = range.cidrIp, description = range.description or "" })
		end
	end
	return group
end

local function groups_in(o, region, deadline)
	return aws.pages("ec2:DescribeSecurityGroups in " .. region, function(token)
		local answer, why, code = aws.request {
			service = "ec2", region = region, action = "DescribeSecurityGroups", shape = SHAPE, deadline = deadline,
			params = { Filter = aws.tag_filters(o.tags), MaxResults = PAGE, NextToken = token },
		}
		if not answer then return nil, why, code end
		local body, list = answer.DescribeSecurityGroupsResponse, {}
		if not body.securityGroupInfo then
			return nil, ("cannot list the security groups in %s: the response has no securityGroupInfo element; "
				.. "check any custom endpoint (AWS_ENDPOINT_URL) or proxy"):format(region), "parse"
		end
		for i, one in ipairs(items(body.securityGroupInfo)) do list[i] = group_of(o, region, one) end
		return list, body.nextToken
	end)
end

-- Whether the machine of a rule has gone, or has another address than the rule says -> boolean | nil, message, code
local function outdated(rule, list, deadline)
	for _, one in ipairs(list) do
		if one.id == rule.id and one.state ~= "dead" then return true end
	end
	local found, why, code = aws.instances { ids = { rule.id }, region = rule.region, deadline = deadline }
	if not found then return nil, why, code end
	return not found[1] or found[1].state == "terminated"
end

local OTHERS = { ["InvalidPermission.Duplicate"] = true, ["InvalidPermission.NotFound"] = true }

-- -> true | nil, message, code, whether somebody else has changed the group meanwhile
local function change(o, group, action, rules, deadline)
	if not rules[1] then return true end
	local ranges = {}
	for i, rule in ipairs(rules) do ranges[i] = { CidrIp = rule.cidr, Description = rule.description } end
	local answer, why, code, response = aws.request {
		service = "ec2", region = group.region, action = action, deadline = deadline, params = {
			GroupId = group.id,
			IpPermissions = { { IpProtocol = "tcp", FromPort = o.ports[1], ToPort = o.ports[2], IpRanges = ranges } },
		},
	}
	if answer then return true end
	return nil, why, aws.error_code(code, response), response and response.error and OTHERS[response.error.code]
end

-- Doing it --------------------------------------------------------------------------------------

-- One group -> {values, wanted, changed} | nil, message, code, whether to read it again
local function settle(o, group, machines, want)
	local plan, stale = compare(group, machines), {}
	for _, rule in ipairs(want.members and plan.doubtful or {}) do
		local old, why, code = outdated(rule, want.instances, want.deadline)
		if old == nil then return nil, why, code end
		if old then
			table.insert(stale, rule)
			table.insert(plan.values, ("%s %s"):format(group.id, rule.cidr))
		end
	end
	local changed = plan.add[1] ~= nil or stale[1] ~= nil
	if want.dry or not changed then return { values = plan.values, wanted = plan.wanted, changed = changed } end
	local done, why, code, again = change(o, group, "AuthorizeSecurityGroupIngress", plan.add, want.deadline)
	if done then done, why, code, again = change(o, group, "RevokeSecurityGroupIngress", stale, want.deadline) end
	if not done then return nil, why, code, again end
	return { values = plan.wanted, wanted = plan.wanted, changed = true }
end

local function once(o, machines, want)
	local parts, why, code = task.map(o.regions, function(region) return groups_in(o, region, want.deadline) end)
	if not parts then return nil, why, code end
	local sum, count = { what = "aws.ingress", values = {}, wanted = {}, changed = false }, 0
	for _, part in ipairs(parts) do
		for _, group in ipairs(part) do
			local done, problem, kind, again = settle(o, group, machines, want)
			if not done then
				return nil, ("security group %s: %s"):format(group.id, problem), kind, again
			end
			table.move(done.values, 1, #done.values, #sum.values + 1, sum.values)
			table.move(done.wanted, 1, #done.wanted, #sum.wanted + 1, sum.wanted)
			sum.changed, count = sum.changed or done.changed, count + 1
		end
	end
	if count == 0 then
		return nil, ("no security group has the configured tags in %s; check the options `tags` and `regions`")
			:format(table.concat(o.regions, " or ")), "missing"
	end
	return sum
end

-- The maker -------------------------------------------------------------------------------------

local function tags(value)
	local words = "a map of tags such as { role = \"etcd\" }"
	if type(value) ~= "table" or next(value) == nil then return words end
	for key, one in pairs(value) do
		if type(key) ~= "string" or type(one) ~= "string" then return words end
	end
end

local function ports(value)
	local first, last = type(value) == "table" and value[1], type(value) == "table" and value[2]
	if options.port(first) or options.port(last) or first > last then
		return "a port range such as { 2379, 2380 }"
	end
end

local OPTIONS = {
	tags = { tags, needed = true }, regions = { aws.regions, needed = true }, ports = { ports, default = { 2379, 2380 } },
}

local function make(_, given)
	local o, opened, at = options.read("aws.ingress", given, OPTIONS), nil, nil
	return function(want)
		local machines, why, code = visitors(want.instances, not want.members and want.self or nil)
		if not machines then return nil, "aws.ingress: " .. why, code end
		local mine = not want.members and machines[1] and machines[1].cidr
		if mine and mine == opened and task.now() - at < REST then return true end
		for try = 1, TRIES do
			local done, again
			done, why, code, again = once(o, machines, want)
			if done then
				if mine then opened, at = mine, task.now() end
				return done
			end
			if not again or try == TRIES then return nil, "aws.ingress: " .. why, code end
			task.sleep(math.random())
		end
	end
end

return setmetatable({ compare = compare }, { __call = make })

-- instances.lua - asks EC2 for machines (DescribeInstances), and reads what the answer says of each.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local pages = require "util.pagination"
local request = require "cloud.aws.api.request"
local tables = require "util.tables"

local instances = {}

local PAGE = 1000 -- machines, the most that EC2 takes

local SHAPE = { DescribeInstancesResponse = {
	nextToken = true,
	reservationSet = { item = { { instancesSet = { item = { {
		instanceId = true, instanceState = { name = true }, reason = true, launchTime = true,
		privateIpAddress = true, privateDnsName = true, dnsName = true, ipAddress = true, ipv6Address = true,
		placement = { availabilityZone = true },
		networkInterfaceSet = { item = { {
			attachment = { deviceIndex = true, networkCardIndex = true }, privateIpAddress = true,
			association = { publicIp = true },
			ipv6AddressesSet = { item = { { ipv6Address = true, isPrimaryIpv6 = true } } },
		} } },
		tagSet = { item = { { key = true, value = true } } },
	} } } } } },
} }
instances.shape = SHAPE

-- What is asked ---------------------------------------------------------------------------------

-- In the value of a filter * and ? are wildcards, but a tag may contain them literally.
local function literal(text)
	return (text:gsub("[*?\\]", "\\%0"))
end

-- Machines that have all of these tags.
---@param tags table<string, string>
---@return table[]
function instances.tagged(tags)
	local filters = {}
	for key, value in pairs(tags) do
		table.insert(filters, { Name = "tag:" .. key, Value = { literal(value) } })
	end
	table.sort(filters, function(a, b) return a.Name < b.Name end)
	return filters
end

-- Machines by id.  As a filter, since one id that EC2 has forgotten would fail the whole call.
---@param ids string[]
---@return table[]
function instances.by_id(ids)
	return { { Name = "instance-id", Value = ids } }
end

-- The instance id in a member's name: the name itself, or a part of it such as a host name's.
---@param name string
---@return string?
function instances.id_in(name)
	local found
	for id in name:gmatch "%f[%w]i%-%x+%f[^%w]" do
		if #id == 10 or #id == 19 then
			if found and found ~= id then return nil end
			found = id
		end
	end
	return found
end

-- What is answered ------------------------------------------------------------------------------

local function some(text)
	return text ~= "" and text or nil
end

local function items(set)
	return set and set.item or {}
end

-- Each network card may have an interface with device index 0.
local function primary_interface(machine)
	local all, list = items(machine.networkInterfaceSet), {}
	for _, interface in ipairs(all) do
		local attachment = interface.attachment or {}
		if attachment.deviceIndex == "0" then
			table.insert(list, (attachment.networkCardIndex or "0") == "0" and 1 or #list + 1, interface)
		end
	end
	return list[1] or all[1] or {}
end

-- Returns the interfaces' IPv6 addresses, sorted because EC2 defines no order.
local function all_v6(interfaces)
	local list = {}
	for _, interface in ipairs(interfaces) do
		for _, entry in ipairs(items(interface.ipv6AddressesSet)) do list[#list + 1] = some(entry.ipv6Address) end
	end
	table.sort(list)
	return list
end

-- Returns the IPv6 address, and advice if that is a guess.
local function own_v6(machine, interface)
	local primary = tables.find(items(interface.ipv6AddressesSet), "isPrimaryIpv6", "true")
	local marked = primary and some(primary.ipv6Address) or some(machine.ipv6Address)
	if marked then return marked end
	local all = all_v6 { interface }
	return all[1], all[2] and "enable a primary IPv6 address on the network interface"
end

-- Between regions that reach each other by public addresses alone, the same private address may be that of two
-- machines, so it is left out where it is not reached.
local function addresses(machine, region, near)
	local interface = primary_interface(machine)
	local private = some(machine.privateIpAddress) or some(interface.privateIpAddress)
	return {
		private_v4 = (not near or near == region) and private or nil,
		private_v6 = own_v6(machine, interface),
		public_v4 = some(machine.ipAddress),
		hostname = some(machine[near and "dnsName" or "privateDnsName"]),
	}
end

-- Returns the addresses of all interfaces, for each kind that has a choice. An interface's secondary IPv4 addresses are
-- left out: Kubernetes gives dozens of them to pods, and each would be probed.
local function other_addresses(machine, primary)
	local interfaces = items(machine.networkInterfaceSet)
	local all = { private_v4 = {}, public_v4 = {}, private_v6 = all_v6(interfaces) }
	for _, interface in ipairs(interfaces) do
		all.private_v4[#all.private_v4 + 1] = some(interface.privateIpAddress)
		all.public_v4[#all.public_v4 + 1] = some((interface.association or {}).publicIp)
	end
	for kind, list in pairs(all) do
		table.sort(list)
		if not primary[kind] or not list[2] then all[kind] = nil end
	end
	return next(all) and all
end

-- "User initiated (2026-01-02 03:04:05 GMT)", moto says UTC; many reasons come without a time.
local function since(reason)
	-- external text: EC2
	local day, time, zone = (reason or ""):match "%((%d%d%d%d%-%d%d%-%d%d) (%d%d:%d%d:%d%d) (%u%u%u)%)"
	return (zone == "GMT" or zone == "UTC") and date.parse(day .. "T" .. time .. "Z") or 0
end

-- A machine of the answer -> as inventory {} takes it, but with EC2's own state
---@param machine table
---@param region string
---@param near string?  the only region whose private addresses are reached from here; names are public ones then
---@return table
function instances.of(machine, region, near)
	local tags = {}
	for _, tag in ipairs(items(machine.tagSet)) do
		tags[tag.key or ""] = tag.value or ""
	end
	local primary, _, advice = addresses(machine, region, near), own_v6(machine, primary_interface(machine))
	return {
		id = machine.instanceId, name = machine.instanceId, addresses = primary,
		other_addresses = other_addresses(machine, primary), address_advice = advice and { private_v6 = advice },
		zone = machine.placement and machine.placement.availabilityZone, region = region,
		launched = date.parse(machine.launchTime or "") or 0, since = since(machine.reason), tags = tags,
		state = machine.instanceState and machine.instanceState.name,
	}
end

-- EC2 always sends the set of machines, even an empty one.  An answer without it is an error, or all machines would
-- seem to be gone.
local function machines_of(answer, where)
	if not answer.reservationSet then
		return nil, ("cannot list EC2 instances in %s: the DescribeInstances response has no reservationSet element; "
			.. "check any custom endpoint (AWS_ENDPOINT_URL) or proxy"):format(where), "parse"
	end
	local list = {}
	for _, reservation in ipairs(items(answer.reservationSet)) do
		for _, machine in ipairs(items(reservation.instancesSet)) do
			if not some(machine.instanceId) then
				return nil, ("cannot list EC2 instances in %s: EC2 returned an instance without an ID; "
					.. "check any custom endpoint (AWS_ENDPOINT_URL) or proxy"):format(where), "parse"
			end
			table.insert(list, machine)
		end
	end
	return list, answer.nextToken
end

-- (waits) The machines that pass all filters, each once, in whatever state.
---@param o {filters: table[], region: string, near: string?, deadline: number?}
---@return table[]|nil, string?, Code?
function instances.find(o)
	local all, why, code = pages.read("ec2:DescribeInstances in " .. o.region, function(token)
		local answer, problem, kind = request {
			service = "ec2", region = o.region, action = "DescribeInstances", shape = SHAPE, deadline = o.deadline,
			params = { Filter = o.filters, MaxResults = PAGE, NextToken = token },
		}
		if not answer then return nil, problem, kind end
		return machines_of(answer.DescribeInstancesResponse, o.region)
	end)
	if not all then return nil, why, code end
	local list, seen = {}, {}
	for _, machine in ipairs(all) do
		if not seen[machine.instanceId] then table.insert(list, instances.of(machine, o.region, o.near)) end
		seen[machine.instanceId] = true
	end
	return list
end

return instances

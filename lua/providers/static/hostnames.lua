-- Finds this node in a static list of host names, and the IP address that etcd can listen on.
-- SPDX-License-Identifier: MIT
local inventory = require "sdk.inventory"
local net = require "net"
local task = require "task"

local hostnames = {}

local TIMEOUT = 2 -- seconds for all lookups
local PARALLEL = 32

local function is_loopback(address)
	return address == "::1" or net.inside(address, "127.0.0.0/8")
end

local function ipv4_first(a, b)
	return (a:find ":" and "6" or "4") .. a < (b:find ":" and "6" or "4") .. b
end

---(waits) Returns the IP addresses of each instance, IPv4 first. A name that does not resolve in time has no entry.
---@param instances Instance[]
---@return table<Instance, string[]>
local function resolve(instances)
	local resolved = {}
	task.within(TIMEOUT, task.map, instances, function(instance)
		local given = instance.addresses.private_v4 or instance.addresses.private_v6
		local addresses = instance.state == "dead" and {} or (given or not instance.by_hostname) and { given }
			or net.resolve(instance.addresses.hostname)
		table.sort(addresses or {}, ipv4_first)
		resolved[instance] = addresses
		return true
	end, PARALLEL)
	return resolved
end

---Returns the instances that have a matching address, and the matching addresses of each.
---@return Instance[], table<Instance, string[]>
local function select_by_address(resolved, matches)
	local instances, matching = {}, {}
	for instance, addresses in pairs(resolved) do
		local list = {}
		for _, address in ipairs(addresses) do list[#list + 1] = matches(address) and address or nil end
		if list[1] then instances[#instances + 1], matching[instance] = instance, list end
	end
	return instances, matching
end

-- etcd listens on the first address, unless it already uses one of the others.
local function set_addresses(instance, list)
	local function kind_of(address) return address:find ":" and "private_v6" or "private_v4" end
	local kind, others = kind_of(list[1]), {}
	for i = 2, #list do others[#others + 1] = kind_of(list[i]) == kind and list[i] or nil end
	instance.addresses[kind] = list[1]
	if others[1] then instance.other_addresses = { [kind] = others } end
end

---(waits) Sets `listing.self` if it is missing, and adds this node's IP address to its instance. Leaves an invalid or
---ambiguous listing for inventory.make to report.
---@param listing table
function hostnames.locate(listing)
	local instances = inventory.instances(listing.instances)
	if not instances then return end
	local resolved, interfaces = resolve(instances), {}
	for _, address in ipairs(net.interfaces() or {}) do interfaces[address] = not is_loopback(address) end
	local on_interface, interface_of = select_by_address(resolved, function(address) return interfaces[address] end)
	local on_loopback, loopback_of = select_by_address(resolved, is_loopback)
	if on_interface[2] and not listing.self then
		for _, instance in ipairs(on_interface) do set_addresses(instance, interface_of[instance]) end
		listing.instances = instances
		return
	end

	-- Debian's /etc/hosts maps the node's own name to 127.0.1.1. That identifies the node, but peers cannot reach it
	-- there, unless the whole cluster is on this host.
	local candidates = on_interface[1] and on_interface or on_loopback
	local own = not listing.self and #candidates == 1 and candidates[1] or nil ---@type Instance?
	for _, instance in ipairs(instances) do
		if not listing.self and candidates == on_loopback and not resolved[instance] then return end
		if listing.self and (listing.self == instance.id or listing.self == instance.addresses.hostname
			and instance.state ~= "dead") then
			own = instance
		end
	end
	if not own or not own.by_hostname then return end
	local single_host = #on_loopback > 1 or own.addresses.hostname == "localhost"
	local addresses = interface_of[own] or single_host and loopback_of[own]
	if addresses then set_addresses(own, addresses) end
	listing.self, listing.instances = own.id, instances
end

return hostnames

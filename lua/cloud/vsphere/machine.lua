-- machine.lua - what the properties of a virtual machine say: its state, and the address at which others reach
-- it.  Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local tables = require "util.tables"

local machine = {}

machine.paths = {
	"name", "config.uuid", "config.template", "runtime.powerState", "runtime.connectionState",
	"guest.net", "guest.ipAddress", "guest.hostName",
}

-- Addresses -------------------------------------------------------------------------------------

-- Nobody else reaches a machine there.
local LOCAL = { "127.0.0.1/32", "169.254.0.0/16", "::1/128", "fe80::/10" }
local DOCKER = "172.17.0.0/16" -- unless told otherwise
local USABLE = { preferred = true, deprecated = true, unknown = true } -- not: a duplicate, one that is being tried ...

local function inside(address, networks)
	return tables.any(networks, function(network) return net.inside(address, network) end)
end

local function may_be_docker(text)
	local address = net.address(text)
	return address and net.inside(address, DOCKER)
end

-- A bridge within the machine, such as docker's, is no device of vSphere's.
local function is_bridge(nic)
	return (tonumber(nic.deviceConfigId) or 0) < 0 or (nic.macAddress or ""):lower():find "^02:42:" ~= nil
end

-- The addresses of a network interface that are in use.
local function of_nic(nic)
	local list = {}
	for _, one in ipairs(nic.ipConfig and nic.ipConfig.ipAddress or {}) do
		if one.ipAddress and USABLE[one.state or "unknown"] then list[#list + 1] = one.ipAddress end
	end
	return nic.ipConfig and nic.ipConfig.ipAddress[1] and list or nic.ipAddress
end

-- All that the guest tells, in its order; of a network, by its name in vSphere or as a CIDR, where one is given.  Last
-- comes the address that the guest calls its own, which may be any.
local function candidates(values, network)
	local cidr = network and net.inside("127.0.0.1", network) ~= nil and network
	local list, bridged, own = {}, {}, values["guest.ipAddress"]
	local nics = type(values["guest.net"]) == "table" and values["guest.net"].GuestNicInfo or {}
	for _, nic in ipairs(nics) do
		local bridge = is_bridge(nic)
		for _, address in ipairs(of_nic(nic)) do
			bridged[address] = bridge or nil
			if not bridge and (not network or cidr or nic.network == network) then list[#list + 1] = address end
		end
	end
	if own and not bridged[own] and (cidr or not network and not may_be_docker(own)) then list[#list + 1] = own end
	return list, cidr
end

-- The first IPv4 and the first IPv6 address at which others reach the machine.  Without `network`, a virtual NIC's
-- address in Docker's range comes last.
---@param values table  properties by path
---@param network string?
---@return {private_v4: string?, private_v6: string?}
function machine.addresses(values, network)
	local found, all, cidr = {}, candidates(values, network)
	local last_resort
	for _, text in ipairs(all) do
		local address, family = net.address(text)
		local key = family == 6 and "private_v6" or "private_v4"
		local wanted = address and not found[key] and not inside(address, LOCAL)
		if wanted and cidr then wanted = net.inside(address, cidr) end
		if wanted and not network and may_be_docker(address) then
			last_resort = last_resort or address
		elseif wanted then
			found[key] = address
		end
	end
	found.private_v4 = found.private_v4 or last_resort
	return found
end

---Describes a VM from its properties.
---@param id string  managed object ID
---@param network string?
---@param mismatch string?
---@return vsphere.VM
function machine.describe(id, values, network, mismatch)
	local addresses, host = machine.addresses(values, network), values["guest.hostName"]
	if host and not host:find "^localhost" and net.url("http://" .. host .. ":1") then addresses.hostname = host end
	local connection = values["runtime.connectionState"]
	return {
		name = values.name or id, uuid = (values["config.uuid"] or ""):lower(), addresses = addresses, mismatch = mismatch,
		power_state = values["runtime.powerState"] or nil,
		connection_state = connection == nil and "connected" or connection or nil,
	}
end

return machine

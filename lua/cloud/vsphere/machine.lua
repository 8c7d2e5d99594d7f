-- machine.lua - what the properties of a virtual machine say: its state, and the address at which others reach
-- it.  Pure.
-- SPDX-License-Identifier: MIT
local addresses = require "cloud.vsphere.addresses"
local net = require "core.net"

local machine = {}

machine.paths = {
	"name", "config.uuid", "config.template", "runtime.powerState", "runtime.connectionState",
	"guest.net", "guest.ipAddress", "guest.hostName",
}

---Describes a VM from its properties.
---@param id string  managed object ID
---@param network string?
---@param mismatch string?
---@return vsphere.VM
function machine.describe(id, values, network, mismatch)
	local first, host = addresses.first(values, network), values["guest.hostName"]
	if host and not host:find "^localhost" and net.url("http://" .. host .. ":1") then first.hostname = host end
	local ranked, tied = addresses.ranked(values, network)
	local connection = values["runtime.connectionState"]
	return {
		name = values.name or id, uuid = (values["config.uuid"] or ""):lower(), addresses = first, mismatch = mismatch,
		ranked_addresses = next(ranked) and ranked, tied_addresses = tied,
		power_state = values["runtime.powerState"] or nil,
		connection_state = connection == nil and "connected" or connection or nil,
	}
end

return machine

-- cloud/vsphere/machine.lua: which address is a machine's, and in which state it is.
-- SPDX-License-Identifier: MIT
local machine = require "cloud.vsphere.machine"

local function nic(more, ...)
	local one = { network = "VM Network", ipAddress = { ... } }
	for key, value in pairs(more) do one[key] = value end
	return one
end

describe("the first listed address", function()
	local guest = { ["guest.ipAddress"] = "172.17.0.1", ["guest.net"] = { GuestNicInfo = {
		nic({ network = false, deviceConfigId = "-1" }, "172.18.0.1"), nic({ macAddress = "02:42:ac:11:00:02" }, "172.19.0.1"),
		nic({}, "fe80::1", "169.254.3.4", "172.17.0.1", "127.0.0.1", "10.0.0.5", "10.0.0.6", "fd00::5"),
		nic({ network = "storage", deviceConfigId = "4001", ipConfig = { ipAddress = {
			{ ipAddress = "10.9.0.4", state = "duplicate" }, { ipAddress = "10.9.0.5", state = "preferred" } } } }, "10.9.0.4", "10.9.0.5"),
	} } }
	for _, case in ipairs {
		{ guest, nil, { private_v4 = "10.0.0.5", private_v6 = "fd00::5" } },
		{ guest, "storage", { private_v4 = "10.9.0.5" } },
		{ guest, "10.9.0.0/16", { private_v4 = "10.9.0.5" } },
		{ guest, "172.17.0.0/16", { private_v4 = "172.17.0.1" } },
		{ guest, "fd00::/8", { private_v6 = "fd00::5" } },
		{ guest, "none", {} },
		{ { ["guest.ipAddress"] = "10.0.0.7" }, nil, { private_v4 = "10.0.0.7" } },
		{ { ["guest.ipAddress"] = "10.0.0.7", ["guest.net"] = { GuestNicInfo = { nic {} } } }, nil, { private_v4 = "10.0.0.7" } },
		{ { ["guest.ipAddress"] = "10.8.0.1", ["guest.net"] = { GuestNicInfo = { nic({ deviceConfigId = "-1" }, "10.8.0.1") } } }, nil, {} },
		{ { ["guest.net"] = { GuestNicInfo = { nic({ deviceConfigId = "-1" }, "172.17.0.1"), nic({}, "172.17.3.4") } } }, nil,
			{ private_v4 = "172.17.3.4" } },
		{ { ["guest.ipAddress"] = "172.17.0.1" }, nil, {} },
		{ { ["guest.ipAddress"] = "10.0.0.7" }, "storage", {} },
		{ { ["guest.net"] = "" }, nil, {} }, { {}, nil, {} },
	} do
		it(("of %s"):format(case[2] or "any network"), function() assert.same(case[3], machine.describe("vm-1", case[1], case[2]).addresses) end)
	end
end)

describe("machine.describe", function()
	it("has no power or connection state if the server cannot read it", function()
		local vm = machine.describe("vm-1", { ["runtime.powerState"] = false, ["runtime.connectionState"] = false }, nil, "has no role")
		assert.same({ name = "vm-1", uuid = "", addresses = {}, mismatch = "has no role" }, vm)
	end)

	it("has a lower-case UUID", function()
		assert.equal("4200aa", machine.describe("vm-1", { ["config.uuid"] = "4200AA" }).uuid)
	end)

	it("has a host name, unless that is every machine's", function()
		local function name(text) return machine.describe("vm-1", { ["guest.hostName"] = text }).addresses.hostname end
		assert.same({ "a.example.com" }, { name "a.example.com", name "localhost.localdomain", name "(none)", name "" })
	end)
end)

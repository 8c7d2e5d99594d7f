-- cloud/vsphere/own.lua: this machine's uuid, out of what the firmware says.
-- SPDX-License-Identifier: MIT
local own = require "cloud.vsphere.own"

describe("own.uuids", function()
	local RIGHT, TURNED = "420e3f74-ea84-f9a2-7736-0123456789ab", "743f0e42-84ea-a2f9-7736-0123456789ab"
	local SERIAL = "VMware-42 0e 3f 74 ea 84 f9 a2-77 36 01 23 45 67 89 ab\n"

	for what, case in pairs {
		["by the serial number alone"] = { SERIAL, TURNED, { RIGHT } },
		["in both orders without one"] = { nil, TURNED:upper() .. "\n", { TURNED, RIGHT } },
		["in both orders with a serial number of somebody else"] = { "0\n", RIGHT, { RIGHT, TURNED } },
		["by nothing"] = { "VMware-42 0e", "Not Settable", {} },
		["where nothing can be read"] = { nil, nil, {} },
	} do
		it(what, function() assert.same(case[3], own.uuids(case[1], case[2])) end)
	end
end)

-- The ranking of a VM's addresses, in every order in which vSphere may list them.
-- SPDX-License-Identifier: MIT
local addresses = require "cloud.vsphere.addresses"

local function nic(device, network, ...)
	local entries = {}
	for i, cidr in ipairs { ... } do
		entries[i] = { ipAddress = cidr:match "^[^/]+", prefixLength = cidr:match "%d+$", state = "preferred" }
	end
	return { deviceConfigId = tostring(device), network = network, ipAddress = {}, ipConfig = { ipAddress = entries } }
end

local function shuffle(list)
	for i = #list, 2, -1 do
		local j = math.random(i)
		list[i], list[j] = list[j], list[i]
	end
end

describe("addresses.ranked", function()
	local lan, storage = nic(4001, "lan", "10.5.0.7/24"), nic(4000, "storage", "10.1.0.7/24")
	local vip, bond = nic(4001, "lan", "10.5.0.2/32", "10.5.0.7/24"), nic(-1, nil, "10.6.0.7/24")
	for name, case in pairs {
		["prefers the guest's primary address"] = { lan, storage, primary = "10.5.0.7", v4 = "10.5.0.7 10.1.0.7" },
		["puts a floating address last, even the primary one"] =
			{ vip, storage, primary = "10.5.0.2", v4 = "10.5.0.7 10.1.0.7 10.5.0.2" },
		["puts a floating address last within a network"] = { vip, storage, network = "lan", v4 = "10.5.0.7 10.5.0.2" },
		["takes a floating address that `network` names"] = { vip, network = "10.5.0.2/32", v4 = "10.5.0.2" },
		["puts a floating IPv6 address last"] =
			{ nic(4000, "lan", "fd00::2/128", "fd00::7/64", "fe80::1/64"), primary = "FD00::2", v6 = "fd00::7 fd00::2" },
		["keeps a /32 that no subnet of its NIC contains"] =
			{ nic(4001, "lan", "10.1.0.9/32", "10.5.0.7/24"), storage, primary = "10.1.0.9", v4 = "10.1.0.9 10.5.0.7 10.1.0.7" },
		["lets `network` override the primary address"] =
			{ lan, storage, primary = "10.5.0.7", network = "10.1.0.0/16", v4 = "10.1.0.7" },
		["reports a tie without a primary address"] = { lan, storage, v4 = "10.1.0.7 10.5.0.7", tied = true },
		["ignores a primary address on a bridge"] =
			{ lan, storage, bond, primary = "10.6.0.7", v4 = "10.1.0.7 10.5.0.7", tied = true },
		["reports a tie within a network"] = { lan, nic(4000, "storage", "10.1.0.10/24", "10.1.0.9/24"),
			primary = "10.5.0.7", network = "storage", v4 = "10.1.0.9 10.1.0.10", tied = true },
		["reports no tie of IPv6 addresses beside an IPv4 address"] =
			{ nic(4000, "lan", "10.5.0.7/24", "fd00::2/64", "fd00::7/64"), v4 = "10.5.0.7", v6 = "fd00::2 fd00::7" },
		["takes a bond's address inside a CIDR"] = { bond, storage, network = "10.6.0.0/24", v4 = "10.6.0.7" },
		["takes no bridge's address beside a NIC's"] =
			{ bond, storage, primary = "10.6.0.7", network = "10.0.0.0/8", v4 = "10.1.0.7" },
		["prefers a primary address in Docker's range"] =
			{ nic(4001, "lan", "172.17.3.4/16"), storage, primary = "172.17.3.4", v4 = "172.17.3.4 10.1.0.7" },
		["does not prefer Docker's own address"] =
			{ nic(4000, "lan", "172.17.0.1/16"), lan, primary = "172.17.0.1", v4 = "10.5.0.7 172.17.0.1" },
	} do
		it(name, function()
			math.randomseed(1)
			for _ = 1, 20 do
				shuffle(case)
				for _, one in ipairs(case) do shuffle(one.ipConfig.ipAddress) end
				local ranked, tied = addresses.ranked({ ["guest.ipAddress"] = case.primary,
					["guest.net"] = { GuestNicInfo = case } }, case.network)
				assert.equal(case.v4, ranked.private_v4 and table.concat(ranked.private_v4, " "))
				assert.equal(case.v6, ranked.private_v6 and table.concat(ranked.private_v6, " "))
				assert.same(case.tied and ranked.private_v4, tied)
			end
		end)
	end
end)

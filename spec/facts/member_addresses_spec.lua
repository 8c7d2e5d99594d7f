-- The address of an instance whose provider lists several.
-- SPDX-License-Identifier: MIT
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local member_addresses = require "facts.member_addresses"
local tables = require "util.tables"

local FLOATING = "10.1.0.100"

local function instance(id, ...)
	return { id = id, addresses = { private_v4 = (...), hostname = id .. ".test" }, other_addresses = { private_v4 = { ... } } }
end

local function member(name, peer, client)
	return { name = name, peer_urls = { ("http://%s:2380"):format(peer) }, client_urls = { ("http://%s:2379"):format(client or peer) } }
end

local function derived(instances, address, name)
	local policy = { etcd = { address = address or "private_v4", name = name, token = "t", scheme = "http",
		peer_scheme = "http", client_port = 2379, peer_port = 2380 } }
	local list = assert(inventory { self = instances[1].id, instances = instances })
	assert(identity.derive(policy, list))
	return policy, list
end

describe("member_addresses.retain", function()
	it("moves no member whose instance has its address, in any order and wherever a floating address is", function()
		for seed = 1, 300 do
			math.randomseed(seed)
			local instances, members, expected, holder = {}, {}, {}, math.random(4)
			for i = 1, 4 do
				local own = {}
				for network = 1, math.random(3) do table.insert(own, math.random(network), ("10.%d.0.%d"):format(network, i)) end
				local address = i == 1 and seed % 2 == 0 and FLOATING or own[math.random(#own)]
				if i == holder then table.insert(own, FLOATING) end
				instances[i] = instance("n" .. i, table.unpack(own))
				members[i] = i < 4 and member(i == 3 and "renamed" or "n" .. i, address) or nil
				expected[i] = members[i] and tables.contains(own, address) and address or nil
			end
			local policy, list = derived(instances)
			member_addresses.retain(policy, list, members)
			assert.is_false(member_addresses.retain(policy, list, members))
			for i, one in ipairs(list.instances) do
				local address = one.addresses.private_v4
				assert.is_true(address == expected[i] or not expected[i] and address ~= FLOATING, "seed " .. seed)
				assert.equal(("http://%s:2379"):format(address), one.client_url)
			end
			member_addresses.retain(policy, list, {})
			for i, one in ipairs(list.instances) do assert.same(instances[i].addresses, one.addresses) end
		end
	end)

	for name, case in pairs {
		["puts a new member on the secondary network of all the others"] = { "10.2.0.1", "10.2.0.2", is = "10.2.0.3" },
		["gives a new member its primary address if another member has its own"] = { "10.2.0.1", "10.1.0.2", is = "10.1.0.3" },
		["does not follow one member away from a node with a single address"] =
			{ "10.2.0.1", "10.1.0.2", single = true, is = "10.1.0.3" },
		["does not take alias addresses for a network"] = { "10.1.0.201", "10.1.0.202", is = "10.1.0.3" },
	} do
		it(name, function()
			local instances = {}
			for i = 1, 3 do instances[i] = instance("n" .. i, "10.1.0." .. i, "10.3.0." .. i, "10.2.0." .. i, "10.1.0.20" .. i) end
			if case.single then instances[2].other_addresses = nil end
			local policy, list = derived(instances)
			member_addresses.retain(policy, list, { member("n1", case[1]), member("n2", case[2]) })
			assert.equal(case.is, list.instances[3].addresses.private_v4)
		end)
	end

	it("gives registrars the address to which another member's host name resolves", function()
		local policy, list = derived({ instance("a", "10.1.0.1"), instance("b", "10.1.0.2", "10.2.0.2") }, "hostname")
		member_addresses.retain(policy, list, { member("b", "b.test") }, nil, { ["b.test"] = { "10.2.0.2" } })
		assert.equal("10.2.0.2", list.instances[2].addresses.private_v4)
	end)

	local function spelled(one) return "ip-" .. one.addresses.private_v4:gsub("%.", "-") end
	for name, case in pairs {
		["yields to a CIDR that excludes the member"] = { member("a", "10.2.0.1"), address = "10.3.0.0/16", is = "10.3.0.1" },
		["stays inside a CIDR that has several"] = { member("a", "10.2.0.1"), address = "10.0.0.0/8", is = "10.2.0.1" },
		["keeps clients off a separate peer network"] = { member("a", "10.2.0.1", "10.1.0.1"), is = "10.1.0.1" },
		["keeps a host name that is made from the address"] = { member("a", "ip-10-2-0-1"), address = spelled, is = "ip-10-2-0-1" },
		["keeps a member name that is made from the address"] =
			{ member("ip-10-2-0-1", "10.2.0.1"), name = spelled, is = "10.2.0.1" },
		["keeps the listen address behind a host name"] =
			{ member("a", "a.test"), address = "hostname", own = { ["10.3.0.1"] = true }, is = "a.test", listens = "10.3.0.1" },
	} do
		it(name, function()
			local policy, list = derived({ instance("a", "10.1.0.1", "10.2.0.1", "10.3.0.1") }, case.address, case.name)
			member_addresses.retain(policy, list, { case[1] }, case.own)
			local me = assert(identity.me(policy, list))
			assert.same({ case.is, case[1].name, case[1].name }, { me.address, me.name, list.instances[1].etcd_name })
			if case.listens then assert.equal(case.listens, me.own) end
		end)
	end
end)

describe("member_addresses.guess", function()
	for address, warns in pairs { private_v4 = true, ["10.0.0.0/8"] = true, ["10.2.0.0/16"] = false, hostname = false,
		["10.2.0.0/15"] = false } do
		it(("%s with etcd.address = %s"):format(warns and "warns" or "is silent", address), function()
			local guessed = instance("a", "10.1.0.1", "10.2.0.1")
			guessed.addresses.public_v4 = "10.3.0.1"
			assert.is_nil(member_addresses.guess(derived({ guessed }, address)))
			guessed.address_advice = { private_v4 = "set `network`" }
			local warning = member_addresses.guess(derived({ guessed }, address))
			if warns then assert.matches("10.1.0.1 rather than 10.2.0.1.*; set `network`$", warning) else assert.is_nil(warning) end
		end)
	end
end)

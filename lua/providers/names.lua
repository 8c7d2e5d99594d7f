-- Discovers one node per address of one or more host names. The address is the node's ID.
--
--	names { "etcd.example.com", desired = 3 }
--
--	desired   cluster size; bootstrap needs this or the policy's `size`
--	server    ADDRESS[:PORT] of a name server; default: the system resolver
--	timeout   per query; default 5 s
--	self      this node's address, if no local interface has it
--
-- IPv6 addresses are used only for a name without IPv4 addresses, so that a dual-stack node is not counted twice.
-- DNS cannot prove that a node is dead, so a missing record never causes an eviction.
-- SPDX-License-Identifier: MIT
local dns = require "sdk.dns"
local inventory = require "sdk.inventory"
local options = require "sdk.options"
local task = require "task"

local function discover(o, ask)
	local got, why, code = task.map(o, function(name) return dns.addresses(name, o) end)
	if not got then return nil, why, code end
	local instances, seen, lost, sets = {}, {}, nil, {}
	for i, one in ipairs(got) do
		sets[i] = one.records
		for _, address in ipairs(one.v4[1] and one.v4 or one.v6) do
			if not seen[address] then table.insert(instances, { id = address, address = address }) end
			seen[address] = true
		end
		if not one.records[1] then lost = lost or ("%s has no address in DNS; add an A or AAAA record"):format(o[i]) end
	end
	if not instances[1] then return nil, lost, "missing" end
	return inventory.make { instances = instances, self = inventory.own(o.self, ask), desired = o.desired,
		complete = not lost, why = lost, gone = "unknown", lag = dns.lag(table.unpack(sets)), source = "names" }
end

local OPTIONS = {
	options.text, desired = inventory.desired, server = dns.server, timeout = options.seconds, self = options.text,
}

return setmetatable({}, {
	__call = function(_, given)
		local o = options.read("names", given, OPTIONS)
		if not o[1] then error("names: at least one host name is required, as in names { \"etcd.example.com\" }", 2) end
		return function(ask)
			local list, why, code = discover(o, ask)
			if not list then return nil, "names provider: " .. why, code end
			return list
		end
	end,
})

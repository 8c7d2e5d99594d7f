-- Discovers nodes from the targets of DNS SRV records.
--
--	srv { domain = "example.com", desired = 3 }     _etcd-server._tcp.example.com, and -ssl, as etcd's own discovery
--
--	service   query _SERVICE._tcp.DOMAIN instead
--	txt       name each node by its target's TXT record "name=NAME" instead of by the target
--	desired   cluster size; bootstrap needs this or the policy's `size`
--	server    ADDRESS[:PORT] of a name server; default: the system resolver
--	timeout   per query; default 5 s
--	self      this node's name or address, if no local interface has the address
--
-- DNS cannot prove that a node is dead, so a missing record never causes an eviction.
-- SPDX-License-Identifier: MIT
local dns = require "sdk.dns"
local inventory = require "sdk.inventory"
local options = require "sdk.options"
local task = require "task"

-- etcd's own services have a second name where peers use TLS.
local function services(o)
	local plain = ("_%s._tcp.%s"):format(o.service, o.domain)
	if not o.service:find "^etcd%-server" or o.service:find "^etcd%-server%-ssl" then return { plain } end
	return { plain, (plain:gsub("^_etcd%-server", "_etcd-server-ssl")) }
end

-- The targets, each once, and the records -> list, records | nil, message, code
local function targets(o)
	local names = services(o)
	local got, why, code = task.map(names, function(name) return dns.lookup(name, "SRV", o,
		"SRV lookup for " .. o.domain) end)
	if not got then return nil, why, code end
	local list, seen, records = {}, {}, {}
	for _, some in ipairs(got) do
		for _, record in ipairs(some) do
			local target = record.value:match "(%S*)%.$"
			if target ~= "" and not seen[target] then table.insert(list, target) end
			seen[target] = true
			table.insert(records, record)
		end
	end
	table.sort(list) -- name servers give them in another order each time
	if list[1] then return list, records end
	return nil, ("no SRV record found for %s; create one for each etcd node, or correct the provider option `domain`")
		:format(table.concat(names, " or ")), "missing"
end

-- What TXT records call a machine.
local function name_in(records)
	for _, record in ipairs(records) do
		local name = dns.unquote(record.value):match "^name=(.+)$"
		if name then return name end
	end
end

local function after(list, index)
	return list[index + 1] and table.move(list, index + 1, #list, 1, {})
end

-- (waits) A target -> {instance, records, lost: why it is not known where it is} | nil, message, code
local function machine(target, o)
	local got, why, code = task.all(function() return dns.addresses(target, o) end, function()
		if not o.txt then return {} end
		return dns.lookup(target, "TXT", o)
	end)
	if not got then return nil, why, code end
	local at, name = got[1], name_in(got[2])
	local lost = not at.records[1] and ("%s has no address in DNS; add an A or AAAA record, or remove its SRV record")
		:format(target) or nil
	if o.txt and not name and not lost then
		return nil, ("%s has no TXT record \"name=...\", which the provider option `txt` requires; "
			.. "add one with the node's name")
			:format(target), "missing"
	end
	return { records = at.records, lost = lost, instance = { id = name or target, why = lost, addresses = {
		hostname = target, private_v4 = at.v4[1], public_v4 = at.v4[2], private_v6 = at.v6[1], public_v6 = at.v6[2],
	}, other_addresses = { -- so that a new record does not move the member
		private_v4 = after(at.v4, 1), public_v4 = after(at.v4, 2), private_v6 = after(at.v6, 1), public_v6 = after(at.v6, 2),
	} } }
end

local function discover(o, ask)
	local list, records, code = targets(o)
	if not list then return nil, records, code end
	local machines, why
	machines, why, code = task.map(list, function(target) return machine(target, o) end)
	if not machines then return nil, why, code end
	local instances, lost, sets = {}, nil, { records }
	for i, one in ipairs(machines) do
		instances[i], lost, sets[i + 1] = one.instance, lost or one.lost, one.records
	end
	return inventory.make { instances = instances, self = inventory.own(o.self, ask), desired = o.desired,
		complete = not lost, why = lost, gone = "unknown", lag = dns.lag(table.unpack(sets)), source = "srv" }
end

local OPTIONS = {
	domain = { options.text, needed = true }, service = { options.text, default = "etcd-server" }, txt = options.boolean,
	desired = inventory.desired, server = dns.server, timeout = options.seconds, self = options.text,
}

return setmetatable({}, {
	__call = function(_, given)
		local o = options.read("srv", given, OPTIONS)
		return function(ask)
			local list, why, code = discover(o, ask)
			if not list then return nil, "srv provider: " .. why, code end
			return list
		end
	end,
})

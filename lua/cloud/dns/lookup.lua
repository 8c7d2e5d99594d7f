-- lookup.lua - records of a name, as the system's name servers or another one have them.
-- SPDX-License-Identifier: MIT
local dns = require "core.dns"
local message = require "cloud.dns.message"
local net = require "core.net"
local tables = require "util.tables"
local tasks = require "util.task"

local lookup = {}

local ALIASES = 8 -- answers that each end in another alias, more than which is a circle
local PRIVATE = { "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "127.0.0.0/8", "fc00::/7" }

-- "ADDRESS", "ADDRESS:PORT" or "[ADDRESS]:PORT" -> address, port | nil
---@param text any
---@return string?, integer?
function lookup.server(text)
	if type(text) ~= "string" then return end
	local address = net.address(text)
	if address then return address, 53 end
	local url = text:find ":%d+$" and net.url("http://" .. text)
	address = url and net.address(url.host)
	if address then return address, url.port end
end

-- What the answer has of this type -> records, and the name at which its chain of aliases ends
local function follow(m, name, kind)
	for _ = 0, #m.answers do
		local found, alias = {}, nil
		for _, record in ipairs(m.answers) do
			local here = record.name == name and record.value
			if here and record.type == kind then table.insert(found, record) end
			if here and record.type == "CNAME" then alias = here:gsub("%.$", "") end
		end
		if found[1] or not alias then return found, name end
		name = alias
	end
	return {}, name
end

-- A server that only says who would know has not answered.
local function refers(m)
	local only_servers = m.code == 0 and not m.authoritative and m.authority[1] ~= nil and not m.answers[1]
	for _, record in ipairs(m.authority) do only_servers = only_servers and record.type == "NS" end
	return only_servers
end

local function ask(name, kind, o)
	local address, port = lookup.server(o.server)
	local server = address and ((address:find ":" and "[%s]:%d" or "%s:%d"):format(address, port))
	local bytes, why, code = dns.query { name = name .. ".", type = message.types[kind], server = server,
		timeout = o.timeout }
	if not bytes then return nil, why, code end
	local m
	m, why, code = message.read(bytes)
	if m and refers(m) then
		return nil, "the name server returned a referral instead of an answer; "
			.. "set the provider option `server` to a recursive resolver", "dns"
	end
	return m, why, code
end

-- (waits) The records of one type, an empty list where the name has none or does not exist.  Search domains
-- are never tried.  server: instead of the system's; timeout: seconds, 5
---@param name string
---@param kind "A"|"AAAA"|"SRV"|"TXT"|"SOA"
---@param o {server: string?, timeout: number?}
---@param what string?  how a message calls them: the same for records that are asked for side by side, of which now
---this and now that one fails first
---@return table[]|nil, string?, Code?
function lookup.records(name, kind, o, what)
	local at = name:lower():gsub("%.$", "")
	what = what or ("%s lookup of %s"):format(kind, name)
	for _ = 1, ALIASES do
		local m, why, code = ask(at, kind, o)
		if not m then return nil, ("%s failed: %s"):format(what, why), code end
		local found, last = follow(m, at, kind)
		if found[1] or last == at or m.code ~= 0 then return found end
		at = last
	end
	return nil, ("%s failed: the CNAME chain is too long or forms a loop; correct the CNAME records"):format(what), "dns"
end

local function is_private(address)
	return tables.any(PRIVATE, function(network) return net.inside(address, network) end)
end

-- The values in an order that every machine finds: private addresses first.
local function in_order(records)
	local list = {}
	for _, record in ipairs(records) do table.insert(list, record.value) end
	table.sort(list, function(a, b)
		if is_private(a) ~= is_private(b) then return is_private(a) end
		return a < b
	end)
	return list
end

-- (waits) Both families at once -> {v4 = addresses, v6 = addresses, records} | nil, message, code
---@param name string
---@param o {server: string?, timeout: number?}
function lookup.addresses(name, o)
	local what = "address lookup of " .. name
	local got, why, code = tasks.map({ "A", "AAAA" }, function(kind) return lookup.records(name, kind, o, what) end)
	if not got then return nil, why, code end
	return { v4 = in_order(got[1]), v6 = in_order(got[2]), records = table.move(got[2], 1, #got[2], #got[1] + 1, got[1]) }
end

return lookup

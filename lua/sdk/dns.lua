-- sdk.dns: DNS lookups, dynamic updates, and the record management that DNS registrars share.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local lookup = lazy "cloud.dns.lookup"
local message = lazy "cloud.dns.message"
local primitive = require "util.primitive"
local registered_names = require "script.registered_names"
local records = lazy "cloud.dns.records"
local update = lazy "cloud.dns.update"
local zone = lazy "cloud.dns.zone"

---@alias DnsRecord {name: string, type: string, ttl: integer, value: string?}
---@alias DnsRecordSet {name: string, type: string, ttl: integer, values: string[]}
---@alias DnsResolver {server: string?, timeout: (number|string)?}

---@class ZoneKeeper  the backend of a DNS registrar
---@field read fun(names: string[]): DnsRecordSet[]?, string?, Code?  returns at least all record sets of these names
---Applies { action = "UPSERT" or "DELETE", set = } changes atomically. The last result requests another attempt.
---@field write fun(changes: table[], current: DnsRecordSet[]): true?, string?, Code?, boolean?

---@class sdk.dns
local dns = {}

local LAG = 15 -- seconds that a list counts as unsettled at most: longer ones are left to the roll call

---(waits) Returns the records of one type. A name that does not exist gives an empty list.
---@param name string
---@param record_type "A"|"AAAA"|"SRV"|"TXT"|"SOA"
---@param resolver DnsResolver?  default: the system's
---@param description string?  what errors call the records
---@return DnsRecord[]? records, string? message, Code? code
function dns.lookup(name, record_type, resolver, description)
	return lookup.records(name, record_type, primitive.timeouts(resolver or {}), description)
end

---(waits) Looks up A and AAAA records concurrently.
---@param name string
---@param resolver DnsResolver?
---@return {v4: string[], v6: string[], records: DnsRecord[]}? addresses, string? message, Code? code
function dns.addresses(name, resolver)
	return lookup.addresses(name, primitive.timeouts(resolver or {}))
end

---Returns the `lag` of an inventory built from these records: their TTL, capped at 15 seconds.
---The list may trail the truth until the caches on the way forget them.
---@param ... DnsRecord[]
---@return number
function dns.lag(...)
	local longest = 0
	for _, list in ipairs { ... } do
		for _, record in ipairs(list) do longest = math.max(longest, record.ttl) end
	end
	return math.min(longest, LAG)
end

---Returns the value of a TXT record without its quotes.
---@param value string
---@return string
function dns.unquote(value)
	return message.text(value)
end

---Returns a name in lower case, without escapes or a trailing dot.
---@param name string
---@return string
function dns.normalize(name)
	return records.name(name)
end

---Validates a host name.
---@param value any
---@return string? expected
function dns.hostname(value)
	return zone.name(value)
end

---Validates a name server: ADDRESS, ADDRESS:PORT or [ADDRESS]:PORT.
---@param value any
---@return string? expected
function dns.server(value)
	if not lookup.server(value) then return "a name server's IP address (ADDRESS or ADDRESS:PORT)" end
end

---Adds the options of every DNS registrar (name, ttl, srv, members, adopt) to a schema, and returns it.
---@param schema OptionSchema
---@return OptionSchema
function dns.zone_options(schema)
	return zone.options(schema --[[@as table]])
end

---Returns the record sets that publish the cluster's members.
---@param options table  as validated by dns.zone_options
---@param want Want  the registrar's argument
---@return DnsRecordSet[]? sets, string? message, Code? code
function dns.member_records(options, want)
	return records.wanted(options, want)
end

---(waits) Makes a zone publish the members, retrying after concurrent changes. Records that this cluster does not own
---are left alone, and nothing is written if `want.dry` is set.
---@param backend ZoneKeeper  reads and writes the zone
---@param label string  names the registration in logs and status
---@param options table  as validated by dns.zone_options
---@param want Want
---@return Registration? registration, string? message, Code? code
function dns.reconcile(backend, label, options, want)
	return zone.settle(backend, label, options, want)
end

---Declares the name that a registrar publishes, so that issued certificates cover it and `endpoints` prints it.
---@param registrar function
---@param name string?  fully qualified; nil if it cannot be known offline
---@param members any  whether MEMBER.NAME is published too
---@return function registrar
function dns.publishes(registrar, name, members)
	if name ~= nil and zone.name(name) then error("dns.publishes: expected " .. zone.name(name), 2) end
	registered_names.declare(registrar, { name = name and records.name(name), members = members and true or false })
	return registrar
end

---@class DnsPrimary
---(waits) Returns a name's A, AAAA, CNAME, NS, SOA, SRV and TXT records.
---@field read fun(name: string): DnsRecord[]?, string?, Code?
---(waits) Replaces record sets atomically. The last result is true if the zone no longer matched `before`.
---@field write fun(before: table[], after: DnsRecordSet[]): true?, string?, Code?, boolean?

---Returns an RFC 2136 client for a zone's primary server. `key_file` holds the TSIG key.
---@param options {server: string, zone: string, key_file: string?, deadline: number}
---@return DnsPrimary? primary, string? message, Code? code
function dns.primary(options)
	local server = { deadline = options.deadline }
	server.address, server.port = lookup.server(options.server)
	if options.key_file then
		local key, reason, code = update.key(options.key_file)
		if not key then return nil, reason, code end
		server.key = key
	end
	return {
		read = function(name) return update.read(server, options.zone, name) end,
		write = function(before, after) return update.write(server, options.zone, before, after) end,
	}
end

return dns

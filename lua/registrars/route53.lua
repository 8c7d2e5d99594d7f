-- Publishes the healthy members in an Amazon Route 53 hosted zone.
--
--	register = { route53 { zone = "Z3M3LMPEXAMPLE", name = "etcd.prod.example.com" } }
--
--	zone      ID of the hosted zone, or its name if that is unique
--	name      name of the A and AAAA records; a single label is relative to the zone
--	relative  treat a name with dots as relative too
--	ttl       default 60 s
--	srv       true: also write etcd's SRV records; { "etcd" } adds _etcd._tcp.NAME
--	members   true, or function(member) -> label: also write MEMBER.NAME for each member
--	adopt     take over records that this cluster did not write
--
-- Differences are written in one atomic batch. docs/reference/registration.md explains record ownership.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local dns = require "sdk.dns"
local options = require "sdk.options"
local xml = require "xml"

local PAGE = 100 -- record sets of one answer
local PAGES = 50 -- answers of one reading, more than which is no order of names that we know

-- Requests --------------------------------------------------------------------------------------

local function ask(call, o)
	o.service, o.deadline = "route53", call.deadline
	o.path = "/2013-04-01/hostedzone/" .. call.o.zone .. (o.path or "")
	local t, why, code, response = aws.request(o)
	if not t then return nil, why, aws.error_code(code, response), response and response.error end
	return t
end

local function malformed(problem)
	return nil, problem .. "; check any custom endpoint (AWS_ENDPOINT_URL) or proxy", "parse"
end

local ZONES = { ListHostedZonesByNameResponse = { HostedZones = { HostedZone = { { Id = true, Name = true } } } } }

local function bare(id)
	return (id:gsub("^/?hostedzone/", ""))
end

-- The id of the zone that has this name -> id | nil, message, code
local function zone_of(name, deadline)
	local t, why, code, response = aws.request { service = "route53", deadline = deadline,
		action = "ListHostedZonesByName",
		path = "/2013-04-01/hostedzonesbyname", query = { dnsname = name }, shape = ZONES }
	if not t then return nil, why, aws.error_code(code, response) end
	local answer, found = t.ListHostedZonesByNameResponse, {}
	for _, one in ipairs(answer.HostedZones and answer.HostedZones.HostedZone or {}) do
		if dns.normalize(one.Name or "") == name then table.insert(found, bare(one.Id or "")) end
	end
	if #found == 1 then return found[1] end
	if not found[1] then return nil, "hosted zone not found; check the option `zone` and the AWS account", "missing" end
	return nil, ("several hosted zones have this name; set the option `zone` to one of their IDs: %s")
		:format(table.concat(found, ", ")), "conflict"
end

-- The name with all its labels -> name | nil, message, code
local function full_name(call)
	if not call.o.relative and call.o.name:find(".", 1, true) then return dns.normalize(call.o.name) end
	local t, why, code = ask(call, { action = "GetHostedZone",
		shape = { GetHostedZoneResponse = { HostedZone = { Name = true } } } })
	if not t then return nil, why, code end
	local hosted = t.GetHostedZoneResponse.HostedZone
	if not hosted or not hosted.Name then return malformed "the GetHostedZone response has no Name element" end
	return dns.normalize(call.o.name .. "." .. hosted.Name)
end

local SETS = { ListResourceRecordSetsResponse = {
	IsTruncated = true, NextRecordName = true, NextRecordType = true, NextRecordIdentifier = true,
	ResourceRecordSets = { ResourceRecordSet = { {
		Name = true, Type = true, TTL = true, SetIdentifier = true, AliasTarget = { DNSName = true },
		ResourceRecords = { ResourceRecord = { { Value = true } } },
	} } },
} }

local function set_of(t)
	local set = { name = dns.normalize(t.Name), raw = t.Name, type = t.Type, values = {} }
	set.ttl = math.tointeger(tonumber(t.TTL))
	local list = t.ResourceRecords and t.ResourceRecords.ResourceRecord or {}
	for i, record in ipairs(list) do set.values[i] = record.Value end
	if t.SetIdentifier then
		set.special = ("part of a routing policy (set identifier %s)"):format(t.SetIdentifier)
	elseif t.AliasTarget or not set.ttl then
		set.special = "an alias"
	end
	return set
end

-- The sets from a place in the zone on -> sets, next place or nil | nil, message, code
local function page(call, from)
	local t, why, code = ask(call, {
		path = "/rrset", query = { name = from[1], type = from[2], identifier = from[3], maxitems = PAGE },
		action = "ListResourceRecordSets", shape = SETS,
	})
	if not t then return nil, why, code end
	local answer, sets = t.ListResourceRecordSetsResponse, {}
	if not answer.ResourceRecordSets then return malformed "the record listing has no ResourceRecordSets element" end
	for i, one in ipairs(answer.ResourceRecordSets.ResourceRecordSet) do sets[i] = set_of(one) end
	if answer.IsTruncated ~= "true" then return sets end
	if not answer.NextRecordName then
		return malformed "the record listing is truncated and has no NextRecordName element"
	end
	return sets, { answer.NextRecordName, answer.NextRecordType, answer.NextRecordIdentifier }
end

-- Reading ---------------------------------------------------------------------------------------

local function reversed(name)
	local labels = {}
	for label in name:gmatch "[^.]+" do table.insert(labels, 1, label) end
	return table.concat(labels, ".") .. ".", table.concat(labels, "\0")
end

-- Whether a listing that has reached the name `other` is surely beyond `name`, whether the zone sorts names label by
-- label from the right or as text.
local function passed(name, other)
	local text, labels = reversed(name)
	local other_text, other_labels = reversed(other)
	return text < other_text and labels < other_labels
end

local function first_of(open)
	local first
	for name in pairs(open) do
		if not first or reversed(name) < reversed(first) then first = name end
	end
	return first
end

-- Every set of these names, and some of others -> sets | nil, message, code
local function read(call, names)
	local open, found, from = {}, {}, nil
	for _, name in ipairs(names) do open[name] = true end
	for _ = 1, PAGES do
		local first = first_of(open)
		if not first then return found end
		local sets, rest, code = page(call, from or { first .. "." })
		if not sets then return nil, rest, code end
		table.move(sets, 1, #sets, #found + 1, found)
		local last = rest and dns.normalize(rest[1])
		for name in pairs(open) do
			local begun = name == first or passed(first, name)
			if begun and (not last or passed(name, last)) then open[name] = nil end
		end
		from = open[first] and rest or nil
	end
	return malformed(("the record listing exceeded %d pages"):format(PAGES))
end

-- Writing ---------------------------------------------------------------------------------------

local function element(name, inside)
	return ("<%s>%s</%s>"):format(name, inside, name)
end

local function body_of(changes)
	local list = {}
	for i, change in ipairs(changes) do
		local set, values = change.set, {}
		for j, value in ipairs(set.values) do
			values[j] = element("ResourceRecord", element("Value", xml.escape(value)))
		end
		list[i] = element("Change", element("Action", change.action) .. element("ResourceRecordSet",
			element("Name", xml.escape(set.raw or set.name .. ".")) .. element("Type", set.type)
			.. element("TTL", set.ttl) .. element("ResourceRecords", table.concat(values))))
	end
	return '<?xml version="1.0" encoding="UTF-8"?>\n'
		.. '<ChangeResourceRecordSetsRequest xmlns="https://route53.amazonaws.com/doc/2013-04-01/"><ChangeBatch>'
		.. element("Changes", table.concat(list)) .. "</ChangeBatch></ChangeResourceRecordSetsRequest>"
end

-- Writes the changes -> true | nil, message, code, whether to read again
-- A batch is refused where others have changed the zone since it was read, so it is read again and another batch
-- results.  A batch that was refused before is not sent again.
local function write(call, changes)
	local body = body_of(changes)
	if call.refused == body then return nil, call.why, "usage" end
	local t, why, code, refusal = ask(call, {
		method = "POST", path = "/rrset/", action = "ChangeResourceRecordSets", body = body,
		headers = { ["Content-Type"] = "application/xml" },
		shape = { ChangeResourceRecordSetsResponse = { ChangeInfo = { Id = true, Status = true } } },
	})
	if t then return true end
	if not refusal or refusal.code ~= "InvalidChangeBatch" then return nil, why, code end
	call.refused, call.why = body, why
	return nil, why, "http", true
end

local function settle(call, want)
	local name, why, code
	if call.o.zone:find(".", 1, true) then
		local id
		id, why, code = zone_of(call.o.zone, call.deadline)
		if not id then return nil, why, code end
		call.o = setmetatable({ zone = id }, { __index = call.o })
	end
	name, why, code = full_name(call)
	if not name then return nil, why, code end
	local o = setmetatable({ name = name }, { __index = call.o })
	return dns.reconcile({
		read = function(names) return read(call, names) end,
		write = function(changes) return write(call, changes) end,
	}, "route53 " .. name, o, want)
end

-- The maker -------------------------------------------------------------------------------------

local OPTIONS = dns.zone_options {
	relative = options.boolean,
	zone = { function(value)
		local name = not dns.hostname(value) and dns.normalize(value)
		if name and name:find(".", 1, true) then return nil, name end
		if type(value) ~= "string" or not bare(value):find "^%w+$" then
			return 'a hosted zone ID or a domain such as "example.com"'
		end
		return nil, bare(value)
	end, needed = true },
}

-- Returns the full name, or nil if only Route 53 knows the zone's domain.
local function offline_name(o)
	if not o.relative and o.name:find(".", 1, true) then return o.name end
	return o.zone:find(".", 1, true) and dns.normalize(o.name) .. "." .. o.zone or nil
end

local function make(_, given)
	local o = options.read("route53", given, OPTIONS)
	return dns.publishes(function(want)
		local done, why, code = settle({ o = o, deadline = want.deadline }, want)
		if done then return done end
		return nil, ("route53 zone %s: %s"):format(o.zone, (why:gsub("^route53 ", ""))), code
	end, offline_name(o), o.members)
end

return setmetatable({}, { __call = make })

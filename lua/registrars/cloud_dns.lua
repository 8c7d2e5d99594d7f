-- cloud_dns.lua - the healthy members in a zone of Google Cloud DNS:
--
--	register = { cloud_dns { zone = "prod", name = "etcd.prod.example.com" } }
--
--	zone     the name of the managed zone
--	name     A and AAAA records of all members stand here; a bare label is completed by the zone's own name
--	project  whose zone it is; default this machine's
--	ttl, srv, members, adopt    as for route53
--
-- What is there is read first, and only what differs is written, in one change.  It names the records that it replaces,
-- so the service refuses it where somebody else was faster, and then it is read again.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local exchange = require "sdk.rest.exchange"
local google = require "sdk.rest.google"
local pages = require "util.pagination"
local records = require "sdk.dns.records"
local tasks = require "util.task"
local url = require "sdk.rest.url"
local zone = require "sdk.dns.zone"

local SCOPE = "https://www.googleapis.com/auth/ndev.clouddns.readwrite"
local AGAIN = { missing = true, conflict = true } -- what a change replaces is not there any more, or is another

local function ask(call, path, o)
	o.what, o.token, o.deadline, o.pause = "cloud_dns", call.o.token, call.deadline, call.o.pause
	o.url = ("%s/dns/v1/projects/%s/managedZones/%s%s"):format(call.o.endpoint, url.encode(call.project),
		url.encode(call.o.zone), path)
	return exchange.ask(o)
end

-- Reading -----------------------------------------------------------------------------------------

local function set_of(rrset)
	local set = { name = records.name(rrset.name), type = rrset.type, ttl = rrset.ttl, values = rrset.rrdatas or {} }
	set.rrset = { name = rrset.name, type = rrset.type, ttl = rrset.ttl, rrdatas = rrset.rrdatas }
	if rrset.routingPolicy or not set.values[1] then set.special = "one with a routing policy" end
	return set
end

-- Every record set of a name.
local function read_name(call, name)
	local all, why, code = pages.read("cloud_dns", function(token)
		local answer, wrong, kind = ask(call, "/rrsets" .. url.query({ { name = name .. ".", pageToken = token } }, {}), {})
		if not answer then return nil, wrong, kind end
		if type(answer.rrsets) ~= "table" then return nil, "cloud_dns: the answer has no list of record sets", "parse" end
		return answer.rrsets, answer.nextPageToken
	end)
	if not all then return nil, why, code end
	local sets = {}
	for i, rrset in ipairs(all) do sets[i] = set_of(rrset) end
	return sets
end

local function read(call, names)
	local lists, why, code = tasks.map(names, function(name) return read_name(call, name) end)
	if not lists then return nil, why, code end
	local all = {}
	for _, list in ipairs(lists) do table.move(list, 1, #list, #all + 1, all) end
	return all
end

-- Writing -----------------------------------------------------------------------------------------

-- -> true | nil, message, code, whether to read again
local function write(call, changes, seen)
	local body, at = { additions = {}, deletions = {} }, {}
	for _, set in ipairs(seen) do at[set.type .. " " .. set.name] = set end
	for _, change in ipairs(changes) do
		local set = change.set
		local there = at[set.type .. " " .. set.name]
		if there then table.insert(body.deletions, there.rrset) end
		if change.action ~= "DELETE" then
			table.insert(body.additions, { name = set.name .. ".", type = set.type, ttl = set.ttl, rrdatas = set.values })
		end
	end
	for key, list in pairs(body) do body[key] = list[1] and list or nil end
	local done, why, code = ask(call, "/changes", { method = "POST", body = body, once = true })
	if done then return true end
	return nil, why, code, AGAIN[code]
end

-- The name with all its labels -> name | nil, message, code
local function full_name(call)
	if call.o.name:find(".", 1, true) then return records.name(call.o.name) end
	local answer, why, code = ask(call, "", {})
	if not answer then return nil, why, code end
	if type(answer.dnsName) ~= "string" then return nil, "cloud_dns: the zone's answer has no dnsName", "parse" end
	return records.name(call.o.name .. "." .. answer.dnsName)
end

local function settle(o, want)
	local call = { o = o, deadline = want.deadline, project = o.project }
	if not call.project then
		local machine, wrong, kind = google.machine(want.deadline)
		if not machine then return nil, wrong, kind end
		call.project = machine.project
	end
	local name, why, code = full_name(call)
	if not name then return nil, why, code end
	return zone.settle({
		read = function(names) return read(call, names) end,
		write = function(changes, seen) return write(call, changes, seen) end,
	}, "cloud_dns " .. name, setmetatable({ name = name }, { __index = o }), want)
end

-- The maker ---------------------------------------------------------------------------------------

local OPTIONS = zone.options {
	zone = { check.text, needed = true }, project = check.text, pause = check.seconds_or_none,
	endpoint = { check.text, default = "https://dns.googleapis.com" },
}

return setmetatable({}, { __call = function(_, given)
	local o = check.read("cloud_dns", given, OPTIONS)
	o.token = google.token(SCOPE)
	return function(want)
		local done, why, code = settle(o, want)
		if done then return done end
		return nil, ("cloud_dns %s in the zone %s: %s"):format(o.name, o.zone, why), code
	end
end })

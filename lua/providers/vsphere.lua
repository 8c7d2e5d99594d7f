-- vsphere.lua - the machines are virtual machines of a vCenter, or of an ESXi host that has none.
--
--	vsphere { server = "vc.example.com", user = "etcd@vsphere.local", password_file = "/etc/vsphere.password",
--		environment = "prod", role = "etcd", desired = 3 }
--
-- A machine that is off has a disk, which may be a member's: its state is unknown, and nobody evicts it.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local inventory = require "sdk.inventory"
local log = require "core.log"
local net = require "core.net"
local refusals = require "util.login_lockout"
local selection = require "sdk.vsphere.selection"
local soap = require "sdk.vsphere.soap"
local survey = require "sdk.vsphere.survey"
local task = require "core.task"
local textfile = require "sdk.textfile"

local LAG = 15 -- seconds that a vCenter may trail its hosts, by experience
local PATIENCE = 8 -- seconds for which a failure that may pass is not told

-- Failures that may pass.
local PASSES = {
	timeout = true, refused = true, unreachable = true, dns = true, http = true, parse = true, throttled = true,
}

-- Options ---------------------------------------------------------------------------------------

local function server(value)
	if type(value) ~= "string" or not net.url("https://" .. value) then return "HOST or HOST:PORT" end
	return nil, "https://" .. value
end

local function endpoint(value)
	if type(value) ~= "string" or not value:find "^https?://[^/?#@]+[%w/._-]*$" then
		return "a URL such as https://HOST/sdk"
	end
end

local function thumbprint(value)
	local digits = type(value) == "string" and value:gsub(":", "") or ""
	if digits:find "%X" or #digits ~= 40 and #digits ~= 64 then return "a SHA-1 or SHA-256 thumbprint, AA:BB:...," end
	return nil, digits:gsub("%x%x", "%0:"):sub(1, -2)
end

local function by_name(value)
	if type(value) ~= "table" then return "a table of texts by name" end
	for key, one in pairs(value) do
		if check.text(key) or check.text(one) then return "a table of texts by name" end
	end
end

local function keys(value)
	local wrong = by_name(value)
	for key, one in pairs(wrong and {} or value) do
		if key ~= "environment" and key ~= "role" or one:find '"' then wrong = "{ environment = KEY, role = KEY }" end
	end
	return wrong
end

local function pattern(value)
	local wrong = check.text(value)
	if wrong then return wrong end
	return nil, selection.pattern(value)
end

local OPTIONS = {
	server = server, endpoint = endpoint, user = { check.text, needed = true }, password = { check.text, secret = true },
	password_file = check.text, environment = check.text, role = check.text, keys = { keys, default = {} },
	tags = by_name, folder = check.text, name = pattern, network = check.text, ca = check.text, thumbprint = thumbprint,
	insecure = check.boolean, desired = check.size, timeout = { check.seconds, default = 30 },
	pause = { check.seconds_or_none, default = 0.2 }, self = check.text,
}

-- The options as those who ask want them.
local function read(given)
	local o = check.read("vsphere", given, OPTIONS, 3)
	if not (o.server or o.endpoint) then error("vsphere: server expected, or endpoint in its place", 3) end
	if o.password and o.password_file then error("vsphere: password or password_file expected, not both", 3) end
	if o.insecure and (o.ca or o.thumbprint) then
		error("vsphere: insecure expected, or ca and thumbprint, not both", 3)
	end
	o.options, o.refused = {}, {}
	for _, name in ipairs { "environment", "role" } do
		if o[name] then o.options[o.keys[name] or "tags_" .. name] = o[name] end
	end
	if not (next(o.options) or o.tags or o.folder or o.name) then
		error("vsphere: environment, role, tags, folder or name expected, which says what the machines have in common", 3)
	end
	o.url = (o.endpoint or o.server):gsub("/+$", ""):gsub("^(https?://[^/]+)$", "%1/sdk")
	o.tls = { ca = o.ca, verify = not o.insecure }
	return o
end

-- The list ------------------------------------------------------------------------------------------

-- Whether a machine is the one that the policy calls `self`.
local function is(one, given)
	for _, address in pairs(one.addresses) do
		if address == (net.address(given) or given) then return true end
	end
	return one.id == given or one.tags.uuid == given:lower()
end

-- The id of this machine, as the policy or its uuid tells; nil where an address of its own has to; false where it may
-- be another provider's.
local function self_of(seen, given, part)
	local called
	for _, ref in ipairs(given and check.sorted(seen.machines) or {}) do
		local one = seen.machines[ref]
		-- One that is looked for goes before one that is not: another network may have the same address.
		if is(one, given) and (not called or called.why and not one.why) then called = one end
	end
	if called then return called.id end
	local mine, copy = seen.machines[seen.mine[1]], seen.machines[seen.mine[2]]
	if mine and not copy then return mine.id end
	if part then return false end
	return given
end

-- People call machines by their names, which another folder may use again: there a machine that is none of those looked
-- for goes by its reference.
local function tell_apart(seen)
	local mine, taken, others = {}, {}, {}
	for _, ref in ipairs(seen.mine) do mine[ref] = true end
	for _, ref in ipairs(check.sorted(seen.machines)) do
		local one = seen.machines[ref]
		if one.why and not mine[ref] then table.insert(others, ref) else taken[one.id] = true end
	end
	for _, ref in ipairs(others) do
		local one = seen.machines[ref]
		if taken[one.id] then one.id = ref end
		taken[one.id] = true
	end
end

-- What `inventory {}` takes.
local function list_of(o, seen, part)
	local instances, hosts, doubt = {}, {}, nil
	tell_apart(seen)
	for i, ref in ipairs(check.sorted(seen.machines)) do
		local one = seen.machines[ref]
		local host = one.addresses.hostname
		if host and hosts[host] then one.addresses.hostname, hosts[host].hostname = nil, nil end -- an image's own name
		if host then hosts[host] = one.addresses end
		if one.state == "booting" then doubt = one.id .. " has no address yet" end
		instances[i] = one
	end
	return {
		self = self_of(seen, o.self, part), instances = instances, desired = o.desired, complete = not doubt, why = doubt,
		gone = "unknown", forgotten = seen.forgotten, lag = LAG, source = "vsphere",
	}
end

-- Asking ----------------------------------------------------------------------------------------

local function password_of(o)
	if not o.password_file then
		if o.password then return o.password end
		return nil, "no password for " .. o.user .. ": neither password nor password_file is set", "auth"
	end
	local text, why, code = textfile.read(o.password_file)
	return text and text:gsub("\r?\n$", ""), why, code
end

-- One look -> seen | nil, message, code, fault, seconds that the server wants to be left alone.  The session is that of
-- the look before, and kept for the next one; it ends when a look fails, or is not waited for any more.
local function look(o, missing)
	local session = o.session and not o.session.closed and o.session or soap.open(o)
	o.session = nil
	local _ <close> = setmetatable({}, { __close = function()
		if o.session ~= session then session:close() end
	end })
	local seen, why, code = session:begin()
	if seen then seen, why, code = survey.read(session, o, missing) end
	if seen then o.session = session end
	return seen, why, code, session.fault, session.busy
end

-- A password that was refused is left alone for a while: a few tries lock the account.
local function ask(o, missing)
	local password, why, code = password_of(o)
	if not password then return nil, why, code end
	local refusal = refusals.of(o.refused, password)
	if refusal then return nil, refusal, "auth" end
	log.secret(password)
	local seen, fault, busy
	o.login = password
	seen, why, code, fault, busy = look(o, missing)
	-- The session was ended from outside, or a machine was removed meanwhile.
	if not seen and (fault == "NotAuthenticated" or fault == "ManagedObjectNotFound") then
		seen, why, code, fault, busy = look(o, missing)
	end
	if fault == "InvalidLogin" then refusals.note(o.refused, password, why) end
	return seen, why, code, busy
end

-- The same until it succeeds, for as long as the failure may pass and nobody needs to hear of it.
local function insist(o, missing, deadline)
	local most = o.pause
	while true do
		local seen, why, code, busy = ask(o, missing)
		local pause = math.max(math.random() * most, busy or 0)
		if seen or not PASSES[code] or task.now() + pause >= deadline then return seen, why, code end
		task.sleep(pause)
		most = 2 * most
	end
end

-- Once for each run, which looks many times.
local function warn(o)
	if o.warned then return end
	o.warned = true
	if o.insecure then
		log.warn(("vsphere: insecure = true: whoever answers as %s gets the password; give ca or thumbprint instead")
			:format(o.url))
	elseif o.url:find "^http:" then
		log.warn(("vsphere: the password crosses the network to %s in clear text"):format(o.url))
	end
end

local function discover(o, given)
	warn(o)
	local deadline = math.min(given.deadline or math.huge, task.now() + PATIENCE)
	local list
	local seen, why, code = insist(o, given.missing or {}, deadline)
	if seen then list, why, code = inventory.make(list_of(o, seen, given.part)) end
	return list, why and "vsphere: " .. why, code
end

return setmetatable({}, { __call = function(_, given)
	local o = read(given)
	return function(question) return discover(o, question or {}) end
end })

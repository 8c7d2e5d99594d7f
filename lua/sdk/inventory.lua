-- sdk.inventory: validates the list of instances that a provider returns. An invalid list is rejected as a whole with
-- the code "parse", or "conflict" if it is complete and lacks this node. A dead instance may share its name or address
-- with a live one, because clouds reuse both.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local net = require "core.net"
local check = require "script.check"
local holes = require "script.holes"
local standby = require "script.standby"
local tables = require "util.tables"
local textfile = require "util.textfile"

---@class sdk.inventory
---@overload fun(t: table): Inventory?, string?, Code?
local inventory = { MAX_INSTANCES = 20000 }

local function bad(fmt, ...)
	return nil, fmt:format(...), "parse"
end

local function too_many()
	return bad("the list exceeds the limit of %d instances; list only the etcd nodes", inventory.MAX_INSTANCES)
end

-- What may be written ---------------------------------------------------------------------------

local LONGEST = 1024 -- bytes of an id, a name, a zone

-- A text of one line that JSON and a log can hold.
local function line(value)
	if type(value) ~= "string" then return "a string" end
	if #value > LONGEST then return ("a string of at most %d bytes"):format(LONGEST) end
	local words = "a single-line string without control characters"
	if value:find "[\r\n]" then return words, nil, check.shown(value) .. " with a line break" end
	if not utf8.len(value) or value:find "%c" then return words end
end

local function lines(value)
	if type(value) ~= "table" then return "a list of names" end
	for key, one in pairs(value) do
		local place = math.type(key) == "integer" and key >= 1 and key <= #value
		if not place then return "a list of names", nil, "the key " .. check.shown(key) end
		if line(one) then return "a list of names", nil, ("%s as item %d"):format(check.shown(one), key) end
	end
	return nil, table.move(value, 1, #value, 1, {})
end

local LATEST = 253402300799 -- Unix time of the end of the year 9999; whoever counts milliseconds is beyond it

local function time(value)
	if check.number(value) or value < 0 or value > LATEST then return "a Unix time, in seconds" end
end

local function ip_address(value)
	local parsed = type(value) == "string" and net.address(value)
	if not parsed then return "an IP address (use addresses.hostname for a host name)" end
	return nil, parsed
end

local function ip_addresses(value)
	local wanted, list = "a list of IP addresses", {}
	if type(value) ~= "table" then return wanted end
	for key in pairs(value) do
		if math.type(key) ~= "integer" or key < 1 or key > #value then return wanted, nil, "the key " .. check.shown(key) end
	end
	for i = 1, #value do
		list[i] = type(value[i]) == "string" and net.address(value[i])
		if not list[i] then return wanted, nil, ("%s as item %d"):format(check.shown(value[i]), i) end
	end
	return nil, list
end

local function host_name(value)
	local url = type(value) == "string" and net.url("http://" .. value .. ":1")
	if not url or url.host == "" then return "a host name" end
	return nil, url.host
end

local function tags(value)
	local words, out = 'a table such as { role = "etcd" }', {}
	if type(value) ~= "table" then return words end
	for key, one in pairs(value) do
		if math.type(key) then return words, nil, check.shown(one) .. " without a key" end
		if type(key) ~= "string" or type(one) == "table" or type(one) == "function" then
			return words, nil, ("%s = %s"):format(check.shown(key), check.shown(one))
		end
		out[key] = one
	end
	return nil, out
end

local STANDBY = "a standby outside the instance list"

-- false: see check_self.
local function self(value)
	if value ~= false then return line(value) end
end

---@type Validator  for the option `desired`
inventory.desired = check.whole(0, 1000000, "a whole number of instances")

local INVENTORY = {
	self = self, instances = { check.table, needed = true }, desired = inventory.desired, forgotten = lines, why = line,
	complete = { check.boolean, default = false }, gone = { check.one_of("dead", "unknown"), default = "unknown" },
	lag = { check.seconds_or_none, default = 0 }, source = { line, default = "inventory" }, size_setting = line,
	former_volumes = lines, scaled_away = lines,
}
local INSTANCE = {
	id = line, name = line, address = ip_address, addresses = check.table, tags = tags, why = line,
	by_hostname = check.boolean, surplus = check.boolean, other_addresses = check.table, address_advice = check.table,
	zone = { line, default = "" }, region = { line, default = "" },
	launched = { time, default = 0 }, since = { time, default = 0 },
	state = { check.one_of("booting", "live", "leaving", "dead", "unknown"), default = "live" },
}
local ADDRESSES = {
	private_v4 = ip_address, private_v6 = ip_address, public_v4 = ip_address, public_v6 = ip_address,
	hostname = host_name,
}
local function by_kind(rule)
	return { private_v4 = rule, private_v6 = rule, public_v4 = rule, public_v6 = rule }
end
local BY_KIND = { other_addresses = by_kind(ip_addresses), address_advice = by_kind(line) }
BY_KIND.address_advice.hostname = line

-- A copy of a table as its fields have it -> copy | nil, message, code; the message begins with `what`
local function read(what, t, fields)
	if type(t) ~= "table" then return bad("%sexpected a table, got %s", what, check.shown(t)) end
	local made, faults = check.fields(t, fields)
	if not faults then return made end
	if what == "" and faults[1].wanted then
		return bad("the provider's result has an invalid field `%s`: %s", faults[1].key, faults[1].why)
	end
	return bad("%s%s", what, check.told(faults[1]))
end

-- The machines ----------------------------------------------------------------------------------

-- How a message begins that is about one machine: with its id, name or address, else with its place in the list.
local function named(i, t)
	local name = type(t) == "table" and (t.id or t.name or t.address)
	return ("instance %s: "):format(not name and i or line(name) and check.shown(name) or name)
end

-- A copy of one instance with every field filled in.  `address` becomes addresses.private_v4 or private_v6.
local function instance(i, t)
	local what = named(i, t)
	local made, why = read(what, t, INSTANCE)
	if not made then return bad("%s", why) end
	made.addresses, why = read(what .. "addresses: ", made.addresses or {}, ADDRESSES)
	if not made.addresses then return bad("%s", why) end
	for key, fields in pairs(BY_KIND) do
		if made[key] then
			made[key], why = read(what .. key .. ": ", made[key], fields)
			if not made[key] then return bad("%s", why) end
			if not next(made[key]) then made[key] = nil end
		end
	end
	if made.address then made.addresses[made.address:find ":" and "private_v6" or "private_v4"] = made.address end
	made.id = made.id or made.name or t.address or ""
	if made.id == "" then return bad("%sthis list entry needs an `id`, `name` or `address` field", what) end
	made.name, made.tags, made.address = made.name or made.id, made.tags or {}, nil
	return made
end

-- Names and addresses are used again in other networks and zones.  A machine that is listed only because it may be a
-- member's, as `why` tells, leaves both to the others.  This machine keeps its own; where it has yet to be found by an
-- address, all do.
local function give_way(instances, mine)
	local names, taken, outside, known = {}, {}, {}, false
	local function note(one)
		names[one.name] = true
		for _, address in pairs(one.addresses) do taken[address] = true end
	end
	for _, one in ipairs(instances) do known = known or one.id == mine end
	for _, one in ipairs(known and instances or {}) do
		local goes = one.why and one.id ~= mine and (one.state == "leaving" or one.state == "unknown")
		if goes then table.insert(outside, one) elseif one.state ~= "dead" then note(one) end
	end
	for _, one in ipairs(outside) do
		if names[one.name] then one.name = one.id end
		for key, address in pairs(one.addresses) do
			if taken[address] then one.addresses[key] = nil end
		end
		note(one)
	end
end

-- No two machines with one id; no two that may be alive with one name or one address.
local function check_twins(instances)
	local ids, names, taken = {}, {}, {}
	for _, one in ipairs(instances) do
		if ids[one.id] then return bad("two instances have the id %q; list each instance once, with a unique id", one.id) end
		ids[one.id] = true
		if one.state ~= "dead" then
			if names[one.name] then
				return bad("instances %s and %s have the same name, %q; give each a unique name",
					names[one.name], one.id, one.name)
			end
			names[one.name] = one.id
			for _, address in pairs(one.addresses) do
				if taken[address] and taken[address] ~= one.id then
					return bad("instances %s and %s have the same address, %s; each running instance needs its own address",
						taken[address], one.id, address)
				end
				taken[address] = one.id
			end
		end
	end
	return true
end

-- Where the user sets `self`, for the sources that have no such option.
local SELF_FIELD = { command = "`self` in the command's JSON output", inventory = "`self` in the inventory" }

-- The id of the one living instance that has an address of a local interface.
local function find_self(instances, setting)
	local here, found = {}, {}
	local local_addresses, why, code = net.interfaces()
	if not local_addresses then return nil, why, code end
	for _, address in ipairs(local_addresses) do
		here[address] = not net.inside(address, "127.0.0.0/8") and address ~= "::1" or nil
	end
	for _, one in ipairs(instances) do
		for _, address in pairs(one.addresses) do
			if one.state ~= "dead" and here[address] and found[#found] ~= one.id then
				found[#found + 1] = one.id
			end
		end
	end
	if #found == 1 then return found[1] end
	if #found > 1 then
		return bad("cannot identify this node: its IP addresses match more than one instance (%s); "
			.. "set %s to this node's instance ID", table.concat(found, ", "), setting)
	end
	return nil, ("no listed instance has one of this node's non-loopback IP addresses; "
		.. (instances[1] and "add this node to the list, in place of any former address, or set %s to its instance ID"
			or "the list is empty, so check what the policy key `discover` selects")):format(setting), "conflict"
end

-- The ids of a list as far as a message can hold them.
local function listed(instances)
	local ids = {}
	for i = 1, math.min(#instances, 5) do ids[i] = instances[i].id end
	local more = #instances - #ids
	return ids[1] and table.concat(ids, ", ") .. (more > 0 and (" and %d more"):format(more) or "") or "no instances"
end

-- By an id, or by an address of a machine that lives.  `false`: this machine need not be one of them, since the
-- list is a part of another.
local function check_self(id, instances, source)
	local setting = SELF_FIELD[source] or "the provider option `self`"
	if id == nil then return find_self(instances, setting) end
	if id == false then return find_self(instances, setting) or false end
	if tables.find(instances, "id", id) then return id end
	local at = type(id) == "string" and net.address(id)
	for _, one in ipairs(at and instances or {}) do
		for _, address in pairs(one.state ~= "dead" and one.addresses or {}) do
			if address == at then return one.id end
		end
	end
	local holders = tables.filter(at and instances or {}, function(one)
		return one.state ~= "dead"
			and tables.any(one.other_addresses or {}, function(list) return tables.contains(list, at) end)
	end)
	if #holders == 1 then return holders[1].id end
	local why = ("this node, %s, is not in the instance list (%s); check %s")
		:format(check.shown(id), listed(instances), SELF_FIELD[source] or "the provider's filter and its option `self`")
	return nil, why, "conflict"
end

-- The instances of a list, checked and sorted by id.
---@param list table
---@param self_id string?  this machine, where it is known
---@return Instance[]|nil, string?, Code?
function inventory.instances(list, self_id)
	if type(list) ~= "table" then return bad("instances: expected a list, got %s", check.shown(list)) end
	if #list > inventory.MAX_INSTANCES then return too_many() end
	local hole = holes.in_list(list, { of_nodes = true })
	if hole then return bad("instances: %s", hole) end
	local out = {}
	for i, t in ipairs(list) do
		local one, why = instance(i, t)
		if not one then return bad("%s", why) end
		out[i] = one
	end
	for key in pairs(list) do
		if math.type(key) ~= "integer" or key < 1 or key > #out then
			return bad("instances: expected a list, got the key %s", check.shown(key))
		end
	end
	table.sort(out, function(a, b) return a.id < b.id end) -- so that a fault has the same words each time
	give_way(out, self_id)
	local fine, why = check_twins(out)
	if not fine then return bad("%s", why) end
	return out
end

-- How many of them are not dead: what a list without a desired size means by itself.
---@param instances Instance[]
---@return integer
function inventory.count(instances)
	local n = 0
	for _, one in ipairs(instances) do
		if one.state ~= "dead" and one.why ~= STANDBY then n = n + 1 end
	end
	return n
end

-- Returns the ID of a standby, after adding it to the instances if it is not one of them.
local function include_standby(instances, given)
	local id = check_self(given, instances)
	if id then return id end
	local own = instance(0, { id = given or "standby", address = given and net.address(given), why = STANDBY })
	table.insert(instances, own)
	return own and own.id
end

---@param t table  as in types.lua; `self` may be left to the local interfaces
---@return Inventory|nil, string?, Code?
function inventory.make(t)
	local made, why = read("", t, INVENTORY)
	if not made then return bad("%s", why) end
	local unlisted = standby.take_unlisted(made.self)
	made.instances, why = inventory.instances(made.instances, made.self or nil)
	if not made.instances then return bad("%s", why) end
	if standby.is_no_node() then
		made.self = check_self(made.self, made.instances) or false
	elseif unlisted then
		made.self = include_standby(made.instances, made.self)
	end
	local code
	made.self, why, code = check_self(made.self, made.instances, made.source)
	-- An empty list is more likely a wrong answer than one without this machine.
	if made.self == nil then return nil, why, made.complete and made.instances[1] and code or "parse" end
	made.self = made.self or nil
	return made
end

-- This machine as the policy has it, for a provider: a part of another list need not have it, and a standby is
-- added to a list that lacks it.
---@param given string?
---@param ask Ask?
---@return string|false|nil  for the field `self` of inventory.make
function inventory.own(given, ask)
	if given == nil and ask and ask.part then return false end
	standby.allow_unlisted(given, ask and ask.standby)
	return given
end

-- What a provider's function returned, whoever made it -> Inventory | nil, message, code
---@param value any  plain, see guarded.plain
function inventory.read(value)
	if type(value) ~= "table" or value.instances == nil then
		return bad("expected a result such as inventory { instances = { { id = ID, address = IP }, ... }, "
			.. "complete = true }, got %s", type(value) == "table" and "a table without `instances`" or check.shown(value))
	end
	local made, why, code = inventory.make(value)
	if not made then return nil, why, code end
	if not made.self then
		return bad("the provider returned `self = false`, but it must list this node and return its instance ID as `self`")
	end
	return made
end

-- Removes the keys whose value is null.
local function filled(t)
	for key, value in pairs(t) do
		if value == json.null then t[key] = nil end
	end
end

---Parses a JSON inventory, or a JSON list of instances or addresses, into a table for inventory.make.
---@param text string
---@return table?, string?, Code?
function inventory.parse(text)
	local normalized, why = textfile.normalize(text, "the instance list")
	if not normalized then return bad("%s", why) end
	if not normalized:find "%S" then return bad "the instance list is empty; it must list every node" end
	local t
	t, why = json.decode(normalized)
	if t == nil then return bad("%s", why) end
	if type(t) ~= "table" then
		local got = t == json.null and "null" or "a " .. type(t)
		return bad("expected a JSON object or list as the instance list, got %s", got)
	end
	if t[1] ~= nil then t = { instances = t } end
	filled(t)
	if type(t.instances) ~= "table" then
		return bad('the JSON lists no instances; expected {"instances": [{"address": "10.0.0.11"}, ...]}')
	end
	if #t.instances > inventory.MAX_INSTANCES then return too_many() end
	for i, one in ipairs(t.instances) do
		if type(one) == "string" then t.instances[i] = { address = one } end
		local parts = type(one) == "table" and { one, one.addresses, one.other_addresses, one.address_advice }
		for _, part in pairs(parts or {}) do
			if type(part) == "table" then filled(part) end
		end
	end
	return t
end

---Parses and validates a JSON inventory. Missing keys are taken from `defaults`.
---@param text string
---@param defaults table
---@return Inventory?, string?, Code?
function inventory.decode(text, defaults)
	local t, why, code = inventory.parse(text)
	if not t then return nil, why, code end
	for key, value in pairs(defaults) do
		if t[key] == nil then t[key] = value end
	end
	return inventory.make(t)
end

---Like error(), for a `self` that is not in the list. A policy for a standby loads nevertheless.
---@type fun(message: string, level: integer)
inventory.reject_unlisted = standby.error_unless

---Registers an offline validation of a provider's input for the `check` command. If it fails with the code "missing",
---the failure is ignored; with "denied" or "conflict" it is a warning; otherwise `check` fails. If it returns an
---inventory, `check` validates the member names and addresses too.
---@param name string  identifies the input, for example by its path
---@param validate DeferredCheck
function inventory.on_check(name, validate)
	require("script.deferred_checks").add(name, validate)
end

local fixed_sizes = setmetatable({}, { __mode = "k" })

---Declares that a provider never lists more than `size` instances, so that `check` can report a larger desired size.
---@param provider function
---@param size integer?
---@return function provider
function inventory.fixed(provider, size)
	fixed_sizes[provider] = size
	return provider
end

---Returns the size that was declared with inventory.fixed.
---@param provider function
---@return integer?
function inventory.fixed_size(provider)
	return fixed_sizes[provider]
end

setmetatable(inventory --[[@as table]], {
	__call = function(_, t)
		if type(t) ~= "table" then error("inventory: expected a table, as in inventory { instances = { ... } }", 2) end
		return inventory.make(t)
	end,
})

return inventory

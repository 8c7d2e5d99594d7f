-- roster.lua - puts what a cloud's API said together into one list of machines, and says whether that is proven to be
-- all of them.  Pure.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local date = require "util.date"
local member_name = require "util.member_name"
local net = require "core.net"
local path = require "cloud.rest.path"
local tables = require "util.tables"

local roster = {}

local text = path.text
local OWN = { booting = "booting", live = "live", leaving = "leaving", dead = "dead", unknown = "unknown" }

-- One machine -------------------------------------------------------------------------------------

-- A field of an item: a place in it, or a function that computes it.
local function value_of(item, wanted, seen)
	if type(wanted) == "function" then return wanted(item, seen.also, seen.here) end
	return wanted and path.get(item, wanted)
end

-- Tags by name; those that are bare words have an empty value.
local function tags_of(value)
	local tags = {}
	for key, one in pairs(type(value) == "table" and value or {}) do
		if math.type(key) and type(one) == "string" then tags[one] = "" end
		if type(key) == "string" and type(one) ~= "table" and type(one) ~= "userdata" then tags[key] = tostring(one) end
	end
	return tags
end

-- The state that a word of the API stands for.  Nothing is known of a word that the table lacks.
local function state_of(o, word)
	if not o.machine.state then return "live" end
	return (o.states or OWN)[word or ""] or "unknown"
end

local function is_ip_address(value)
	return type(value) == "string" and net.address(value) ~= nil
end

-- Stores an address, or a list with the best first.  `advice` marks the choice as a guess.
local function set_address(one, kind, value, advice)
	local list = type(value) == "table" and kind ~= "hostname" and tables.filter(value, is_ip_address) or { text(value) }
	one.addresses[kind] = table.remove(list, 1)
	if not list[1] then return end
	one.other_addresses, one.address_advice = one.other_addresses or {}, one.address_advice or {}
	one.other_addresses[kind], one.address_advice[kind] = list, advice
end

-- An item -> as inventory {} takes it | nil, what is wrong
local function machine(o, item, seen)
	local function get(key) return value_of(item, o.machine[key], seen) end
	local id = text(get "id") or text(get "name")
	if not id then
		return nil, "the API returned an instance without an ID or name; in a custom provider, check the JSON paths "
			.. "`machine.id` and `machine.name`"
	end
	local launched = get "launched"
	local one = {
		id = id, name = text(get "name") or id, zone = text(get "zone"), region = text(get "region"), addresses = {},
		launched = type(launched) == "number" and launched or date.parse(text(launched) or "") or 0,
		tags = tags_of(get "tags"), state = state_of(o, get "state"),
	}
	for _, key in ipairs(check.address_keys) do set_address(one, key, get(key)) end
	return one
end

-- Who is who --------------------------------------------------------------------------------------

local function includes(addresses, address)
	local canonical = net.address(address) or address
	return tables.any(addresses, function(its) return its == address or net.address(its) == canonical end)
end

local function has_other_address(one, address)
	return tables.any(one.other_addresses or {}, function(list) return includes(list, address) end)
end

local function is(one, who)
	return who ~= nil and (one.id == who or one.name == who or includes(one.addresses, who))
end

-- Whether this machine may be the member's: it has its name, its id is in it, or it is at its address.
local function is_member(one, member)
	if member.name ~= "" and (member.name == one.name or member.name == one.id) then return true end
	local instance = { has_address = next(one.addresses) ~= nil }
	if member_name.contains(member.name, one.id, instance) then return true end
	if not instance.has_address and member_name.contains(member.name, one.name, instance) then return true end
	for _, url in ipairs(member.peer_urls or {}) do
		local parsed = net.url(url)
		if parsed and (includes(one.addresses, parsed.host) or has_other_address(one, parsed.host)) then return true end
	end
	return false
end

local function wanted(one, seen)
	return tables.any(seen.missing, function(member) return is_member(one, member) end) or is(one, seen.self)
end

-- The list ----------------------------------------------------------------------------------------

-- Why a machine that runs does not belong to the others.
local function why_not(o, why)
	if why then return why end
	local words = {}
	for _, key in ipairs(tables.sorted(o.select or {})) do words[#words + 1] = key .. ": " .. tostring(o.select[key]) end
	return ("does not match the provider's filter (%s)"):format(table.concat(words, ", "))
end

-- The same machine once more: Kubernetes lists one by each of its addresses, and a page may repeat what the page before
-- had -> true | nil, why it is another
local function complete(known, one)
	for key, address in pairs(one.addresses) do
		if (known.addresses[key] or address) ~= address and not has_other_address(known, address) then
			return nil, ("the API returned a duplicate instance ID %s (addresses %s and %s); each instance needs a unique ID")
				:format(one.id, known.addresses[key], address)
		end
		known.addresses[key] = known.addresses[key] or address
	end
	return true
end

-- Adds the items: those that belong, and of the others those that somebody asks for -> true | nil, what is wrong.
-- Where a function says who belongs, the selection only spares us most of those that do not.
local function add(o, list, items, seen, selected)
	for _, item in ipairs(items) do
		local one, why = machine(o, item, seen)
		if not one then return nil, why end
		local belongs = selected
		if o.belongs then belongs, why = o.belongs(item, seen.also, seen.here, selected) end
		local known = list.by_id[one.id]
		if not selected then list.met[one.id] = true end
		if known and belongs then
			local same, twin = complete(known, one)
			if not same then return nil, twin end
		elseif not known and (belongs or wanted(one, seen)) then
			if not belongs and one.state ~= "dead" then one.state, one.why = "leaving", why_not(o, why) end
			list.by_id[one.id] = one
			table.insert(list.instances, one)
		end
	end
	return true
end

-- Returns the name of the first instance that must be in the list, but is not.
local function first_unlisted(o, list, seen)
	for _, name in ipairs(o.expected and o.expected(seen.also, seen.here) or {}) do
		if not tables.find(list.instances, "name", name) then return name end
	end
end

-- What shows that some are missing, nil when nothing does.
local function doubt_of(o, list, seen)
	local name = first_unlisted(o, list, seen)
	if name then return ("instance %s is in the instance group but the API does not list it yet"):format(name) end
	for _, one in ipairs(list.instances) do
		local runs = one.state == "booting" or one.state == "live"
		if runs and next(one.addresses) == nil then return ("instance %s has no address yet"):format(one.name) end
	end
	return o.doubt and o.doubt(seen.also, seen.here) or nil
end

-- What shows that the list of all machines was none: it lacks one of those that were selected, the first `count`.
local function missed(list, count)
	for i = 1, count do
		local one = list.instances[i]
		if not list.met[one.id] then
			return ("two API responses disagree on whether instance %s exists, which is usually temporary"):format(one.name)
		end
	end
end

-- Members of whom no machine there has the name or the address.  This machine may have got its address from one that
-- is gone.
local function forgotten(list, seen, mine)
	local names = {}
	for _, member in ipairs(seen.missing) do
		local found = member.name == ""
		for _, one in ipairs(list.instances) do
			found = found or is_member(one, one.id == mine and { name = member.name } or member)
		end
		if not found then table.insert(names, member.name) end
	end
	table.sort(names)
	return names
end

-- The list so far lacks this machine, or one that must be in it: all have to be asked for.
---@return boolean
function roster.lacks(o, items, seen)
	local list = { instances = {}, by_id = {} }
	if not add(o, list, items, seen, true) then return false end
	local mine = seen.self == nil or tables.any(list.instances, function(one) return is(one, seen.self) end)
	return first_unlisted(o, list, seen) ~= nil or not mine
end

-- What inventory {} takes | nil, what is wrong.
---@param o table            as in provider.json
---@param chosen table[]     items that the selection gave
---@param all table[]?       every machine's, where they were asked for
---@param seen rest.Listing
---@param doubt string?      what shows that an answer was not whole
---@return table|nil, string?
function roster.of(o, chosen, all, seen, doubt)
	local list = { instances = {}, by_id = {}, met = {} }
	local fine, why = add(o, list, chosen, seen, true)
	local count = #list.instances
	if fine then fine, why = add(o, list, all or {}, seen, false) end
	if not fine then return nil, why end
	doubt = doubt or all and missed(list, count) or doubt_of(o, list, seen)
	local mine -- the first, since another network may have a machine of this name or address
	for _, one in ipairs(list.instances) do mine = mine or is(one, seen.self) and one.id or nil end
	local deleted = o.gone == "dead" and (all or not o.select) and forgotten(list, seen, mine) or nil
	if not doubt and seen.inconclusive and deleted and deleted[1] then
		doubt = ("the instance of member %s is not listed but may still exist, because %s")
			:format(deleted[1], seen.inconclusive)
	end
	if deleted and (seen.incomplete or seen.inconclusive) then deleted = {} end
	local desired = o.desired
	if type(desired) == "function" then desired = math.tointeger(desired(seen.also, seen.here)) end
	return {
		self = mine or seen.self, instances = list.instances, desired = desired, complete = not doubt, why = doubt,
		gone = "unknown", forgotten = deleted, lag = o.lag or 15, source = o.what,
		former_volumes = o.former_volumes and o.former_volumes(seen.also, seen.here),
		scaled_away = o.scaled_away and o.scaled_away(seen.also, seen.here, seen.missing),
	}
end

return roster

-- Discovers instances from a list in the policy, or from a file that is read again on every reconcile pass.
--
--	static { "10.0.0.11", "etcd-2.example.com", { id = "c", address = "10.0.0.13", state = "dead" } }
--	static { file = "/etc/etcd-nodes.json", self = "10.0.0.11" }
--
-- The file holds a JSON inventory, a JSON list like the one above, or one address or host name per line.
-- SPDX-License-Identifier: MIT
local inventory = require "sdk.inventory"
local options = require "sdk.options"

local function list_entry(value)
	if type(value) ~= "string" and type(value) ~= "table" then return "an address, a host name or a table" end
end

local OPTIONS = { list_entry, self = options.text, desired = inventory.desired, file = options.text }

local function copy(t)
	local result = {}
	for key, value in pairs(t) do result[key] = value end
	return result
end

-- A mistyped IP address, such as 10.0.0.256, must not pass as a host name.
local function is_host_name(address)
	return type(address) == "string" and address:find "^[%w_.-]+$" and address:find "%a"
		and not address:find "^%d+%.%d+%.%d+%.[^.]*$"
end

---Converts list entries to instances. Also returns whether any of them has a host name as its address.
---@return table[], boolean
local function to_instances(entries)
	local instances, has_names = {}, false
	for key, entry in pairs(entries) do
		local instance = type(entry) == "string" and { address = entry } or type(entry) == "table" and copy(entry) or entry
		if type(instance) == "table" and is_host_name(instance.address) and type(instance.addresses or {}) == "table" then
			instance.id = instance.id or instance.name or instance.address
			instance.addresses = copy(instance.addresses or {})
			instance.addresses.hostname, instance.address, instance.by_hostname = instance.address, nil, true
			has_names = true
		end
		instances[key] = instance
	end
	return instances, has_names
end

---Returns a copy of a listing with this provider's defaults, and whether it uses host names.
local function with_defaults(listing, o)
	local full = { self = o.self, desired = o.desired, complete = true, gone = "dead", lag = 0, source = "static" }
	for key, value in pairs(listing) do full[key] = value end
	local has_names
	full.instances, has_names = to_instances(listing.instances)
	return full, has_names
end

---(waits) Reads the file in a child process: a hung network mount must not keep intact data from starting.
---@return table?, string?, Code?
local function read_listing(path)
	local text, message, code = require("sdk.subprocess").call(path, require("sdk.textfile").read, path)
	if not text then return nil, "static: " .. message, code end
	local listing = { instances = {} } ---@type table?
	if text:find "^%s*[%w:#]" then
		for line in text:gsub("#[^\n]*", ""):gmatch "%S[^\n]*" do
			if #listing.instances > inventory.MAX_INSTANCES then break end -- enough to be refused
			table.insert(listing.instances, line:match "^.*%S")
		end
	else
		listing, message, code = inventory.parse(text)
	end
	if not listing then return nil, ("static: %s: %s"):format(path, message), code end
	return listing
end

local ONE_EACH = 'several addresses are in one string; write one string for each, as in { "10.0.0.11", "10.0.0.12" }'

local function is_several(address)
	return type(address) == "string" and address:find "[^,;%s][,;%s]+[^,;%s]"
end

local function make_inventory(listing, o)
	local result, message, code = inventory.make(listing)
	for _, instance in ipairs(result and {} or listing.instances) do
		if not o.file and type(instance) == "table" and is_several(instance.address) then message = ONE_EACH end
	end
	if not result then return nil, ("static: %s%s"):format(o.file and o.file .. ": " or "", message), code end
	result.desired = result.desired or inventory.count(result.instances)
	return result
end

local function discover(given, o, ask)
	local listing, has_names = with_defaults(given, o)
	if has_names then require("providers.static.hostnames").locate(listing) end
	listing.self = inventory.own(listing.self, ask)
	return make_inventory(listing, o)
end

---Validates a listing offline, on a host that need not be in it.
local function validate(given, o, ask)
	local listing = with_defaults(given, o)
	listing.self = listing.self and inventory.own(listing.self, ask) or false
	return make_inventory(listing, o)
end

local function from_file(o)
	local function read_then(use, ask)
		local listing, message, code = read_listing(o.file)
		if not listing then return nil, message, code end
		return use(listing, o, ask)
	end
	inventory.on_check(o.file, function(ask) return read_then(validate, ask) end)
	return function(ask) return read_then(discover, ask) end
end

return setmetatable({}, {
	__call = function(_, given)
		if is_several(given) then error("static: " .. ONE_EACH, 2) end
		local o = options.read("static", given, OPTIONS)
		if o.file and o[1] then error("static: set either `file = PATH` or a list of instances, not both", 2) end
		if o.file then return from_file(o) end
		if not o[1] then error('static: the list of instances is empty; list the nodes, as in static { "10.0.0.11" }', 2) end
		local listing = { instances = table.move(o, 1, #o, 1, {}) }
		local valid, message, code = validate(listing, o)
		if code == "conflict" and o.self then
			inventory.reject_unlisted(("static: self = %q is not in the list; set `self` to the id or address of this "
				.. "node's entry"):format(o.self), 2)
			valid, message = validate(listing, {})
		end
		if not valid then error(message, 2) end
		inventory.on_check("static " .. valid.instances[1].id, function() return valid end)
		return inventory.fixed(function(ask) return discover(listing, o, ask) end, inventory.count(valid.instances))
	end,
})

-- identity.lua - the names and URLs of this machine and of the others, by the policy's etcd.name, etcd.address, ports
-- and schemes.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local net = require "core.net"
local guarded = require "script.guarded"
local private = require "util.private"
local tables = require "util.tables"

local identity = {}

local as_listed = private() -- by instance: `addresses`, before a variant replaced them

local function bad(fmt, ...)
	return nil, fmt:format(...), "parse"
end

-- A setting in a message: where it is written, if that is known.
local function named(what, value)
	return type(value) == "function" and ("%s (%s)"):format(what, guarded.where(value)) or what
end

-- A setting that is a value, or a function of the instance.
local function setting(what, value, instance)
	if type(value) ~= "function" then return value end
	return guarded.pure(named(what, value), value, instance)
end

local function member_name(policy, inventory, instance)
	local given, name, why, code = policy.etcd.name, instance.name, nil, nil
	if type(given) == "function" then
		name, why, code = setting("etcd.name", given, instance)
	elseif instance.id == inventory.self then
		name = given or name
	end
	if name == nil and why then return nil, why, code end
	local wanted = check.member_name(name)
	if wanted then
		return bad("instance %s: invalid member name: expected %s, got %s; rename the instance or correct the policy key %s",
			instance.id, wanted, check.shown(name), named("etcd.name", given))
	end
	return name
end

local function inside(instance, cidr)
	for _, key in ipairs(check.address_keys) do
		local address = instance.addresses[key]
		if address and net.inside(address, cidr) then return address end
	end
end

-- The address of an instance; nil alone when it has none.
local function address_of(policy, instance)
	local wanted = policy.etcd.address
	if type(wanted) == "function" then
		local address, why, code = setting("etcd.address", wanted, instance)
		local usable = type(address) == "string" and pcall(net.join, "http", address, 1)
		if address == nil or usable then return address, why, code end
		return bad("%s: the function must return an IP address or host name for instance %s, got %s",
			named("etcd.address", wanted), instance.id, check.shown(address))
	end
	if instance.by_hostname then return instance.addresses.hostname end
	if wanted:find "/" then return inside(instance, wanted) end
	return instance.addresses[wanted]
end

-- Returns the `address` of an instance and its `peer` and `client` URLs; nil alone when it has no address.
local function urls_of(policy, instance)
	local address, why, code = address_of(policy, instance)
	if not address then return nil, why, code end
	local set = policy.etcd
	local fine, peer = pcall(net.join, set.peer_scheme, address, set.peer_port)
	if fine then return { address = address, peer = peer, client = net.join(set.scheme, address, set.client_port) } end
	return bad("instance address %s is not a valid IP address or host name; correct it at the provider, or select another "
		.. "address with the policy key etcd.address",
		check.shown(address))
end

-- Writes etcd_name, peer_url and client_url into one instance.
local function derive_one(policy, inventory, instance)
	local name, urls, why, code
	name, why, code = member_name(policy, inventory, instance)
	if not name then return nil, why, code end
	instance.etcd_name = name
	urls, why, code = urls_of(policy, instance)
	if why then return nil, why, code end
	if urls then instance.peer_url, instance.client_url = urls.peer, urls.client end
	return true
end

local function is_taken(inventory, variant)
	return tables.any(inventory.instances, function(other)
		return other.id ~= variant.id and other.state ~= "dead" and other.peer_url == variant.peer_url
	end)
end

---Returns copies of an instance that has other addresses, one for each address that the policy can use, in the
---provider's order of preference. Each copy has its own `addresses`, name and URLs.
---@param policy Policy
---@param inventory Inventory
---@param instance Instance
---@return Instance[]
function identity.variants(policy, inventory, instance)
	if not instance.other_addresses then return {} end
	local variants, listed = {}, as_listed(instance).addresses or instance.addresses
	local function add(kind, address)
		local variant = tables.copy(instance)
		variant.addresses, variant.peer_url, variant.client_url = tables.copy(listed), nil, nil
		if kind then variant.addresses[kind] = address end
		local usable = derive_one(policy, inventory, variant) and variant.peer_url
		if usable and not (kind and is_taken(inventory, variant)) then table.insert(variants, variant) end
	end
	add()
	for _, kind in ipairs(check.address_keys) do
		for _, address in ipairs(listed[kind] and instance.other_addresses[kind] or {}) do
			if address ~= listed[kind] then add(kind, address) end
		end
	end
	return variants
end

---Gives an instance the addresses, name and URLs of one of its variants.
---@param instance Instance
---@param variant Instance
---@return boolean moved
function identity.adopt(instance, variant)
	local moved = instance.peer_url ~= variant.peer_url
	as_listed(instance).addresses = as_listed(instance).addresses or instance.addresses
	instance.addresses, instance.peer_url, instance.client_url = variant.addresses, variant.peer_url, variant.client_url
	if moved then instance.etcd_name = variant.etcd_name end -- otherwise it may be a name from the roll call
	return moved
end

-- Writes etcd_name, peer_url and client_url into every instance.  No two that may be alive share a
-- name or an address.  A dead one may have neither any more: clouds take tags and host names away.
---@param policy Policy
---@param inventory Inventory
---@return true|nil, string?, Code?
function identity.derive(policy, inventory)
	local names, taken = {}, {}
	for _, instance in ipairs(inventory.instances) do
		local fine, why, code = derive_one(policy, inventory, instance)
		local variant = not instance.peer_url and identity.variants(policy, inventory, instance)[1]
		if variant then
			identity.adopt(instance, variant)
		elseif not fine and instance.state ~= "dead" then
			return nil, why, code
		end
		if instance.state ~= "dead" then
			local name, peer = instance.etcd_name, instance.peer_url
			if names[name] then
				return bad("instances %s and %s have the same name, %q, but etcd member names must be unique; rename one instance, "
					.. "or make the policy key etcd.name a function that returns unique names", names[name], instance.id, name)
			elseif peer and taken[peer] then
				return bad("instances %s and %s have the same peer URL, %s. Remove the duplicate at the provider, or select "
					.. "another address with the policy key `etcd.address`", taken[peer], instance.id, peer)
			end
			names[name] = instance.id
			if peer then taken[peer] = instance.id end
		end
	end
	return true
end

---Returns whether neither the provider nor the policy gives another instance a name other than its address.
---@param policy Policy
---@param instance Instance
---@return boolean
function identity.is_unnamed(policy, instance)
	for _, address in pairs(type(policy.etcd.name) ~= "function" and instance.addresses or {}) do
		if address == (net.address(instance.name) or instance.name:lower()) then return true end
	end
	return false
end

-- Whether the address is one of this machine's own; 127/8 always is.
---@param address string?
---@return boolean
function identity.is_local(address)
	if not address then return false end
	if net.inside(address, "127.0.0.0/8") then return true end
	return tables.contains(net.interfaces(), address)
end

---Returns whether other hosts can use an address, unlike a loopback or link-local one.
---@param address string
---@return boolean
function identity.is_reachable(address)
	return not (net.inside(address, "127.0.0.0/8") or net.inside(address, "169.254.0.0/16")
		or address == "::1" or net.inside(address, "fe80::/10"))
end

-- Who this machine is.  Without an inventory: what the policy alone can say.
---@param policy Policy
---@param inventory Inventory?
---@return Me|nil, string?, Code?
function identity.me(policy, inventory)
	local set = policy.etcd
	local me = { peer_urls = {}, client_urls = {}, token = "" }
	if type(set.name) == "string" then me.name = set.name end
	if type(set.token) == "string" then me.token = set.token end
	if not inventory then return me end
	local mine = tables.find(inventory.instances, "id", inventory.self) --[[@as Instance]]
	local urls, why, code
	me.id = mine.id
	me.name, why, code = member_name(policy, inventory, mine)
	if not me.name then return nil, why, code end
	me.token, why, code = setting("etcd.token", set.token, mine)
	if me.token == nil and why then return nil, why, code end
	local wanted = check.text(me.token)
	if wanted then return bad("%s: expected %s, got %s", named("etcd.token", set.token), wanted, check.shown(me.token)) end
	urls, why, code = urls_of(policy, mine)
	if why then return nil, why, code end
	if not urls then return me end
	me.address, me.peer_urls, me.client_urls = urls.address, { urls.peer }, { urls.client }
	if not net.address(me.address) then me.own = mine.addresses.private_v4 or mine.addresses.private_v6 end
	return me
end

-- Listening -------------------------------------------------------------------------------------

-- The address to listen at: etcd does not accept host names there.
local function own(facts)
	local address = facts.me.address
	return net.address(address) and address or facts.me.own or "0.0.0.0"
end

local function is_loopback(host)
	return host == "::1" or host == "localhost" or net.address(host) and net.inside(host, "127.0.0.0/8")
end

-- -> URLs for peers, URLs for clients
function identity.listen(policy, facts)
	local set, here = policy.etcd, own(facts)
	local wanted = set.listen
	local host = here
	if wanted == "any" then
		local _, family = net.address(here)
		host = family == 6 and "::" or "0.0.0.0"
	elseif type(wanted) == "string" then
		host = wanted
	end
	local peers = { net.join(set.peer_scheme, host, set.peer_port) }
	local clients = { net.join(set.scheme, host, set.client_port) }
	if type(wanted) ~= "string" and not is_loopback(here) and here ~= "0.0.0.0" then
		clients[2] = net.join(set.scheme, "127.0.0.1", set.client_port)
	end
	if type(wanted) == "table" then
		peers, clients = wanted.peer or peers, wanted.client or clients
	end
	return peers, clients
end

-- Where this machine itself asks its etcd as a client: by the URL that the others have, unless etcd will not listen
-- there, as where clients are served on 127.0.0.1 alone.
---@param policy Policy
---@param facts Facts
---@return string?
function identity.own_client(policy, facts)
	local known, listen = facts.me.client_urls[1], policy.etcd.listen
	local own_url, served = known and net.url(known), type(listen) == "table" and listen.client
	if not own_url or not served or not identity.is_local(own_url.host) then return known end
	for _, one in ipairs(served) do
		local its = net.url(one)
		local heard = its.host == own_url.host or its.host == "0.0.0.0" or its.host == "::"
		if heard and its.port == own_url.port then return known end
	end
	return served[1]
end

-- URLs at other addresses of this machine by which its member is listed.  The others dial them until the member is
-- updated, though by the policy its etcd is elsewhere now, in a second network, say.
---@param facts Facts
---@param listed string[]  the member's peer URLs
---@return string[]
function identity.still_dialled(facts, listed)
	local mine, urls = {}, {}
	for _, address in ipairs(facts.me.addresses or {}) do mine[address] = identity.is_local(address) end
	mine[own(facts)] = nil
	local resolved = facts.inventory and facts.inventory.resolved or {}
	for _, text in ipairs(listed) do
		local its = net.url(text)
		for _, address in ipairs(its and (resolved[its.host] or { its.host }) or {}) do
			if mine[address] then urls[#urls + 1] = net.join(its.scheme, address, its.port) end
		end
	end
	return urls
end

-- The URL at which the roll call is answered: of those at which this machine's etcd will listen for its peers, the one
-- that the others know, else the first that can be reached from outside.  Where etcd will listen at every address, this
-- is the machine's own peer URL, if the address is local.
---@param policy Policy
---@param facts Facts
---@return string
function identity.peer_listen(policy, facts)
	local mine, outside = facts.me.peer_urls[1], nil
	if policy.etcd.listen == "any" and identity.is_local(facts.me.address) then return mine end
	local peers = identity.listen(policy, facts)
	for _, one in ipairs(peers) do
		if mine and net.same(one, mine) then return one end
		outside = outside or not is_loopback(net.url(one).host) and one
	end
	return outside or peers[1]
end

return identity

-- Keeps each instance at the address that its member uses, whichever address the provider prefers. Pure.
--
-- Invariant: an instance gets an address that its member does not use only if it no longer has the member's address,
-- or if the policy excludes that address.
-- SPDX-License-Identifier: MIT
local identity = require "facts.identity"
local net = require "core.net"
local tables = require "util.tables"

local member_addresses = {}

---@alias Advertised {name: string?, peer_urls: string[], client_urls: string[]?}

---Returns the hosts in the members' peer and client URLs, as a set.
---@param members Advertised[]
---@return table<string, true>
function member_addresses.hosts(members)
	local hosts = {}
	for _, member in ipairs(members) do
		for _, urls in ipairs { member.peer_urls, member.client_urls } do
			for _, text in ipairs(urls) do
				local url = net.url(text)
				if url then hosts[url.host] = true end
			end
		end
	end
	return hosts
end

-- Behind a host name, the variants differ in the address that etcd listens on.
local function score(variant, hosts)
	local host = assert(net.url(variant.peer_url)).host
	local listens = not net.address(host) and (variant.addresses.private_v4 or variant.addresses.private_v6)
	return (hosts[host] and 2 or 0) + (hosts[listens] and 1 or 0)
end

local function best(variants, hosts)
	local chosen = variants[1]
	for _, variant in ipairs(variants) do
		if score(variant, hosts) > score(chosen, hosts) then chosen = variant end
	end
	return chosen
end

-- A floating address can be on one instance and belong to the member of another, so a name counts first.
local function members_of(variants, inventory, members)
	local named = tables.filter(members, function(member) return tables.find(variants, "etcd_name", member.name) end)
	return named[1] and named
		or tables.filter(members, function(member) return not tables.find(inventory.instances, "etcd_name", member.name) end)
end

---Gives each instance that has other addresses the best one that its member uses, or else the provider's choice.
---@param policy Policy
---@param inventory Inventory
---@param members Advertised[]
---@param own table<string, true>?  the hosts that this node uses; by default, `members` show them
---@return boolean changed
function member_addresses.retain(policy, inventory, members, own)
	local changed = false
	for _, instance in ipairs(inventory.instances) do
		local variants = identity.variants(policy, inventory, instance)
		if variants[1] then
			local hosts = instance.id == inventory.self and own
				or member_addresses.hosts(members_of(variants, inventory, members))
			changed = identity.adopt(instance, best(variants, hosts)) or changed
		end
	end
	return changed
end

---Returns a warning if the URLs of a new member would depend on a provider's guess, which the policy does not settle.
---@param policy Policy
---@param inventory Inventory
---@return string?
function member_addresses.guess(policy, inventory)
	for _, instance in ipairs(inventory.instances) do
		local variants = instance.state == "live" and identity.variants(policy, inventory, instance) or {}
		for _, variant in ipairs(variants) do
			local host = assert(net.url(variants[1].peer_url)).host
			local replaced = variant.peer_url ~= variants[1].peer_url
				and not tables.any(variant.addresses, function(address) return address == host end)
			for kind, advice in pairs(replaced and instance.address_advice or {}) do
				local first, other = variants[1].addresses[kind], variant.addresses[kind]
				if first ~= other then
					return ("instance %s has no primary address, so the choice of %s rather than %s for a new member is a "
						.. "guess; %s"):format(instance.name, first, other, advice)
				end
			end
		end
	end
end

return member_addresses

-- Keeps each instance at the address that its member uses, whichever address the provider prefers. Pure.
--
-- Invariant: an instance gets an address that its member does not use only if it no longer has the member's address,
-- or if the policy excludes that address. An instance without a member follows the others to their network.
-- SPDX-License-Identifier: MIT
local identity = require "facts.identity"
local net = require "core.net"
local tables = require "util.tables"

local member_addresses = {}

local LONGEST_PREFIX = { [4] = 24, [6] = 64 } -- addresses that share more bits count as one network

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

local function host_of(instance)
	return assert(net.url(instance.peer_url)).host
end

-- Behind a host name, the variants differ in the address that etcd listens on.
local function score(variant, hosts, resolved)
	local host = host_of(variant)
	local listens = not net.address(host) and (variant.addresses.private_v4 or variant.addresses.private_v6)
	return (hosts[host] and 4 or 0) + (tables.contains(resolved[host], listens) and 2 or 0) + (hosts[listens] and 1 or 0)
end

-- Returns the first of the variants with the most evidence, or nil if there is none.
local function in_use(variants, hosts, resolved)
	local chosen, best = nil, 0
	for _, variant in ipairs(variants) do
		local points = score(variant, hosts, resolved)
		if points > best then chosen, best = variant, points end
	end
	return chosen
end

-- Returns the length of the prefix that an address shares with a host, and whether they count as one network.
local function common_bits(address, host)
	local _, family = net.address(address)
	local bits, longest = 0, LONGEST_PREFIX[family] or 0
	while bits < longest and net.inside(host, address .. "/" .. bits + 1) do bits = bits + 1 end
	return bits, bits == longest
end

-- Returns the first of the variants that are nearest to all of these hosts.
local function nearest(variants, hosts)
	local chosen, best = nil, -1
	for _, variant in ipairs(variants) do
		local least = math.maxinteger
		for host in pairs(hosts) do least = math.min(least, (common_bits(host_of(variant), host))) end
		if least > best then chosen, best = variant, least end
	end
	return chosen
end

---Returns the members that may run on an instance: those with its name, or else those with no listed instance's name.
---A floating address can be on one instance and belong to the member of another, so addresses do not count.
---@param variants Instance[]
---@param inventory Inventory
---@param members Advertised[]
---@return Advertised[], boolean by_name
function member_addresses.members_of(variants, inventory, members)
	local named = tables.filter(members, function(member) return tables.find(variants, "etcd_name", member.name) end)
	if named[1] then return named, true end
	local function is_unmatched(member) return not tables.find(inventory.instances, "etcd_name", member.name) end
	return tables.filter(members, is_unmatched), false
end

---Gives each instance that has other addresses the best one that its member uses.
---@param policy Policy
---@param inventory Inventory
---@param members Advertised[]
---@param own table<string, true>?  the hosts that this node uses; by default, `members` show them
---@param resolved table<string, string[]>?  the addresses of the host names in the instances' URLs
---@return boolean changed
function member_addresses.retain(policy, inventory, members, own, resolved)
	local changed, memberless, on_primary, on_secondary = false, {}, false, false
	for _, instance in ipairs(inventory.instances) do
		local variants = identity.variants(policy, inventory, instance)
		local used = variants[1] and in_use(variants, instance.id == inventory.self and own
			or member_addresses.hosts((member_addresses.members_of(variants, inventory, members))), resolved or {})
		if used then
			local _, same_network = common_bits(host_of(used), host_of(variants[1]))
			if same_network then on_primary = true else on_secondary = true end
			changed = identity.adopt(instance, used) or changed
		elseif variants[1] then
			table.insert(memberless, instance)
		end
	end
	-- If the members are on a secondary network, firewalls and certificates may permit only that one.
	local hosts = on_secondary and not on_primary and member_addresses.hosts(members) or {}
	for _, instance in ipairs(memberless) do
		local variant = nearest(identity.variants(policy, inventory, instance), hosts)
		changed = variant and identity.adopt(instance, variant) or changed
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
			local host = host_of(variants[1])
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

-- Ranks the addresses that VMware Tools report for a VM. vSphere lists NICs and their addresses in no fixed order, so
-- the ranking does not depend on it. Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local tables = require "util.tables"

local addresses = {}

local HOST_ONLY = { "127.0.0.1/32", "169.254.0.0/16", "::1/128", "fe80::/10" }
local DOCKER_RANGE, DOCKER_GATEWAY, DOCKER_MAC = "172.17.0.0/16", "172.17.0.1", "^02:42:"
local USABLE = tables.set "preferred deprecated unknown" -- unlike "duplicate" or "tentative"

-- Ranks, best first.
local PRIMARY, PRIMARY_NIC, OTHER_NIC, NO_NIC, DOCKER, FLOATING = 1, 2, 3, 4, 5, 6

---@class vsphere.Candidate
---@field address string
---@field kind "private_v4"|"private_v6"
---@field rank integer
---@field device number  the key of its virtual NIC; negative for a bridge or bond inside the guest

local function entries_of(nic)
	local entries, detailed = {}, nic.ipConfig and nic.ipConfig.ipAddress or {}
	for _, entry in ipairs(detailed) do
		local address = USABLE[entry.state or "unknown"] and net.address(entry.ipAddress or "")
		entries[#entries + 1] = address and { address = address, prefix = math.tointeger(entry.prefixLength) } or nil
	end
	for _, text in ipairs(detailed[1] and {} or nic.ipAddress) do
		entries[#entries + 1] = net.address(text) and { address = net.address(text) } or nil
	end
	return entries
end

-- kube-vip and keepalived add a single address to the subnet of the NIC's own one.
local function is_floating(entry, entries)
	return entry.prefix == (entry.address:find ":" and 128 or 32) and tables.any(entries, function(other)
		return other.prefix and other.prefix < entry.prefix
			and net.inside(entry.address, other.address .. "/" .. other.prefix)
	end)
end

local function rank_of(entry, entries, primary, network)
	if is_floating(entry, entries) then return FLOATING end
	if entry.address == primary and primary ~= DOCKER_GATEWAY then return PRIMARY end
	if not network and net.inside(entry.address, DOCKER_RANGE) then return DOCKER end
	return tables.find(entries, "address", primary) and PRIMARY_NIC or OTHER_NIC
end

-- Returns the addresses that `network` permits, in vSphere's order.
---@return vsphere.Candidate[]
local function candidates(values, network)
	local cidr = network and net.inside("127.0.0.1", network) ~= nil and network
	local primary, found, inner, on_nic = net.address(values["guest.ipAddress"] or ""), {}, {}, {}
	local function add(list, address, rank, device)
		if tables.any(HOST_ONLY, function(range) return net.inside(address, range) end) then return end
		if cidr and not net.inside(address, cidr) or tables.find(list, "address", address) then return end
		table.insert(list,
			{ address = address, kind = address:find ":" and "private_v6" or "private_v4", rank = rank, device = device })
	end
	for _, nic in ipairs(type(values["guest.net"]) == "table" and values["guest.net"].GuestNicInfo or {}) do
		local entries, device = entries_of(nic), tonumber(nic.deviceConfigId) or 0
		local permitted = not (nic.macAddress or ""):find(DOCKER_MAC)
			and (cidr or device >= 0 and (not network or nic.network == network))
		for _, entry in ipairs(entries) do
			on_nic[entry.address] = true
			local rank = permitted and rank_of(entry, entries, primary, network)
			if rank then add(device < 0 and inner or found, entry.address, rank, device) end
		end
	end
	if primary and not on_nic[primary] and (cidr or not network and not net.inside(primary, DOCKER_RANGE)) then
		add(found, primary, NO_NIC, 0)
	end
	return found[1] and found or inner
end

local function precedes(a, b)
	if a.rank ~= b.rank then return a.rank < b.rank end
	if a.device ~= b.device then return a.device < b.device end
	if #a.address ~= #b.address then return #a.address < #b.address end
	return a.address < b.address
end

---Returns a VM's addresses of each kind, best first. If several are equally good, also returns those; IPv6 addresses
---count for that only on a VM without IPv4.
---@param values table  properties by path
---@param network string?  a CIDR, or the name of a vSphere network
---@return table<string, string[]>, string[]?
function addresses.ranked(values, network)
	local all, ranked, tied = candidates(values, network), {}, {}
	table.sort(all, precedes)
	local best = tables.find(all, "kind", "private_v4") or all[1]
	for _, candidate in ipairs(all) do
		ranked[candidate.kind] = ranked[candidate.kind] or {}
		table.insert(ranked[candidate.kind], candidate.address)
		if candidate.kind == best.kind and candidate.rank == best.rank then table.insert(tied, candidate.address) end
	end
	return ranked, tied[2] and tied
end

---Returns the first listed address of each kind, with Docker's range last. This is for scripts that report one address
---per VM: nothing would keep their members in place if it changed.
---@param values table
---@param network string?
---@return {private_v4: string?, private_v6: string?}
function addresses.first(values, network)
	local first, last_resort = {}, nil
	for _, candidate in ipairs(candidates(values, network)) do
		if not network and net.inside(candidate.address, DOCKER_RANGE) then
			last_resort = last_resort or candidate.address
		else
			first[candidate.kind] = first[candidate.kind] or candidate.address
		end
	end
	first.private_v4 = first.private_v4 or last_resort
	return first
end

return addresses

-- Discovers the Hetzner Cloud servers that have all of the given labels.
--
--	hetzner.labels { role = "etcd", stage = "prod" }
-- SPDX-License-Identifier: MIT
local provider = require "providers.provider"
local rest = require "sdk.rest"

-- Server status (https://docs.hetzner.cloud) to instance state.  Any other status is "unknown": a server that is off
-- still has its disk.  A rebuild erases the disk.
local STATES = {
	initializing = "booting", starting = "booting", rebuilding = "booting", running = "live", migrating = "live",
	deleting = "leaving",
}

-- A server has a network of its own for IPv6, "2001:db8:1::/64", and there the first address, unless told otherwise.
local function public_v6(server)
	local network = type(server.public_net) == "table" and rest.get(server.public_net, "ipv6.ip")
	local first = type(network) == "string" and network:match "^(.+::)/64$"
	return first and first .. "1" or nil
end

-- Returns the server's address in each private network, without alias IPs.  Hetzner marks no network as primary.
local function private_v4(server)
	local list = {}
	for _, network in ipairs(rest.get(server, "private_net") or {}) do list[#list + 1] = network.ip end
	return list, "set `etcd.address` to a CIDR"
end

-- Before July 2026 the location was nested in `datacenter`.
local function location(server)
	return rest.get(server, "location.name") or rest.get(server, "datacenter.location.name")
end

local function zone(server)
	return rest.get(server, "location.name") or rest.get(server, "datacenter.name")
end

-- A comma would begin another condition, which other machines may fulfil.
local function selector(labels)
	local words = {}
	for name, value in pairs(labels) do
		if (name .. value):find "[^%w._/-]" then
			error(("hetzner.labels: the label %s has an invalid character in its name or value; use only letters, digits "
				.. "and . _ / -"):format(name), 3)
		end
		words[#words + 1] = name .. "=" .. value
	end
	table.sort(words)
	return table.concat(words, ",")
end

local function labels_of(given)
	local o, labels = rest.label_options("hetzner.labels", given)
	return provider.json(rest.configure(o, {
		what = "hetzner.labels", endpoint = "https://api.hetzner.cloud", token_variable = "HCLOUD_TOKEN",
		path = "/v1/servers", query = { per_page = 50 }, select = { label_selector = selector(labels) }, items = "servers",
		next = "meta.pagination.next_page", page = "page", states = STATES, gone = "dead",
		self = { url = "http://169.254.169.254/hetzner/v1/metadata/instance-id" },
		machine = {
			id = "id", name = "name", state = "status", zone = zone, region = location,
			private_v4 = private_v4, public_v4 = "public_net.ipv4.ip", public_v6 = public_v6,
			launched = "created", tags = "labels",
		},
	}))
end

return rest.constructors("hetzner", { labels = labels_of })

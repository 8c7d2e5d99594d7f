-- Discovers the servers of an OpenStack project by metadata or by tags.
--
--	openstack.metadata { role = "etcd", stage = "prod" }
--	openstack.tags { "etcd", "prod" }
--
-- Both accept cloud = NAME (an entry of clouds.yaml) and network = NAME (for servers on several networks).
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

-- Server status (https://docs.openstack.org/api-guide/compute/server_concepts.html) to instance state.  Any other
-- status is "unknown": a server that is off, shelved or in error still has its disk.  A rebuild erases the disk.
-- Nova normally omits deleted and soft-deleted servers.
local STATES = {
	ACTIVE = "live", PASSWORD = "live", REBOOT = "live", HARD_REBOOT = "live", MIGRATING = "live", VERIFY_RESIZE = "live",
	BUILD = "booting", REBUILD = "booting", SOFT_DELETED = "leaving", DELETED = "dead",
}

-- Since this microversion Nova lists a stub for each server in an unreachable cell, but only on the first page and only
-- if the request has no limit, marker, sort key or filter.  Do not add a query.
local VERSION = "compute 2.69"
local NEXT_PAGE = "servers_links[rel=next].href"

local function servers(body)
	if type(body.servers) ~= "table" then return nil end
	local list, incomplete = {}, nil
	for _, server in ipairs(body.servers) do
		if server.status == "UNKNOWN" and not server.addresses then
			incomplete = ("the Nova cell of server %s is unreachable"):format(server.id)
		else
			table.insert(list, server)
		end
	end
	return list, incomplete,
		rest.get(body, NEXT_PAGE) and "Nova's paginated list may omit unreachable servers"
end

-- Returns a function that lists the addresses of this kind in the network, or in all by name.  Nova marks no primary.
local function address(network, version, kind)
	return function(server)
		local list, first_network, advice = {}, nil, "set `etcd.address` to a CIDR"
		for _, name in ipairs(options.sorted(type(server.addresses) == "table" and server.addresses or {})) do
			for _, one in ipairs((not network or name == network) and server.addresses[name] or {}) do
				if one.version == version and (one["OS-EXT-IPS:type"] or "fixed") == kind then
					list[#list + 1], first_network = one.addr, first_network or name
					if kind == "fixed" and name ~= first_network then advice = "set the provider option `network`" end
				end
			end
		end
		return list, advice
	end
end

local function cloud(o, what, belongs)
	local session = rest.openstack_session(o)
	return provider.json(rest.configure(o, {
		what = what, endpoint = "{compute}", token = session.token, header = { "X-Auth-Token", "%s" },
		headers = { ["OpenStack-API-Version"] = VERSION },
		here = function(deadline)
			local held, why, code = session.token(nil, deadline)
			if not held then return nil, why, code end
			return { compute = session.compute, tls = session.tls }
		end,
		path = "/servers/detail", items = servers, next = NEXT_PAGE,
		belongs = belongs, states = STATES, gone = "dead",
		self = { url = "http://169.254.169.254/openstack/latest/meta_data.json", field = "uuid" },
		machine = {
			id = "id", name = "name", state = "status", launched = "created", tags = "metadata",
			zone = "OS-EXT-AZ:availability_zone", private_v4 = address(o.network, 4, "fixed"),
			private_v6 = address(o.network, 6, "fixed"), public_v4 = address(nil, 4, "floating"),
		},
	}))
end

local METADATA = { cloud = options.text, network = options.text }
local TAGS = { options.text, cloud = options.text, network = options.text }

local function metadata(given)
	local o, wanted = rest.label_options("openstack.metadata", given, METADATA)
	local function of(server) return server.metadata end
	return cloud(o, "openstack.metadata", rest.has_labels(wanted, of, "metadata"))
end

local function tags(given)
	local o = rest.options("openstack.tags", given, TAGS)
	if not o[1] then error("openstack.tags: at least one tag is required, such as \"etcd\"", 2) end
	return cloud(o, "openstack.tags", rest.has_tags(o, function(server) return server.tags end))
end

return rest.constructors("openstack", { metadata = metadata, tags = tags })

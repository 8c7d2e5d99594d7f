-- openstack.lua - the servers of an OpenStack project that have some metadata, or tags.
--
--	openstack.metadata { role = "etcd", stage = "prod" }
--	openstack.tags { "etcd", "prod" }
--
-- Both take cloud = NAME, of clouds.yaml, and network = NAME, where a server is in several.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local keystone = require "sdk.rest.keystone"
local options = require "sdk.rest.options"
local provider = require "providers.provider"

-- https://docs.openstack.org/api-guide/compute/server_concepts.html.  A server that is off, shelved or in error is
-- not here: it has its disk, so its state is unknown.  One that is being rebuilt will come back without what was on its
-- disk.
local STATES = {
	ACTIVE = "live", PASSWORD = "live", REBOOT = "live", HARD_REBOOT = "live", MIGRATING = "live", VERIFY_RESIZE = "live",
	BUILD = "booting", REBUILD = "booting", SOFT_DELETED = "leaving", DELETED = "dead",
}

-- From this version on the servers of a part of the cloud that is silent are told, and not left out.
local VERSION = "compute 2.69"

local function servers(answer)
	if type(answer.servers) ~= "table" then return nil end
	for _, server in ipairs(answer.servers) do
		if server.status == "UNKNOWN" and not server.addresses then
			return answer.servers, "a part of the cloud is silent, and of its servers only the ids are known"
		end
	end
	return answer.servers
end

-- The first address of this kind in the network, or in any.
local function address(network, version, kind)
	return function(server)
		for _, name in ipairs(check.sorted(type(server.addresses) == "table" and server.addresses or {})) do
			for _, one in ipairs((not network or name == network) and server.addresses[name] or {}) do
				if one.version == version and (one["OS-EXT-IPS:type"] or "fixed") == kind then return one.addr end
			end
		end
	end
end

local function cloud(o, what, belongs)
	local session = keystone.session(o)
	return provider.json(options.over(o, {
		what = what, endpoint = "{compute}", token = session.token, header = { "X-Auth-Token", "%s" },
		headers = { ["OpenStack-API-Version"] = VERSION },
		here = function(deadline)
			local held, why, code = session.token(nil, deadline)
			if not held then return nil, why, code end
			return { compute = session.compute, ca = session.ca }
		end,
		path = "/servers/detail", query = { limit = 1000 }, items = servers, next = "servers_links[rel=next].href",
		belongs = belongs, states = STATES, gone = "dead",
		self = { url = "http://169.254.169.254/openstack/latest/meta_data.json", field = "uuid" },
		machine = {
			id = "id", name = "name", state = "status", launched = "created", tags = "metadata",
			zone = "OS-EXT-AZ:availability_zone", private_v4 = address(o.network, 4, "fixed"),
			private_v6 = address(o.network, 6, "fixed"), public_v4 = address(nil, 4, "floating"),
		},
	}))
end

local METADATA = { cloud = check.text, network = check.text }
local TAGS = { check.text, cloud = check.text, network = check.text }

local function metadata(given)
	local o, wanted = options.read("openstack.metadata", given, METADATA, true)
	local function of(server) return server.metadata end
	return cloud(o, "openstack.metadata", options.labelled(wanted, of, "metadata"))
end

local function tags(given)
	local o = options.read("openstack.tags", given, TAGS)
	if not o[1] then error("openstack.tags: one tag at least expected, such as \"etcd\"", 2) end
	return cloud(o, "openstack.tags", options.tagged(o, function(server) return server.tags end))
end

return options.makers("openstack", { metadata = metadata, tags = tags })

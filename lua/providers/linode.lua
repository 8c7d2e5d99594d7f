-- Discovers the Linodes that have a tag.
--
--	linode.tag "etcd"
--	linode.tag { "etcd", token_file = "/etc/etcd-bootstrap/token" }
-- SPDX-License-Identifier: MIT
local net = require "net"
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

-- Linode status (https://techdocs.akamai.com/linode-api) to instance state.  Any other status is "unknown": a Linode
-- that is offline or suspended still has its disk.  A rebuild or restore replaces the disk.
local STATES = {
	running = "live", rebooting = "live", migrating = "live", cloning = "live", provisioning = "booting",
	booting = "booting", rebuilding = "booting", restoring = "booting", deleting = "leaving",
}

-- Returns a function that lists the private or the public addresses.  Linode has both in one list, with no primary.
local function address(private)
	return function(linode)
		local list = {}
		for _, one in ipairs(linode.ipv4) do
			local inside = net.inside(one, "192.168.0.0/16") or net.inside(one, "10.0.0.0/8")
			if inside == private then table.insert(list, one) end
		end
		return list, "set `etcd.address` to a CIDR"
	end
end

local function tag(given)
	local o = rest.options("linode.tag", type(given) == "string" and { given } or given, { options.text })
	if not o[1] then error('linode.tag: a tag name is required, as in linode.tag "etcd"', 2) end
	return provider.json(rest.configure(o, {
		what = "linode.tag", endpoint = "https://api.linode.com", token_variable = { "LINODE_TOKEN", "LINODE_CLI_TOKEN" },
		path = "/v4/linode/instances", query = { page_size = 500 }, items = "data", page = "page",
		next = function(answer) return answer.page < answer.pages and answer.page + 1 or nil end,
		belongs = rest.has_tags({ o[1] }, function(linode) return linode.tags end), states = STATES, gone = "dead",
		machine = {
			id = "id", name = "label", state = "status", region = "region", zone = "region", tags = "tags",
			private_v4 = address(true), public_v4 = address(false),
		},
	}))
end

return rest.constructors("linode", { tag = tag })

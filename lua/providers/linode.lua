-- linode.lua - the Linodes of an account that bear a tag.
--
--	linode.tag "etcd"        or { "etcd", token_file = "/etc/etcd-bootstrap/token" }
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local net = require "core.net"
local options = require "sdk.rest.options"
local provider = require "providers.provider"

-- https://techdocs.akamai.com/linode-api, "Linode instances".  One that is off, or stopped for want of payment, is not
-- here: it has its disk, so its state is unknown.  One that is rebuilt or restored will come back without what was on
-- its disk.
local STATES = {
	running = "live", rebooting = "live", migrating = "live", cloning = "live", provisioning = "booting",
	booting = "booting", rebuilding = "booting", restoring = "booting", deleting = "leaving",
}

-- The first private address, or the first public one: both are in one list.
local function address(private)
	return function(linode)
		for _, one in ipairs(linode.ipv4) do
			local inside = net.inside(one, "192.168.0.0/16") or net.inside(one, "10.0.0.0/8")
			if inside == private then return one end
		end
	end
end

local function tag(given)
	local o = options.read("linode.tag", type(given) == "string" and { given } or given, { check.text })
	if not o[1] then error("linode.tag: the name of a tag expected", 2) end
	return provider.json(options.over(o, {
		what = "linode.tag", endpoint = "https://api.linode.com", token_variable = { "LINODE_TOKEN", "LINODE_CLI_TOKEN" },
		path = "/v4/linode/instances", query = { page_size = 500 }, items = "data", page = "page",
		next = function(answer) return answer.page < answer.pages and answer.page + 1 or nil end,
		belongs = options.tagged({ o[1] }, function(linode) return linode.tags end), states = STATES, gone = "dead",
		machine = {
			id = "id", name = "label", state = "status", region = "region", zone = "region", tags = "tags",
			private_v4 = address(true), public_v4 = address(false),
		},
	}))
end

return options.makers("linode", { tag = tag })

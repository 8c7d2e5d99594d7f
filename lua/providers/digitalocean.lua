-- Discovers the DigitalOcean droplets that have a tag.
--
--	digitalocean.tag "etcd"
--	digitalocean.tag { "etcd", token_file = "/etc/etcd-bootstrap/token" }
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

-- Droplet status (https://docs.digitalocean.com/reference/api) to instance state.  Any other status is "unknown": a
-- droplet that is off or archived still has its disk.
local STATES = { new = "booting", active = "live" }

-- Returns a function that lists the public addresses at `path`.  As in DigitalOcean's own client, the first counts as
-- the droplet's; a second is a reserved IP.
local function public(path)
	return function(droplet)
		local list = {}
		for _, network in ipairs(rest.get(droplet, path) or {}) do
			if network.type == "public" then list[#list + 1] = network.ip_address end
		end
		return list
	end
end

local function tag(given)
	local o = rest.options("digitalocean.tag", type(given) == "string" and { given } or given, { options.text })
	if not o[1] then error('digitalocean.tag: a tag name is required, as in digitalocean.tag "etcd"', 2) end
	local has_tag = rest.has_tags({ o[1] }, function(droplet) return droplet.tags end)
	return provider.json(rest.configure(o, {
		what = "digitalocean.tag", endpoint = "https://api.digitalocean.com",
		token_variable = { "DIGITALOCEAN_TOKEN", "DIGITALOCEAN_ACCESS_TOKEN" },
		path = "/v2/droplets", query = { per_page = 200 }, select = { tag_name = o[1] }, items = "droplets",
		next = "links.pages.next", states = STATES, gone = "dead",
		-- GPU droplets are listed only for type=gpus, which cannot be combined with tag_name.
		search = { {}, { type = "gpus" } },
		belongs = function(droplet, _, _, selected) return selected or has_tag(droplet) end,
		self = { url = "http://169.254.169.254/metadata/v1/id" },
		machine = {
			id = "id", name = "name", state = "status", zone = "region.slug", region = "region.slug",
			private_v4 = "networks.v4[type=private].ip_address", public_v4 = public "networks.v4",
			public_v6 = public "networks.v6", launched = "created_at", tags = "tags",
		},
	}))
end

return rest.constructors("digitalocean", { tag = tag })

-- digitalocean.lua - the droplets that bear a tag.
--
--	digitalocean.tag "etcd"        or { "etcd", token_file = "/etc/etcd-bootstrap/token" }
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local options = require "sdk.rest.options"
local provider = require "providers.provider"

-- https://docs.digitalocean.com/reference/api, "Droplets".  One that is off, or archived, is not here: it has its disk,
-- so its state is unknown.
local STATES = { new = "booting", active = "live" }

local function tag(given)
	local o = options.read("digitalocean.tag", type(given) == "string" and { given } or given, { check.text })
	if not o[1] then error("digitalocean.tag: the name of a tag expected", 2) end
	return provider.json(options.over(o, {
		what = "digitalocean.tag", endpoint = "https://api.digitalocean.com", token_variable = "DIGITALOCEAN_TOKEN",
		path = "/v2/droplets", query = { per_page = 200 }, select = { tag_name = o[1] }, items = "droplets",
		next = "links.pages.next", states = STATES, gone = "dead",
		self = { url = "http://169.254.169.254/metadata/v1/id" },
		machine = {
			id = "id", name = "name", state = "status", zone = "region.slug", region = "region.slug",
			private_v4 = "networks.v4[type=private].ip_address", public_v4 = "networks.v4[type=public].ip_address",
			public_v6 = "networks.v6[type=public].ip_address", launched = "created_at", tags = "tags",
		},
	}))
end

return options.makers("digitalocean", { tag = tag })

-- The DigitalOcean provider and GPU droplets, which the API lists only for type=gpus.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local served = require "spec.providers.served"

local CLOUD = clouds["digitalocean.tag"]

served.describe("digitalocean", function(s)
	local function provider(self)
		local gpus = { { id = "2", name = "etcd-2", address = "10.99.0.2" }, { id = "3", name = "etcd-3", address = "10.99.0.3", role = "web" } }
		s.server:say({ path = CLOUD.list .. "?per_page=200&type=gpus", answers = { { body = CLOUD.page(gpus) } } },
			{ path = CLOUD.list, answers = { { body = CLOUD.page { { id = "1", name = "etcd-1", address = "10.99.0.1" } } } } })
		s:environment { DIGITALOCEAN_TOKEN = "do-token" }
		return CLOUD.make { endpoint = s.server.url, self = self }
	end

	it("searches GPU droplets before it reports a droplet as deleted", function()
		local list = assert(provider "1" { missing = { { name = "etcd-2" }, { name = "etcd-3" }, { name = "etcd-4" } } })
		assert.same({ "1 live, 2 live, 3 leaving", { "etcd-4" } }, { served.states(list), list.forgotten })
	end)

	it("keeps listing a tagged GPU droplet once it is found", function()
		local discover = provider "1"
		assert(discover { missing = { { name = "etcd-2" } } })
		assert.equal("1 live, 2 live", served.states(assert(discover {})))
	end)

	it("runs on a GPU droplet", function()
		assert.equal("1 live, 2 live", served.states(assert(provider "2" {})))
	end)
end)

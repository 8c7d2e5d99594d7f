-- nomad.lua - the clients of Nomad on which a service runs that Nomad itself keeps a list of.
--
--	nomad.service "etcd"           or { "etcd", namespace = "db", address = "http://10.0.0.1:4646" }
--
-- A service is listed once its allocation runs, and not any more when that ends: the list never proves that a member is
-- gone.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local net = require "core.net"
local options = require "sdk.rest.options"
local provider = require "providers.provider"

local function agent()
	local address = os.getenv "NOMAD_ADDR"
	return address and address ~= "" and address or "http://127.0.0.1:4646"
end

local function address(family)
	return function(service)
		local canonical, its = net.address(service.Address)
		return its == family and canonical or nil
	end
end

local function service(given)
	local o = options.read("nomad.service", type(given) == "string" and { given } or given,
		{ check.text, namespace = check.text, address = options.url })
	if not o[1] then error("nomad.service: the name of a service expected", 2) end
	o.endpoint, o.ca = o.endpoint or o.address, o.ca or options.variable "NOMAD_CACERT"
	return provider.json(options.over(o, {
		what = "nomad.service", endpoint = agent, header = { "X-Nomad-Token", "%s" },
		token_variable = (os.getenv "NOMAD_TOKEN" or "") ~= "" and "NOMAD_TOKEN" or nil, -- many have none
		path = "/v1/service/{service}", query = { namespace = o.namespace }, here = function() return { service = o[1] } end,
		machine = {
			id = "NodeID", name = "NodeID", zone = "Datacenter", private_v4 = address(4), private_v6 = address(6),
		},
		gone = "unknown", lag = 5,
	}))
end

return options.makers("nomad", { service = service })

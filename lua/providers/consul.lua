-- consul.lua - the nodes that Consul's catalogue has for a service.
--
--	consul.service "etcd"          or { "etcd", tag = "prod", address = "http://10.0.0.1:8500" }
--
-- The service must be registered before etcd runs: by a file of the agent's, not by etcd.  A node that is not listed
-- may have been taken out by hand, so the list never proves that a member is gone.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local net = require "core.net"
local options = require "sdk.rest.options"
local provider = require "providers.provider"

-- The agent's URL.  Consul's own variable has no scheme as a rule, so `address` need not have one either.
local function agent(given)
	local address = given or os.getenv "CONSUL_HTTP_ADDR"
	if not address or address == "" then return "http://127.0.0.1:8500" end
	if address:find "^https?://" then return address end
	return (os.getenv "CONSUL_HTTP_SSL" == "true" and "https://" or "http://") .. address
end

-- The service's own address, where it has one, else the node's.
local function address(family)
	return function(entry)
		local own = entry.Service.Address
		local text = own ~= "" and own or entry.Node.Address
		local canonical, its = net.address(text)
		return its == family and canonical or nil
	end
end

-- Whether the node answers the others.  The checks of the service itself fail as long as etcd does not run.
local function state(entry)
	for _, one in ipairs(type(entry.Checks) == "table" and entry.Checks or {}) do
		if one.CheckID == "serfHealth" and one.Status ~= "passing" then return "unknown" end
	end
	return "live"
end

local function service(given)
	local o = options.read("consul.service", type(given) == "string" and { given } or given,
		{ check.text, tag = check.text, address = check.text, datacenter = check.text })
	if not o[1] then error("consul.service: the name of a service expected", 2) end
	o.ca = o.ca or options.variable "CONSUL_CACERT"
	local variables = (os.getenv "CONSUL_HTTP_TOKEN" or "") ~= "" and "CONSUL_HTTP_TOKEN" or nil -- many have none
	return provider.json(options.over(o, {
		what = "consul.service", endpoint = function() return agent(o.address) end,
		token_variable = variables, header = { "X-Consul-Token", "%s" },
		path = "/v1/health/service/{service}", query = { tag = o.tag, dc = o.datacenter },
		here = function() return { service = o[1] } end,
		machine = {
			id = "Node.Node", name = "Node.Node", state = state, zone = "Node.Datacenter", private_v4 = address(4),
			private_v6 = address(6),
		},
		gone = "unknown", lag = 5,
	}))
end

return options.makers("consul", { service = service })

-- Discovers the Nomad clients that run a service registered with provider = "nomad".
--
--	nomad.service "etcd"
--	nomad.service { "etcd", namespace = "db", address = "http://10.0.0.1:4646" }
--
-- A missing client never causes an eviction: a service is listed only while its allocation runs.
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

local function agent()
	return rest.getenv "NOMAD_ADDR" or "http://127.0.0.1:4646"
end

local function address(kind)
	return function(registration) return rest.addresses(registration.Address)[kind] end
end

local function registrations(body, here, headers)
	if body[1] == nil and next(body) then return nil end
	if headers["x-nomad-knownleader"] == "false" then
		return body, "Nomad has no leader, so its service list may be stale"
	end
	if body[1] or here.part then return body end
	return body, ("Nomad service %s is not registered in namespace %s, or the token cannot read it")
		:format(here.service, here.namespace or "default")
end

local function service(given)
	local o = rest.options("nomad.service", type(given) == "string" and { given } or given,
		{ options.text, namespace = options.text, address = rest.url_option })
	if not o[1] then error('nomad.service: a service name is required, as in nomad.service "etcd"', 2) end
	o.endpoint, o.ca = o.endpoint or o.address, o.ca or rest.getenv "NOMAD_CACERT"
	local namespace = o.namespace or rest.getenv "NOMAD_NAMESPACE"
	return provider.json(rest.configure(o, {
		what = "nomad.service", endpoint = agent, header = { "X-Nomad-Token", "%s" },
		token_variable = rest.getenv "NOMAD_TOKEN" and "NOMAD_TOKEN", -- a token is optional
		tls = { ca = o.ca, cert = rest.getenv "NOMAD_CLIENT_CERT", key = rest.getenv "NOMAD_CLIENT_KEY" },
		path = "/v1/service/{service}", query = { namespace = namespace, region = rest.getenv "NOMAD_REGION" },
		items = registrations, here = function(_, part) return { service = o[1], namespace = namespace, part = part } end,
		machine = {
			id = "NodeID", name = "NodeID", zone = "Datacenter",
			private_v4 = address "private_v4", private_v6 = address "private_v6", hostname = address "hostname",
		},
		gone = "unknown", lag = 5,
	}))
end

return rest.constructors("nomad", { service = service })

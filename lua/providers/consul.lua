-- Discovers the nodes that provide a service in the Consul catalog.
--
--	consul.service "etcd"
--	consul.service { "etcd", tag = "prod", address = "http://10.0.0.1:8500" }
--
-- Register the service in the agent's configuration, so that it is listed before etcd starts.  A missing node never
-- causes an eviction: it may only have been deregistered.
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

local TRUE = { ["1"] = true, t = true, ["true"] = true }

-- The agent's URL.  Consul's own variable has no scheme as a rule, so `address` need not have one either.
-- A scheme in the policy is final. Otherwise, as in Consul's client, either https:// or CONSUL_HTTP_SSL turns TLS on.
local function agent(given)
	if given and given:find "^https?://" then return given end
	local address = given or os.getenv "CONSUL_HTTP_ADDR"
	if not address or address == "" then address = "127.0.0.1:8500" end
	local tls = address:find "^https://" or TRUE[(os.getenv "CONSUL_HTTP_SSL" or ""):lower()]
	return (tls and "https://" or "http://") .. address:gsub("^https?://", "")
end

-- The service's own address, where it has one, else the node's.
local function address(kind)
	return function(entry) return rest.addresses(rest.text(entry.Service.Address) or entry.Node.Address)[kind] end
end

-- Whether the node answers the others.  The checks of the service itself fail as long as etcd does not run.
local function state(entry)
	for _, one in ipairs(type(entry.Checks) == "table" and entry.Checks or {}) do
		if one.CheckID == "serfHealth" and one.Status ~= "passing" then return "unknown" end
	end
	return "live"
end

-- Consul returns status 200 for a stale list and for one that ACLs filtered; only the headers show it.
local function entries(body, here, headers)
	if body[1] == nil and next(body) then return nil end
	if headers["x-consul-knownleader"] == "false" then return body, "Consul has no leader, so its catalog may be stale" end
	if headers["x-consul-results-filtered-by-acls"] == "true" then
		return body, ("Consul ACLs hide some nodes; grant service:read and node:read to %s"):format(here.token)
	end
	if body[1] or here.part then return body end
	return body, ("Consul service %s is not registered, or %s lacks service:read or node:read")
		:format(here.service, here.token)
end

local function service(given)
	local o = rest.options("consul.service", type(given) == "string" and { given } or given,
		{ options.text, tag = options.text, address = options.text, datacenter = options.text })
	if not o[1] then error('consul.service: a service name is required, as in consul.service "etcd"', 2) end
	o.ca = o.ca or rest.getenv "CONSUL_CACERT"
	o.token_file = o.token_file or rest.getenv "CONSUL_HTTP_TOKEN_FILE"
	local variable = rest.getenv "CONSUL_HTTP_TOKEN" and "CONSUL_HTTP_TOKEN" -- a token is optional
	local origin = o.token_file or variable
	local token = origin and "the token from " .. origin or "the agent's default token"
	return provider.json(rest.configure(o, {
		what = "consul.service", endpoint = function() return agent(o.address) end,
		token_variable = variable, header = { "X-Consul-Token", "%s" },
		tls = { ca = o.ca, cert = rest.getenv "CONSUL_CLIENT_CERT", key = rest.getenv "CONSUL_CLIENT_KEY" },
		path = "/v1/health/service/{service}", items = entries,
		query = {
			tag = o.tag, dc = o.datacenter, ns = rest.getenv "CONSUL_NAMESPACE", partition = rest.getenv "CONSUL_PARTITION",
		},
		here = function(_, part) return { service = o[1], token = token, part = part } end,
		machine = {
			id = "Node.Node", name = "Node.Node", state = state, zone = "Node.Datacenter",
			private_v4 = address "private_v4", private_v6 = address "private_v6", hostname = address "hostname",
		},
		gone = "unknown", lag = 5,
	}))
end

return rest.constructors("consul", { service = service })

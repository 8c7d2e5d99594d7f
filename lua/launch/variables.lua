-- Maps the policy and this node's addresses to the ETCD_* variables.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd_version = require "etcd.version"
local identity = require "facts.identity"
local initial_cluster = require "launch.initial_cluster"
local net = require "core.net"
local tables = require "util.tables"

local variables = {}

local TLS = {
	{ "CERT_FILE", "cert" }, { "KEY_FILE", "key" }, { "TRUSTED_CA_FILE", "ca" },
	{ "CLIENT_CERT_AUTH", "client_auth" }, { "AUTO_TLS", "auto" },
}

-- Adds ETCD_KEY, unless there is no value.
local function put(to, key, value)
	if value == nil or value == false or value == "" then return end
	to.pairs[#to.pairs + 1] = { key, tostring(value) }
	to.env[key] = tostring(value)
end

local function put_tls(to, tls)
	for _, prefix in ipairs { "", "peer_" } do
		for _, row in ipairs(TLS) do
			put(to, "ETCD_" .. prefix:upper() .. row[1], tls[prefix .. row[2]])
		end
	end
end

---Returns the same URLs with another port.
---@param urls string[]
---@param port integer
---@return string[]
function variables.with_port(urls, port)
	local list = {}
	for i, text in ipairs(urls) do
		local url = assert(net.url(text))
		list[i] = net.join(url.scheme, url.host, port)
	end
	return list
end

-- Why this version of etcd cannot listen for HTTP on a port of its own; nil where it can.
---@param policy Policy
---@param version string?
---@return string?
function variables.unsplit(policy, version)
	local minimum = etcd_version.minor(version) == 4 and "3.4.25" or "3.5.8"
	if not policy.etcd.http_port or etcd_version.at_least(version, minimum) ~= false then return nil end
	return ("etcd.http_port: the installed etcd %s has no --listen-client-http-urls (added in 3.4.25 and 3.5.8); remove "
		.. "etcd.http_port from the policy, or upgrade etcd"):format(version)
end

-- Where etcd listens for its peers: by the policy, and unless that has etcd.listen, where they look for it as well.
local function for_peers(made, policy, facts, peers)
	if policy.etcd.listen then return peers end
	for _, one in ipairs(made.initial_cluster) do
		if one.name == facts.me.name and not clusters.has_my_url(one, facts.me) then
			local dialled = identity.still_dialled(facts, one.peer_urls)
			return table.move(dialled, 1, #dialled, #peers + 1, peers)
		end
	end
	return peers
end

---Sets `pairs` and `env` of a member's configuration from its `state` and `initial_cluster`, and returns it.
---@param made table
---@param policy Policy
---@param facts Facts
---@param token string
---@return Config
function variables.fill(made, policy, facts, token)
	local me, set = facts.me, policy.etcd
	local peers, clients = identity.listen(policy, facts)
	peers = for_peers(made, policy, facts, peers)
	put(made, "ETCD_NAME", me.name)
	put(made, "ETCD_DATA_DIR", set.data_dir)
	put(made, "ETCD_INITIAL_CLUSTER_STATE", made.state)
	put(made, "ETCD_INITIAL_CLUSTER", initial_cluster.format(made.initial_cluster))
	put(made, "ETCD_INITIAL_CLUSTER_TOKEN", token)
	put(made, "ETCD_INITIAL_ADVERTISE_PEER_URLS", table.concat(me.peer_urls, ","))
	put(made, "ETCD_LISTEN_PEER_URLS", table.concat(peers, ","))
	put(made, "ETCD_LISTEN_CLIENT_URLS", table.concat(clients, ","))
	put(made, "ETCD_LISTEN_CLIENT_HTTP_URLS",
		set.http_port and table.concat(variables.with_port(clients, set.http_port), ","))
	put(made, "ETCD_ADVERTISE_CLIENT_URLS", table.concat(me.client_urls, ","))
	put_tls(made, set.tls)
	for _, key in ipairs(tables.sorted(set.extra)) do put(made, key, set.extra[key]) end
	return made
end

-- The variables for a proxy.  Up to 3.5 etcd itself is one when ETCD_PROXY is set.  From 3.6 on there is only `etcd
-- gateway`, which reads no variables: ETCD_GATEWAY_ENDPOINTS is our own name, for scripts.
---@param made Config
---@return table<string, string>
function variables.proxy(made)
	if etcd_version.at_least(made.version, "3.6") then
		return { ETCD_NAME = made.name, ETCD_GATEWAY_ENDPOINTS = table.concat(made.endpoints, ",") }
	end
	return {
		ETCD_NAME = made.name, ETCD_INITIAL_CLUSTER_STATE = "existing", ETCD_PROXY = "on",
		ETCD_INITIAL_CLUSTER = initial_cluster.format(made.initial_cluster),
	}
end

return variables

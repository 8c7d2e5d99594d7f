-- launched.lua - what the record of a launch says about its etcd, whatever the policy says by now.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local inherited = require "config.inherited"
local tables = require "util.tables"

local launched = {}

local CA_FILES = { { "ca" }, { "peer_ca" } }
local TLS_FILES = { { "ca" }, { "peer_ca" }, { "cert", "key" }, { "peer_cert", "peer_key" } }

local function first_url(launch, name)
	return net.url((launch.env[name] or ""):match "^[^,]*")
end

local function advertised(launch)
	return first_url(launch, "ETCD_ADVERTISE_CLIENT_URLS"), first_url(launch, "ETCD_INITIAL_ADVERTISE_PEER_URLS")
end

local function any_missing(tls, keys)
	return tables.any(keys, function(key) return not tls[key] or not fs.stat(tls[key], { follow = true }) end)
end

-- The policy's TLS files stay if they exist: probes may need corrected ones, and a new CA is tried before it is used.
local function tls_of(configured, ran)
	local tls = tables.copy(configured)
	for _, keys in ipairs(configured.issue and CA_FILES or TLS_FILES) do
		if not any_missing(ran, keys) and any_missing(configured, keys) then
			for _, key in ipairs(keys) do tls[key] = ran[key] end
		end
	end
	tls.auto, tls.peer_auto = tls.auto or ran.auto, tls.peer_auto or ran.peer_auto
	return tls
end

---Returns a copy of a policy with the ports, schemes, directories and variables of a launch.
---@param policy Policy
---@param launch EtcdCommand
---@return Policy
function launched.policy(policy, launch)
	local client, peer = advertised(launch)
	if not client or not peer then return policy end
	local copy, set = tables.copy(policy), tables.copy(policy.etcd)
	local ran = inherited.etcd(nil, function(name) return launch.env[name] or nil end)
	set.tls = tls_of(set.tls, ran.tls)
	set.scheme, set.client_port, set.peer_scheme, set.peer_port = client.scheme, client.port, peer.scheme, peer.port
	set.http_port = (first_url(launch, "ETCD_LISTEN_CLIENT_HTTP_URLS") or {}).port
	set.listen, set.data_dir, set.extra, copy.etcd = ran.listen, ran.data_dir or false, {}, set
	for name, value in pairs(launch.env) do
		set.extra[name] = not name:find "^ETCD_INITIAL_CLUSTER" and value ~= "" and value or nil
	end
	return copy
end

---Returns a copy of this node's identity with the name and the URLs of a launch.
---@param me Me
---@param launch EtcdCommand
---@return Me
function launched.me(me, launch)
	local client, peer = advertised(launch)
	if not client or not peer then return me end
	local copy = tables.copy(me)
	copy.name, copy.peer_urls, copy.client_urls = launch.env.ETCD_NAME or me.name, { peer.url }, { client.url }
	local configured = me.peer_urls[1] and net.url(me.peer_urls[1])
	if not configured or configured.host ~= peer.host then copy.address, copy.own = peer.host, nil end
	return copy
end

---Returns whether a data directory holds the recorded member.
---@param record LastGood
---@param data DataDir
---@return boolean
function launched.matches(record, data)
	return data.state == "member" and data.cluster_id == record.cluster_id and data.member_id == record.member_id
end

return launched

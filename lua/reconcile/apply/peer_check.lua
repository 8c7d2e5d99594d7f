-- peer_check.lua - finds out, before a node is added, whether the members would drop its peer connections.
--
-- etcd closes a peer connection whose source address the peer certificate does not cover. The client port has no such
-- check, so the node could add a member whose etcd then never starts. Only the members' own behaviour counts as
-- evidence: they also resolve the certificate's host names, and the check can be switched off.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local fs = require "core.fs"
local net = require "core.net"
local certificates = require "etcd.certificates"
local overrides = require "etcd.overrides"
local probing = require "standing.probing"

local peer_check = {}

local function source_for(url)
	local host = assert(net.url(url)).host
	local address = net.address(host) or (net.resolve(host) or {})[1]
	return address and net.source(address)
end

---(waits) Returns why the members reject this node's peer connections, or nil.
---@param run Run
---@param f Facts  with a cluster
---@return string?
function peer_check.rejection(run, f)
	local path = run.policy.etcd.tls.peer_cert
	local pem = path and not overrides.binds_source(run.policy) and fs.read(path)
	local certificate = pem and crypto.certificate(pem)
	if not certificate then return nil end
	local suspects = {}
	for _, probe in pairs(f.probes) do
		local secure = probe.verdict == "quorum" and probe.cluster_id == f.cluster.id and probe.peer_url:find "^https:"
		local source = secure and source_for(probe.peer_url)
		if source and not certificates.covers(certificate.names, source) then
			table.insert(suspects, { key = probe.peer_url, peer_url = probe.peer_url, source = source })
		end
	end
	table.sort(suspects, function(a, b) return a.key < b.key end)
	if not suspects[1] then return nil end
	local options = probing.connection(run, suspects)
	options.learn = false
	for i, response in ipairs(etcd.lists(options)) do
		if response.code == "http" then -- the connection was closed after the handshake
			return ("this node was not added to the cluster, because the member at %s rejects its peer connections: they "
				.. "leave from %s, which the certificate %s does not cover (SANs: %s). Add that address to %s, or route the "
				.. "connections from a covered address"):format(suspects[i].peer_url, suspects[i].source, path,
				table.concat(certificate.names, ", "),
				run.policy.etcd.tls.issue and "the policy key etcd.tls.issue.names" or "the certificate")
		end
	end
end

return peer_check

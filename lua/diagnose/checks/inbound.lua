-- Tests whether the peers get through to this node. Its own requests do not pass the firewall's rules for other hosts,
-- but every running member keeps connections to its peer port, and the kernel lists them.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local clusters = require "facts.clusters"
local identity = require "facts.identity"
local sockets = require "util.sockets"
local tables = require "util.tables"
local tls = require "report.tls"

---@class InboundMeasurement
---@field port integer?  nil if nothing listens there in this network namespace
---@field working integer  connections from other hosts
---@field stalled integer  connections from running members that no longer acknowledge what etcd sends
---@field expected boolean  a running member on another host knows this one at its present URL

local inbound = { name = "inbound" }

local STALLED = 3 -- retransmissions in a row, which take over a second

-- Returns the hosts of the other members that are running, and that should connect to this node.
local function dialling_hosts(f)
	local hosts, resolved = {}, (f.inventory or {}).resolved or {}
	for _, probe in pairs(f.probes) do
		local ours = clusters.is_etcd(probe) and probe.cluster_id == f.data_dir.cluster_id
		local member = ours and clusters.find(probe.members or {}, f.data_dir.member_id)
		local host = member and clusters.has_my_url(member, f.me) and net.url(probe.peer_url).host
		for _, address in ipairs(host and (resolved[host] or { (net.address(host)) }) or {}) do
			hosts[address] = not identity.is_local(address) or nil
		end
	end
	return hosts
end

---@param input CheckInput
---@return InboundMeasurement
function inbound.measure(input)
	local f = input.facts
	local url, hosts = f.me.running and f.me.peer_urls[1] and net.url(f.me.peer_urls[1]), dialling_hosts(f)
	local found = { working = 0, stalled = 0, expected = next(hosts) ~= nil }
	found.port = url and tables.find(sockets.listeners(), "port", url.port) and url.port or nil
	local is_own = tables.set(table.concat(net.interfaces(), " "))
	for _, socket in ipairs(found.port and sockets.inbound(found.port) or {}) do
		if socket.retransmits >= STALLED then
			found.stalled = found.stalled + (hosts[socket.remote] and 1 or 0)
		elseif not is_own[socket.remote] then
			found.working = found.working + 1
		end
	end
	return found
end

---A local proxy hides these connections, so their absence counts only beside an unhealthy etcd.
---@param measured InboundMeasurement
---@param view CheckView
function inbound.judge(measured, view)
	local f = view.facts
	local detail = ("%d working and %d stalled connections from other hosts"):format(measured.working, measured.stalled)
	local unhealthy = (clusters.probe_at(f, f.me.peer_urls[1]) or {}).verdict == "no-quorum"
	if not measured.port or not measured.expected then
		return view.skip("inbound", nil, measured.port and "no other host's member responds" or "etcd does not listen here")
	elseif not unhealthy or measured.working > 0 and measured.stalled == 0 then
		return (measured.working > 0 and view.ok or view.skip)("inbound", nil, detail)
	end
	view.fail("inbound", nil, detail)
	if tables.any(f.probes, tls.failure) then return end
	view.blame { stage = "environment", inferred = true,
		detail = ("other members are running, but do not get through to port %d of this node"):format(measured.port),
		advice = ("allow TCP port %d from the other nodes in this node's firewall and its security group; `nft list ruleset` "
			.. "or `iptables-save` shows the local rules"):format(measured.port) }
end

return inbound

-- Finds out whether the local etcd accepts new clients. A probe does not show that: it may use an old connection, and
-- etcd limits the connections of each listen address separately.
--
-- A timeout alone could also mean that etcd is starting, stalled or behind a firewall. So the kernel must show that
-- connections wait at a listener that has accepted others, and the peer port must respond between two timeouts.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local net = require "core.net"
local task = require "core.task"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local identity = require "facts.identity"
local overrides = require "etcd.overrides"
local private = require "util.private"
local sockets = require "util.sockets"
local tables = require "util.tables"

---@class BlockedListener
---@field url string
---@field open integer  the connections that etcd has accepted there
---@field top_client string  the address that has most of them
---@field top_count integer
---@field file_limit integer?  etcd's RLIMIT_NOFILE

local listeners = {}

local state_of = private() -- `due`: when a healthy etcd is checked again

local PERIOD, PASSES = 50, 5 -- the first pass after that many seconds, or times keep.interval, makes the check
local TIMEOUT = 2 -- seconds; /version needs neither the disk nor quorum

-- (waits) Sends a request over a new connection.
local function times_out(url, tls)
	local _, _, code = http.request { url = url .. "/version", tls = tls, timeout = TIMEOUT, proxy = false }
	return code == "timeout"
end

-- Returns the client URL of the local etcd that a listener serves, if any.
local function url_of(policy, f, probe, listener)
	local listed = overrides.setting(policy, "listen-client-urls")
		or table.concat(select(2, identity.listen(policy, f)), ",")
	for text in ("%s,%s"):format(probe.client_url, listed):gmatch "[^,]+" do
		local url = net.url((text:gsub("//localhost:", "//127.0.0.1:")))
		if url and sockets.serves(listener, url) then return url.url end
	end
end

-- (waits)
local function examine(policy, f, probe, listener)
	local url, tls = url_of(policy, f, probe, listener), certificates.for_clients(policy.etcd.tls)
	local found = url and sockets.clients(listener)
	if not found or found.open == 0 or not times_out(url, tls) then return nil end
	if times_out(probe.peer_url, certificates.for_peers(policy.etcd.tls)) or not times_out(url, tls) then return nil end
	if not tables.find(sockets.backlogged(), "inode", listener.inode) then return nil end
	---@cast found BlockedListener
	found.url, found.file_limit = url, sockets.file_limit(listener, "etcd")
	return found
end

---(waits) Sets `blocked` in the probe of the local etcd if one of its client addresses accepts no connections.
---@param run Run
---@param f Facts
function listeners.check(run, f)
	local probe, state, policy = clusters.probe_at(f, f.me.peer_urls[1]), state_of(run), run.policy
	if not probe or not probe.cluster_id or not probe.client_url or probe.verdict == "founding" then return end
	if state.due and (clusters.proves_quorum(probe) or probe.serving) then
		if task.now() < state.due then return end
		times_out(probe.client_url, certificates.for_clients(policy.etcd.tls)) -- if so, it stays in the kernel's queue
	end
	for _, listener in ipairs(sockets.backlogged()) do
		probe.blocked = probe.blocked or examine(policy, f, probe, listener)
	end
	state.due = not probe.blocked and task.now() + math.min(PERIOD, PASSES * policy.keep.interval) or nil
end

return listeners

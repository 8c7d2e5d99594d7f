-- connections.lua - keeps a supervisor's connections to etcd open between passes, because TLS handshakes would be most
-- of its idle CPU time.
--
-- An open connection still works when a new one would fail, for example after a certificate has expired. They are
-- therefore closed whenever that is likely, and regularly in any case. They stay open where that would hide a
-- running etcd: a local one that accepts no new clients (see listeners.lua), or for a while one whose host name no
-- longer resolves. A pod that was deleted by force votes without its name, and the gate needs to see that.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local hostnames = require "reconcile.observe.hostnames"
local http = require "core.http"
local net = require "core.net"
local paths = require "util.paths"
local pem_bundle = require "util.pem_bundle"
local private = require "util.private"
local tables = require "util.tables"
local task = require "core.task"

local connections = {}

local state_of = private() -- of the last disconnection

local MAX_AGE = 300 -- seconds
local CERTIFICATES = { "cert", "peer_cert", "probe_cert", "ca", "peer_ca" }
local KEYS = { "key", "peer_key", "probe_key" }

local function fingerprint(tls)
	local parts = {}
	for _, names in ipairs { CERTIFICATES, KEYS } do
		for _, name in ipairs(names) do parts[#parts + 1] = paths.fingerprint(tls[name]) end
	end
	return table.concat(parts, "\n")
end

-- Returns the Unix times at which the certificates in the files expire.
local function expiries(tls)
	local times = {}
	for _, name in ipairs(CERTIFICATES) do
		for _, block in ipairs(pem_bundle.certificates(tls[name] and fs.read(tls[name]) or "")) do
			times[#times + 1] = (crypto.certificate(block) or {}).not_after
		end
	end
	return times
end

local function expired_since(times, since)
	return tables.any(times, function(at) return since <= at + 1 and at < task.time() end)
end

local function is_unhealthy(probe)
	return probe.verdict ~= "quorum" and probe.verdict ~= "waiting"
end

-- (waits) Returns whether an etcd had quorum in the last pass at a host name that does not resolve now.
local function has_lost_name(run, probes)
	local hosts = {}
	for _, probe in pairs(probes) do
		local host = probe.verdict == "quorum" and (net.url(probe.peer_url) or {}).host
		if host and not net.address(host) then hosts[host] = true end
	end
	local resolved = hostnames.resolve(run, hosts)
	for host in pairs(hosts) do
		if not resolved[host] then return true end
	end
	return false
end

---(waits) Call before each pass. The connections stay open until the run is stopped.
---@param run Run
function connections.refresh(run)
	local tls = run.policy.etcd.tls
	local last, files = state_of(run), fingerprint(tls)
	run.connections = run.connections or http.hold()
	if last.files == files and not expired_since(last.expiries, last.time) then
		local probes = run.memory.probes or {}
		if tables.any(probes, function(probe) return probe.blocked end) then return end
		local age = task.now() - last.clock
		if age < MAX_AGE and not tables.any(probes, is_unhealthy) then return end
		if age < 2 * MAX_AGE and has_lost_name(run, probes) then return end
	end
	http.disconnect()
	last.clock, last.time, last.files, last.expiries = task.now(), task.time(), files, expiries(tls)
end

return connections

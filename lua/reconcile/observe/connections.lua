-- connections.lua - keeps a supervisor's connections to etcd open between passes, because TLS handshakes would be most
-- of its idle CPU time.
--
-- An open connection still works when a new one would fail, for example after a certificate has expired. They are
-- therefore closed whenever that is likely, and regularly in any case. The exception is a local etcd that accepts no
-- new clients (see listeners.lua), where a closed connection could not be opened again.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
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

---Call before each pass. The connections stay open until the run is stopped.
---@param run Run
function connections.refresh(run)
	local tls = run.policy.etcd.tls
	local last, files = state_of(run), fingerprint(tls)
	run.connections = run.connections or http.hold()
	if last.files == files and not expired_since(last.expiries, last.time) then
		local probes = run.memory.probes or {}
		if tables.any(probes, function(probe) return probe.blocked end) then return end
		if task.now() < last.clock + MAX_AGE and not tables.any(probes, is_unhealthy) then return end
	end
	http.disconnect()
	last.clock, last.time, last.files, last.expiries = task.now(), task.time(), files, expiries(tls)
end

return connections

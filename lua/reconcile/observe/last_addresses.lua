-- Lets a supervisor reach a scaled-away member at the last address of its host name, once that no longer resolves.
-- A pod that was deleted by force votes without its name, and the gate needs to see that.
--
-- Another pod can get the address, so each pass uses it only if the same member has just responded there.
-- SPDX-License-Identifier: MIT
local discovery = require "reconcile.observe.discovery"
local hostnames = require "reconcile.observe.hostnames"
local http = require "core.http"
local net = require "core.net"
local private = require "util.private"
local probing = require "standing.probing"
local tables = require "util.tables"
local task = require "core.task"

local last_addresses = {}

---@class LastAddress
---@field probe Probe  with quorum, from when the name resolved
---@field address string
---@field at number  when it last resolved, on the monotonic clock
---@field used boolean?  requests to the name go to the address

local known_of = private() -- LastAddress by host name

local MAX_AGE = 600 -- seconds

local function port_of(url)
	return url and (net.url(url) or {}).port
end

local function use(run, host, last, used)
	if used == (last.used or false) then return end
	last.used = used
	local ports = { port_of(last.probe.peer_url), port_of(last.probe.client_url), probing.connection(run).http_port }
	for _, port in pairs(ports) do http.lead(host, port, used and last.address or "") end
end

-- (waits) Notes the addresses of the members that had quorum in the last pass. Returns the names that resolve.
local function learn(run, known)
	local hosts, healthy = {}, {}
	for host in pairs(known) do hosts[host] = true end
	for _, probe in pairs(run.memory.probes or {}) do
		local host = probe.verdict == "quorum" and (net.url(probe.peer_url) or {}).host
		if host and not net.address(host) then hosts[host], healthy[host] = true, probe end
	end
	local resolved = hostnames.resolve(run, hosts)
	for host, addresses in pairs(resolved) do
		if known[host] then use(run, host, known[host], false) end
		if healthy[host] then known[host] = { probe = healthy[host], address = addresses[1], at = task.now() } end
	end
	return resolved
end

---(waits) Call before each pass, once the connections that it must not use are closed.
---@param run Run
function last_addresses.refresh(run)
	local known, scaled_away, urls = known_of(run), (discovery.last(run) or {}).scaled_away, {}
	local resolved = scaled_away and learn(run, known) or {}
	for host, last in pairs(known) do
		if task.now() - last.at >= MAX_AGE then known[host] = nil end
		local nameless = known[host] ~= nil and not resolved[host]
		use(run, host, last, nameless and tables.contains(scaled_away, last.probe.member_id))
		if last.used then table.insert(urls, last.probe.peer_url) end
	end
	if not urls[1] then return end
	local responses = probing.at(run, nil, urls)
	for host, last in pairs(known) do
		local before, probe = last.probe, responses[last.probe.peer_url] or {}
		if probe.cluster_id ~= before.cluster_id or probe.member_id ~= before.member_id then use(run, host, last, false) end
	end
end

---Makes requests follow DNS again.
---@param run Run
function last_addresses.stop(run)
	for host, last in pairs(known_of(run)) do use(run, host, last, false) end
end

return last_addresses

-- Lets a supervisor reach a member at the last address of its host name, while that does not resolve. A pod that was
-- deleted by force votes without its name, and the gate needs to see that before it permits an eviction. This applies
-- only if the provider reports scale-downs.
--
-- Another pod can get the address, so each pass uses it only if the same member has just responded there.
-- SPDX-License-Identifier: MIT
local discovery = require "reconcile.observe.discovery"
local hostnames = require "reconcile.observe.hostnames"
local http = require "core.http"
local net = require "core.net"
local private = require "util.private"
local probing = require "standing.probing"
local task = require "core.task"

local last_addresses = {}

---@class LastAddress  Of a member that had quorum. The state directory keeps these by peer URL.
---@field address string
---@field cluster_id Id
---@field member_id Id
---@field client_url string?

-- `used` has the LastAddress to which requests go, and `nameless_since` a monotonic time, both by peer URL.
local state_of = private(function() return { used = {}, nameless_since = {} } end)

local MAX_AGE = 600 -- seconds

local function parse(url)
	return type(url) == "string" and net.url(url) or {}
end

local function lead(run, peer_url, last, address)
	local ports = { parse(peer_url).port, parse(last.client_url).port, probing.connection(run).http_port }
	for _, port in pairs(ports) do http.lead(parse(peer_url).host, port, address) end
end

local function use(run, peer_url, last)
	local used = state_of(run).used
	if last or used[peer_url] then lead(run, peer_url, last or used[peer_url], last and last.address or "") end
	used[peer_url] = last
end

local function recall(run, peer_url)
	local all = run.state:recall "last_addresses"
	local last = type(all) == "table" and all[peer_url]
	return type(last) == "table" and type(last.address) == "string" and net.address(last.address) and last or nil
end

-- (waits) Remembers the addresses of the members that the last pass probed. Returns those whose names do not resolve.
local function update(run, probes)
	local hosts, all, nameless = {}, {}, {}
	for _, probe in pairs(probes) do
		local host = parse(probe.peer_url).host
		if host and not net.address(host) then hosts[host] = true end
	end
	local resolved = hostnames.resolve(run, hosts)
	for _, probe in pairs(probes) do
		local url, addresses = probe.peer_url, resolved[parse(probe.peer_url).host]
		all[url] = addresses and probe.verdict == "quorum" and { address = addresses[1], cluster_id = probe.cluster_id,
			member_id = probe.member_id, client_url = probe.client_url } or recall(run, url)
		nameless[url] = not addresses and all[url] or nil
	end
	run.state:remember("last_addresses", next(all) and all or nil)
	return nameless
end

---(waits) Call before each pass, once the connections that it must not use are closed.
---@param run Run
function last_addresses.refresh(run)
	local state, probes = state_of(run), run.memory.probes
	local nameless = probes and (discovery.last(run) or {}).scaled_away and update(run, probes) or {}
	local since, urls = {}, {}
	for url, last in pairs(nameless) do
		since[url] = state.nameless_since[url] or task.now()
		if task.now() - since[url] < MAX_AGE then
			use(run, url, last)
			table.insert(urls, url)
		end
	end
	state.nameless_since = since
	local responses = urls[1] and probing.at(run, nil, urls) or {}
	for url, last in pairs(state.used) do
		local probe = responses[url]
		if not probe or probe.cluster_id ~= last.cluster_id or probe.member_id ~= last.member_id then use(run, url, nil) end
	end
end

---Makes requests follow DNS again.
---@param run Run
function last_addresses.stop(run)
	for url in pairs(state_of(run).used) do use(run, url, nil) end
end

return last_addresses

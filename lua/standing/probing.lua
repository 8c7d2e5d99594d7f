-- The options of every probe, and probes of single addresses outside a reconcile pass.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local etcd = require "core.etcd"
local facts = require "facts.clusters"
local net = require "core.net"
local told = require "etcd.overrides"

local probing = {}

-- The port at which clients have HTTP to themselves, also where etcd was told so by other means than the policy's key.
local function http_port(policy)
	local urls = not policy.etcd.http_port and told.setting(policy, "listen-client-http-urls")
	return policy.etcd.http_port or urls and math.tointeger(tonumber(urls:match ":(%d+)")) or nil
end

-- How etcd is asked, as etcd.probe, etcd.lists and etcd.ask take it; targets may follow later.
function probing.connection(run, targets)
	local o, least = run.policy.etcd, targets and targets.min_timeout or 0
	return {
		targets = targets, tls = certificates.for_clients(o.tls), peer_tls = certificates.for_peers(o.tls),
		connect_timeout = math.max(o.connect_timeout, least), timeout = math.max(o.probe_timeout, least),
		http_port = http_port(run.policy), learn = true, peer_optional = run.unlisted_host,
		except = targets and targets.except, authorization = run.memory.login.token,
	}
end

---(waits) Returns what responds at the peer URLs of another cluster, by URL. The addresses may belong to other hosts by
---now, so no login is sent and no member list is followed.
---@param run Run
---@param f Facts?  whose probes are reused
---@param urls string[]
---@return table<string, Probe>
function probing.at(run, f, urls)
	local targets, results = {}, {}
	for _, url in ipairs(urls) do
		results[url] = f and facts.probe_at(f, url)
		if not results[url] and net.url(url) then table.insert(targets, { key = url, peer_url = url }) end
	end
	local options = probing.connection(run, targets)
	options.learn, options.authorization = false, nil
	for _, probe in ipairs(targets[1] and etcd.probe(options) or {}) do results[probe.key] = probe end
	return results
end

return probing

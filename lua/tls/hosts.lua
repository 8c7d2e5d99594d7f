-- Selects the addresses and names that this node's certificate covers. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local net = require "core.net"
local tables = require "util.tables"
local tls_issue = require "config.tls_issue"

local hosts = {}

local function add(set, list)
	for _, text in pairs(list or {}) do
		local url = net.url(text)
		local host = tls_issue.host(url and url.host or text)
		if host and host ~= "0.0.0.0" and host ~= "::" then set[host] = true end
	end
end

local function leads_here(f, host)
	local own = {}
	add(own, f.me.addresses)
	for _, address in ipairs(f.inventory and f.inventory.resolved and f.inventory.resolved[host] or {}) do
		if own[address] then return true end
	end
	return own[host]
end

-- Peers dial the URL in the member list, which may use another name or address of this node.
local function add_listed(set, f)
	local listed, id = {}, f.me.running and f.me.running.member_id or f.data_dir.member_id
	for _, cluster in ipairs(f.clusters) do
		local member = id and clusters.find(cluster.members, id)
		add(listed, member and member.peer_urls)
	end
	for host in pairs(listed) do set[host] = set[host] or leads_here(f, host) end
end

---Returns the hosts without which a certificate is unusable.
---@param etcd PolicyEtcd
---@param f Facts
---@param started Me?  the identity that the running etcd was started with
---@return string[]
function hosts.required(etcd, f, started)
	local set = {}
	add(set, { f.me.address, f.me.own, started and started.address })
	add(set, etcd.tls.issue.names)
	add(set, etcd.tls.issue.ca_key and etcd.tls.issue.registered) -- a command may refuse them
	add_listed(set, f)
	return tables.sorted(set)
end

---Returns the hosts to request. etcd also checks a peer's source address, which may be any address of the instance.
---@param etcd PolicyEtcd
---@param f Facts
---@param required string[]
---@param previous string[]?  the current certificate's hosts, which stand in for a missing discovery result
---@return string[]
function hosts.requested(etcd, f, required, previous)
	local set, instance, listen = {}, clusters.myself(f.inventory), etcd.listen
	add(set, required)
	add(set, { "localhost", "127.0.0.1", "::1" })
	add(set, instance and instance.addresses or previous)
	local others = etcd.tls.issue.ca_key and instance and instance.other_addresses -- a command may refuse them
	for _, list in pairs(others or {}) do add(set, list) end
	add(set, type(listen) == "table" and listen.client or nil)
	return tables.sorted(set)
end

---Returns the requested hosts together with the registered names, or nil if they already include those.
---@param issue IssueSettings
---@param requested string[]
---@return string[]?
function hosts.with_registered(issue, requested)
	local set = {}
	add(set, requested)
	add(set, issue.registered)
	local all = tables.sorted(set)
	return #all > #requested and all or nil
end

return hosts

-- hostnames.lua - what the host names in peer URLs stand for, asked side by side and for a bounded time.  A
-- name that cannot be resolved in it is left out: nothing follows from that.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local net = require "core.net"
local task = require "core.task"
local identity = require "facts.identity"
local private = require "util.private"
local tables = require "util.tables"
local tasks = require "util.task"

local names = {}

local state_of = private() -- by host name

local PATIENCE = 2 -- seconds that a look waits
local REUSE = 5 -- seconds that an answer serves

local function add(set, host)
	if host and not net.address(host) then set[host] = true end
end

local function add_urls(set, list)
	for _, one in ipairs(list or {}) do
		for _, url in ipairs(one.peer_urls) do
			local parsed = net.url(url)
			add(set, parsed and parsed.host)
		end
	end
end

-- Whether a machine's host name says nothing but an address that it is known to have, as AWS's own names do
-- ("ip-10-0-0-7.ec2.internal").
local function spells(host, addresses)
	local digits = host:match "^ip%-(%d+%-%d+%-%d+%-%d+)%."
	return digits ~= nil and digits:gsub("%-", ".") == addresses.private_v4
end

-- Every host name of a member, a founder or a machine -> set
-- The names that a provider gives to its machines tell which of them a member runs on.  Where no member and no founder
-- is known, nobody asks that, and a resolver that hangs holds up no founding.
---@param f Facts
function names.of(f)
	local set, claim = {}, f.data_dir.claim
	local anybody = f.data_dir.founders or claim or f.marker
	for _, probe in pairs(f.probes) do
		add_urls(set, probe.members)
		anybody = anybody or probe.members
	end
	add_urls(set, f.data_dir.founders)
	add_urls(set, claim and claim.list)
	add_urls(set, f.marker and f.marker.list)
	add_urls(set, { f.me })
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		add_urls(set, { { peer_urls = { instance.peer_url } } })
		local host = instance.addresses.hostname
		if anybody and host and not spells(host, instance.addresses) then add(set, host) end
	end
	return set
end

local function ask(entry, host)
	entry.asking = task.spawn(function()
		entry.addresses = net.resolve(host)
		entry.asking, entry.at = nil, task.now()
	end)
	return entry.asking
end

-- (waits) A set of host names -> their addresses; the run remembers what was asked.
---@param run Run
---@param set table<string, boolean>
---@return table<string, string[]>
function names.resolve(run, set)
	local known, asking = state_of(run), {}
	for host in pairs(set) do
		local entry = known[host] or {}
		known[host] = entry
		local fresh = entry.at and task.now() - entry.at < REUSE
		local late = entry.asking and entry.late -- it was waited for already
		if not fresh and not late then table.insert(asking, entry.asking or ask(entry, host)) end
	end
	if asking[1] then
		tasks.race(function()
			for _, one in ipairs(asking) do one:join() end
		end, function() task.sleep(PATIENCE) end)
	end
	local resolved = {}
	for host in pairs(set) do
		local entry = known[host]
		entry.late = entry.asking ~= nil
		resolved[host] = entry.addresses
	end
	return resolved
end

-- Nobody waits for an answer any more.
function names.stop(run)
	for _, entry in pairs(state_of(run)) do
		if entry.asking then entry.asking:cancel() end
		entry.asking = nil
	end
end

-- (waits) Sees to it that this machine finds its own etcd by a name that stands for its loopback interface, as Debian
-- has it in /etc/hosts: etcd listens at the address that the others know.
---@param run Run
---@param f Facts
function names.lead_home(run, f)
	local host = f.me.address
	if not f.me.peer_urls[1] or net.address(host) then return end
	if tables.any(names.resolve(run, { [host] = true })[host] or {}, identity.is_reachable) then return end
	local peers, clients = identity.listen(run.policy, f)
	for mine, heard in pairs { [f.me.peer_urls[1]] = peers[1], [f.me.client_urls[1]] = clients[1] } do
		local at = net.url(heard).host
		if at == "0.0.0.0" or at == "::" then at = "127.0.0.1" end
		http.lead(host, net.url(mine).port, at)
	end
end

-- Every address of this machine, names among them: as the provider has it, of its interfaces, and of its
-- names.  A name that /etc/hosts gives to the loopback interface, as Debian does for the host's own, is
-- of this machine; `localhost` is of every machine.
---@param me Me
---@param instance Instance?
---@param resolved table<string, string[]>
---@return string[]
function names.mine(me, instance, resolved)
	local list = { me.address }
	for _, address in pairs(instance and instance.addresses or {}) do table.insert(list, address) end
	for i = 1, #list do
		for _, address in ipairs(resolved[list[i]] or {}) do table.insert(list, address) end
	end
	for _, address in ipairs(net.interfaces() or {}) do
		if identity.is_reachable(address) then table.insert(list, address) end
	end
	local on_loopback = tables.any(list, function(host) return net.address(host) and not identity.is_reachable(host) end)
	for host, addresses in pairs(not on_loopback and resolved or {}) do
		for _, address in ipairs(host:find "localhost" and {} or addresses) do
			if not identity.is_reachable(address) then table.insert(list, host) end
		end
	end
	return list
end

return names

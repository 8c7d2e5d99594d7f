-- The methods of an adoption trial: each node's own policy, the operator's commands, and the write load.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fleet = require "tools.chaos.fleet"
local http = require "core.http"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local pki = require "spec.integration.pki"
local task = require "core.task"

local TIMEOUT = tonumber(os.getenv "CHAOS_TIMEOUT") or 60 -- seconds
local KEEP = '{ interval = 1, lease = 5, listen = "%s:%d", stop_timeout = 20, restart = { 0.2, 1 } }'
local TLS = [[{ ca = "$ca", cert = "$cert", key = "$key", client_auth = true,
	peer_ca = "$ca", peer_cert = "$cert", peer_key = "$key", peer_client_auth = true }]]

---@class AdoptionNode: ChaosNode
---@field member_name string?  if its policy sets one
---@field tls table?  for http.request, if its policy has TLS
---@field static_list table?  its instance list in the form of a list file, for the oracle
---@field dead boolean?  lists mark it as dead

---@class AdoptionTrial: ChaosTrial
---@field setup AdoptionSetup
---@field members AdoptionNode[]  the nodes that must be the cluster after the current step
---@field cluster_id string?  in decimal
---@field tls boolean  the nodes that are started from now on use TLS
---@field acknowledged Writes
---@field written integer  the number of the last write
---@field writing Task?
---@field neighbour AdoptionNode[]?  the members of the other cluster
local trial = {}

---(waits) Creates the CA and the common part of the policies.
function trial:prepare()
	pki.authority(self.world.root .. "/ca")
	self.world.policy.decide = "steady { evict_after = 1 }"
	self.world.policy.interval = "0.5"
	self.world.etcd.connect_timeout, self.world.etcd.probe_timeout = "2", "3"
	function self.world.policy.keep(node) return KEEP:format(node.address, fleet.STATUS_PORT) end
	self.members, self.acknowledged, self.written, self.tls = {}, {}, 0, self.setup.tls
	self:start_writing()
end

---(waits) Returns the node of this name, and creates it on first use.
---@param name string
---@return AdoptionNode
function trial:node(name)
	local node = self.fleet:node(name)
	if node.options then return node end
	node.options = { policy = {}, etcd = {} }
	node.member_name = ({ named = name, literal = "infra" .. #self.fleet.nodes })[self.setup.naming]
	if self.setup.naming == "literal" then node.options.etcd.name = ("%q"):format(node.member_name) end
	if self.tls then self:enable_tls(node) end
	return node
end

---(waits) Gives a node a certificate, and a policy with mutual TLS on both ports.
---@param node AdoptionNode
function trial:enable_tls(node)
	local ca, etcd = self.world.root .. "/ca", node.options.etcd
	pki.issue(ca, node.name, { node.address, "127.0.0.1" })
	node.tls = { ca = ca .. "/ca.crt", cert = ("%s/%s.crt"):format(ca, node.name),
		key = ("%s/%s.key"):format(ca, node.name) }
	etcd.scheme, etcd.peer_scheme = '"https"', '"https"'
	etcd.tls = TLS:gsub("%$(%a+)", node.tls)
end

---@param node AdoptionNode
---@param port integer
---@return string
function trial.url(node, port)
	return ("%s://%s:%d"):format(node.tls and "https" or "http", node.address, port)
end

---(waits) Returns the first true value of `condition`. Raises a violation of this kind after the timeout.
---@param kind string
---@param what string  describes the condition
---@param condition fun(): any, string?
---@return any
function trial:expect(kind, what, condition)
	local value, reason = self:await(condition, TIMEOUT)
	if not value then self:fail(kind, "expected within %d s that %s: %s", TIMEOUT, what, reason or "it did not happen") end
	self:log("%s", what)
	return value
end

---(waits) Runs a command on a node.
---@param node AdoptionNode
---@param ... string  the command and its arguments
---@return integer status, string output, string stdout  `output` includes stderr
function trial:command(node, ...)
	local run = self.fleet:spawn(node, ...)
	return run:exit(), run:stdout() .. run:log(), run:stdout()
end

---(waits) Repeats a command until it exits with status 0.
---@param node AdoptionNode
---@param ... string
function trial:succeed(node, ...)
	local argv = { ... }
	self:expect("command", ("`%s` succeeds on %s"):format(table.concat(argv, " "), node.name), function()
		local status, output = self:command(node, table.unpack(argv))
		return status == 0, output
	end)
end

---(waits) Returns whether /readyz responds with 200, and its body.
---@param node AdoptionNode
---@return boolean, string
function trial.readiness(node)
	local url = ("http://%s:%d/readyz"):format(node.address, fleet.STATUS_PORT)
	local response = http.request { url = url, timeout = 2, proxy = false } or { body = "" }
	return response.status == 200, response.body
end

---(waits) Sets the `static` list of some nodes, and reloads their supervisors if it has changed.
---@param nodes AdoptionNode[]
---@param listed AdoptionNode[]
---@param desired integer?  by default the number of listed nodes that are not dead
function trial:set_list(nodes, listed, desired)
	local entries, instances = {}, {}
	for i, node in ipairs(listed) do
		instances[i] = { name = node.name, state = node.dead and "dead" }
		local name = self.setup.naming == "named" and (", name = %q"):format(node.name) or ""
		local fields = name .. (node.dead and ', state = "dead"' or "")
		entries[i] = (fields == "" and "%q" or "{ address = %q%s }"):format(node.address, fields)
	end
	local source = ("static { %s, desired = %s }"):format(table.concat(entries, ", "), desired)
	for _, node in ipairs(nodes) do
		local changed = node.options.policy.discover ~= source
		node.options.policy.discover, node.static_list = source, { instances = instances, desired = desired }
		if changed and fleet.running(node) then
			self:succeed(node, "check") -- also writes the policy file
			self.fleet:reload(node)
		end
	end
end

---(waits) Makes these nodes the expected members, gives each the complete list, and starts their supervisors.
---@param nodes AdoptionNode[]
function trial:set_members(nodes)
	self.members = nodes
	self:set_list(nodes, nodes)
	self.fleet:start(nodes)
end

---@param nodes AdoptionNode[]
---@return AdoptionNode[]  the other members
function trial:without(nodes)
	return lists.filter(self.members, function(node) return not lists.contains(nodes, node) end)
end

---(waits) Writes a new key through a node. Returns its number if that was acknowledged, or nil and the error.
---@param node AdoptionNode
---@return integer?, string
function trial:write(node)
	self.written = self.written + 1
	local number = self.written
	local cluster_id, message = client.put(node, number)
	self.acknowledged[number] = cluster_id and true
	return cluster_id and number, message
end

---Writes through each member in turn, until `self.writing` is cancelled.
function trial:start_writing()
	self.writing = self:background(function()
		while true do
			if self.members[1] then self:write(self.members[self.written % #self.members + 1]) end
			task.sleep(0.1)
		end
	end)
end

---(waits) Returns the entry that the etcd on `via` has for a node's peer URL.
---@param via AdoptionNode
---@param node AdoptionNode
---@return table? member, table? response, string body
function trial:member(via, node)
	local response, body = client.call(via, "cluster/member/list", {})
	return lists.filter(response and response.members or {}, function(member)
		return table.concat(member.peerURLs, ",") == self.url(node, 2380)
	end)[1], response, body
end

---(waits) Removes or updates a node's member, as etcdctl does. etcd refuses a removal for 5 s after a member connects.
---@param via AdoptionNode
---@param node AdoptionNode
---@param action "remove"|"update"
---@param peer_url string?  for an update
function trial:change_member(via, node, action, peer_url)
	local id = self:expect("error", node.name .. " is a member", function() return (self:member(via, node)) end).ID
	self:expect("error", ("etcd accepts `member %s`"):format(action), function()
		local response, body = client.call(via, "cluster/member/" .. action,
			{ ID = id, peerURLs = peer_url and json.list { peer_url } })
		return response or body:find "member not found", body
	end)
end

return trial

-- The settings of etcd.tls.issue.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local policies = require "config.load"

local function load(change)
	local etcd = { tls = { issue = { ca_cert = "/ca.crt", ca_key = "/ca.key" } } }
	change(etcd, etcd.tls.issue)
	return policies.of("p.lua", { discover = function() end, etcd = etcd })
end

describe("etcd.tls.issue", function()
	it("implies mutual TLS on both ports", function()
		local policy = assert(load(function() end))
		local etcd, tls = policy.etcd, policy.etcd.tls
		assert.same({ "https", "https", true, true, "/ca.crt", "/ca.crt", "/var/lib/etcd.state/node.key" },
			{ etcd.scheme, etcd.peer_scheme, tls.client_auth, tls.peer_client_auth, tls.ca, tls.peer_ca, tls.key })
		assert.same({}, policy.warnings)
	end)

	for message, change in pairs {
		["issue: set exactly one"] = function(_, issue) issue.command = { "sign" } end,
		["one of `ca_key` .* and `command`"] = function(_, issue) issue.ca_key = nil end,
		["issue.ca_cert"] = function(_, issue) issue.ca_cert = nil end,
		["expected a path"] = function(_, issue) issue.ca_key = "-----BEGIN PRIVATE KEY-----" end,
		["issue.lifetime"] = function(_, issue) issue.lifetime = 0 end,
		["issue.names"] = function(_, issue) issue.names = { "a,DNS:b" } end,
		["peer_scheme: this key conflicts with etcd.tls.issue"] = function(etcd) etcd.peer_scheme = "http" end,
		["auto: this key conflicts with etcd.tls.issue"] = function(etcd) etcd.tls.auto = true end,
		["client_auth: this key conflicts with etcd.tls.issue"] = function(etcd) etcd.tls.client_auth = false end,
	} do
		it("rejects a policy with the message: " .. message, function()
			assert.matches(message, (select(2, load(change))))
		end)
	end
end)

-- Finds the keys that conflict with etcd.tls.issue, and derives the TLS settings that it implies.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local registered_names = require "script.registered_names"

local tls_issue = {}

local DAY = 86400
local REPLACED = { "cert", "key", "auto", "peer_ca", "peer_cert", "peer_key", "peer_auto" }
local IMPLIED = { "client_auth", "peer_client_auth", "verify" }

---Returns an IP address or DNS name in the form that a certificate holds, or nil if it is neither.
---@param text any
---@return string?
function tls_issue.host(text)
	if type(text) ~= "string" or #text > 253 then return nil end
	local name = text:lower():gsub("%.$", "")
	local rest = (name .. "."):gsub("^%*%.%f[%w]", ""):gsub("[%w_][%w_-]*%.", "")
	return net.address(text) or rest == "" and name or nil
end

---Returns the path of a key that contradicts etcd.tls.issue and a message, or nothing.
---@param given table  the policy's `etcd` table without defaults
---@return string[]?, string?
function tls_issue.conflict(given)
	local tls = given.tls
	local message = "this key conflicts with etcd.tls.issue, which sets up mutual TLS on both ports; remove the key"
	if (tls.issue.ca_key == nil) == (tls.issue.command == nil) then
		return { "etcd", "tls", "issue" }, "set exactly one of `ca_key` (the CA's private key file) and "
			.. "`command` (a program that signs certificate requests)"
	end
	for _, key in ipairs(REPLACED) do
		if tls[key] then return { "etcd", "tls", key }, message end
	end
	for _, key in ipairs(IMPLIED) do
		if tls[key] == false then return { "etcd", "tls", key }, message end
	end
	for _, key in ipairs { "scheme", "peer_scheme" } do
		if given[key] == "http" then return { "etcd", key }, message end
	end
end

---Sets the schemes, file paths and client authentication.
---@param etcd PolicyEtcd
---@param state_dir string
---@param registrars function[]?
function tls_issue.apply(etcd, state_dir, registrars)
	local tls, issue = etcd.tls, assert(etcd.tls.issue)
	issue.registered = registered_names.hosts(registrars)
	issue.dir = issue.dir or state_dir
	issue.lifetime = issue.lifetime or issue.ca_key and 30 * DAY or nil
	etcd.scheme, etcd.peer_scheme = "https", "https"
	tls.ca, tls.cert, tls.key = tls.ca or issue.ca_cert, issue.dir .. "/node.crt", issue.dir .. "/node.key"
	tls.peer_ca, tls.peer_cert, tls.peer_key = issue.ca_cert, tls.cert, tls.key
	tls.client_auth, tls.peer_client_auth = true, true
end

return tls_issue

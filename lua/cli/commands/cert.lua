-- The `cert` command: creates a CA, and client and node certificates.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local exit = require "reconcile.exit"
local log = require "core.log"
local net = require "core.net"
local pki_directory = require "tls.pki_directory"
local tables = require "util.tables"
local tls_issue = require "config.tls_issue"
local values = require "cli.values"

local USAGE = { ca = "DIR", client = "NAME DIR", node = "ADDRESS... DIR" }
local MAX_DAYS = 36500 -- a larger --lifetime cannot have been meant as days

-- Each takes the arguments before DIR, and returns its part of a CertificateOrder, or nil and a message.
local subjects = {}

function subjects.ca()
	return { name = "ca", common_name = "etcd-ca", hosts = {} }
end

function subjects.client(words, options)
	local name = words[1]
	if #name > 64 or not name:find "^[%w_][%w_.:@+-]*$" then
		return nil, ("NAME is a file name and the Common Name: expected up to 64 letters, digits and the characters "
			.. "_ . : @ + - that start with a letter or digit, got %s"):format(check.shown(name))
	end
	return { name = name, common_name = not options.no_common_name and name or nil, hosts = {} }
end

-- A node's certificate has no Common Name, which etcd's HTTP gateway rejects when authentication is enabled.
function subjects.node(words)
	local hosts = { localhost = true, ["127.0.0.1"] = true, ["::1"] = true }
	for _, word in ipairs(words) do
		local host = tls_issue.host(word)
		local mistyped = host and not net.address(host) and ("." .. host):find "%.%d+$"
		if not host or mistyped or host == "0.0.0.0" or host == "::" then
			return nil, ("ADDRESS: expected an IP address of the node or a DNS name, without brackets or a port, got %s")
				:format(check.shown(word))
		end
		hosts[host] = true
	end
	if words[1]:find "^%*" then return nil, "the first ADDRESS names the files, so it cannot be a wildcard" end
	return { name = tls_issue.host(words[1]), hosts = tables.sorted(hosts) }
end

---@return CertificateOrder?, string?
local function order_of(options)
	local role, words = options.kind, options.words
	local dir = table.remove(words)
	if not dir or dir == "" or (role == "ca") ~= (#words == 0) or role == "client" and words[2] then
		return nil, ("expected the arguments %s; see etcd-bootstrap help cert"):format(USAGE[role])
	elseif role == "ca" and options.renew then
		return nil, "--renew is for client and node certificates; to extend a CA, see docs/runbooks/expired-certificates.md"
	elseif role == "ca" and options.no_common_name then
		return nil, "--no-common-name is for client certificates"
	end
	local order, message = subjects[role](words, options)
	if not order then return nil, message end
	if role ~= "ca" and order.name:lower() == "ca" then
		return nil, "the name ca is reserved for the CA's own files; choose another"
	end
	order.role, order.dir, order.renew = role, dir:gsub("/+$", ""), options.renew
	order.lifetime = options.lifetime and options.lifetime.seconds
	return order
end

---@param options cli.Options
---@return integer status
return function(_, options)
	local role, unknown = values.choice(options.kind, tables.sorted(USAGE))
	if not role then return exit.usage("cert: " .. unknown) end
	local order, message = order_of(options)
	if not order then return exit.usage(("cert %s: %s"):format(role, message)) end
	local written, failure, code = pki_directory.issue(order)
	if not written then return exit.failed(("cert %s: %s"):format(role, failure), code) end
	if options.lifetime and options.lifetime.unitless and order.lifetime <= MAX_DAYS then
		log.warn(("--lifetime %d has no unit, so %s expires in %d seconds; if you meant days, %s --lifetime %dd"):format(
			order.lifetime, written[1], order.lifetime, role == "ca" and "delete ca.crt and ca.key, and run this again with"
			or "run this again with --renew and", order.lifetime))
	end
	io.stdout:write(table.concat(written, "\n"), "\n")
	return exit.OK
end

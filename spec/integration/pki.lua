-- pki.lua - a certificate authority for one test, made by openssl.
-- SPDX-License-Identifier: MIT

local net = require "core.net"
local world = require "spec.integration.world"

local pki = {}

local curve = { "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "365" }

local function request(argv)
	table.move(curve, 1, #curve, #argv + 1, argv)
	world.succeed("openssl", "req", "-x509", table.unpack(argv))
end

--- A certificate authority in a directory: ca.crt, ca.key.
function pki.authority(dir)
	world.succeed("mkdir", "-p", dir)
	request { "-keyout", dir .. "/ca.key", "-out", dir .. "/ca.crt", "-subj", "/CN=" .. dir:match "[^/]+$" }
	return dir
end

--- A certificate for these addresses and host names: NAME.crt, NAME.key in the authority's directory.
--- usage: its extended key usage, where it is to have one.
function pki.issue(dir, name, addresses, usage)
	local names = {}
	for i, address in ipairs(addresses) do
		names[i] = (net.address(address) and "IP:" or "DNS:") .. address
	end
	local words = { "-CA", dir .. "/ca.crt", "-CAkey", dir .. "/ca.key", "-subj", "/O=" .. name,
		"-keyout", dir .. "/" .. name .. ".key", "-out", dir .. "/" .. name .. ".crt",
		"-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=" .. table.concat(names, ",") }
	if usage then table.move({ "-addext", "extendedKeyUsage=" .. usage }, 1, 2, #words + 1, words) end
	request(words)
end

--- Switches a world to etcd.tls.issue with a new CA, and returns the CA's directory.
--- settings: Lua source of further fields of `issue`.
function pki.self_issuing(w, settings)
	local dir = pki.authority(w.root .. "/ca")
	pki.issue(dir, "client", { "127.0.0.1", "10.77.255.254" }) -- our source addresses, for specs and chaos
	w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/client.crt", key = dir .. "/client.key" }
	w.etcd.tls = ("{ issue = { ca_cert = %q, ca_key = %q, %s } }"):format(w.tls.ca, dir .. "/ca.key", settings or "")
	return dir
end

--- Returns an issuer command that signs with the CA in `dir`; further arguments go to openssl.
function pki.command(dir, ...)
	return { "openssl", "x509", "-req", "-CA", dir .. "/ca.crt", "-CAkey", dir .. "/ca.key", "-days", "1",
		"-copy_extensions", "copy", ... }
end

return pki

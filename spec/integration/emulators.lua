-- Object storage emulators for specs, with TLS: fake-gcs-server and Azurite. They end with the world.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local CACHE = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
local PORT = "9443"

local emulators = {}

local function start(w, name, installer, command)
	local certs, address = pki.authority(w.root .. "/certs-" .. name), w:address(name)
	pki.issue(certs, name, { address })
	local argv = command(address, ("%s/%s.crt"):format(certs, name), ("%s/%s.key"):format(certs, name))
	assert(fs.stat(argv[1]), ("%s is not installed; run %s %s"):format(name, installer, name))
	local run = w:process(name, argv)
	local server = { endpoint = ("https://%s:%s"):format(address, PORT), ca = certs .. "/ca.crt" }
	world.wait(function()
		return http.request { url = server.endpoint, tls = { ca = server.ca }, timeout = 2 }, run:log()
	end, 90, name .. " is ready")
	return server
end

---Starts a server with the bucket "etcd".
---@return {endpoint: string, ca: string}
function emulators.gcs(w)
	local server = start(w, "fake-gcs-server", "tools/go/build", function(address, cert, key)
		return { CACHE .. "/bin/fake-gcs-server", "-backend", "memory", "-host", address, "-port", PORT,
			"-cert-location", cert, "-private-key-location", key, "-log-level", "error" }
	end)
	local response = assert(http.request { url = server.endpoint .. "/storage/v1/b", body = '{"name":"etcd"}', tls = { ca = server.ca } })
	assert(response.status == 200, response.body)
	return server
end

---Starts a server with the account "etcdaccount" and the container "etcd".
---@return {endpoint: string, ca: string, key: string, sas: string}
function emulators.azure(w)
	local secret, expiry = crypto.random(64), os.date("!%Y-%m-%dT%H:%M:%SZ", os.time() + 86400)
	local server = start(w, "azurite", "tools/node/install", function(address, cert, key)
		return { CACHE .. "/node/azurite/node_modules/.bin/azurite-blob", "--disableTelemetry", "--silent", "--location", w.root,
			"--blobHost", address, "--blobPort", PORT, "--cert", cert, "--key", key, "--oauth", "basic",
			env = { PATH = CACHE .. "/conda/node/bin", AZURITE_ACCOUNTS = "etcdaccount:" .. crypto.base64(secret) } }
	end)
	local signature = crypto.hmac(secret, ("etcdaccount\nrwdlc\nb\nco\n\n%s\n\n\n2019-12-12\n"):format(expiry))
	server.key = crypto.base64(secret)
	server.sas = ("sv=2019-12-12&ss=b&srt=co&sp=rwdlc&se=%s&sig=%s"):format(expiry, require "sdk.rest".encode(crypto.base64(signature)))
	local response = assert(http.request { url = server.endpoint .. "/etcdaccount/etcd?restype=container&" .. server.sas,
		method = "PUT", body = "", tls = { ca = server.ca } })
	assert(response.status == 201, response.body)
	return server
end

return emulators

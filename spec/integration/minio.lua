-- A real S3 server for specs: MinIO with TLS and one KMS key.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local minio = { KMS_KEY = "backups" }

minio.credentials = { AWS_ACCESS_KEY_ID = "tester", AWS_SECRET_ACCESS_KEY = "testersecret", AWS_EC2_METADATA_DISABLED = "true" }

---Starts a server that ends with the world.
---@param address string?  the default is one of the world's
---@return {endpoint: string, ca: string}
function minio.start(w, address)
	address = address or w:address "minio"
	local cache = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
	local program, certs = cache .. "/conda/minio/bin/minio", w.root .. "/certs"
	assert(fs.stat(program), "MinIO is not installed; run tools/conda/install minio")
	assert(fs.mkdir(certs))
	pki.authority(certs)
	pki.issue(certs, "public", { address })
	assert(fs.rename(certs .. "/public.key", certs .. "/private.key"))
	local run = w:process("minio", { program, "server", w.root .. "/objects", "--address", address .. ":9000", "--certs-dir", certs, env = {
		HOME = w.root, MINIO_UPDATE = "off", MINIO_BROWSER = "off", MINIO_CALLHOME_ENABLE = "off",
		MINIO_ROOT_USER = minio.credentials.AWS_ACCESS_KEY_ID, MINIO_ROOT_PASSWORD = minio.credentials.AWS_SECRET_ACCESS_KEY,
		MINIO_KMS_SECRET_KEY = minio.KMS_KEY .. ":" .. crypto.base64(crypto.random(32)),
	} })
	local server = { endpoint = ("https://%s:9000"):format(address), ca = certs .. "/ca.crt" }
	world.wait(function()
		local response = http.request { url = server.endpoint .. "/minio/health/cluster", tls = { ca = server.ca }, timeout = 2 }
		return response and response.status == 200, run:log()
	end, 30, "MinIO is ready")
	return server
end

return minio

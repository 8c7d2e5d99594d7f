-- azure_blob as a service principal or a workload identity. One scripted server plays Entra ID and the storage account.
-- SPDX-License-Identifier: MIT
local azure_blob = require "stores.azure_blob"
local crypto = require "core.crypto"
local json = require "core.json"
local log = require "core.log"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local send = require "stores.azure_blob.request"
local served = require "spec.providers.served"
local task = require "core.task"

local SECRET = "sample~S3cr3t+&="
local EMPTY = { body = "<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>" }
local JWT_BEARER = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local function token(text) return { body = json.encode { token_type = "Bearer", expires_in = 3599, access_token = text } } end

local function form(request)
	local fields = {}
	for name, value in request.body:gmatch "([^&=]+)=([^&]*)" do
		fields[name] = value:gsub("%+", " "):gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end)
	end
	return fields
end

local function unbase64url(text)
	return assert(crypto.unbase64(text:gsub("[-_]", { ["-"] = "+", ["_"] = "/" }) .. ("="):rep(-#text % 4)))
end

local function run(command)
	command.timeout = 60
	local result = assert(proc.run(command))
	assert.equal(0, result.status, result.stderr)
	return result.stdout
end

served.describe("azure_blob", function(s)
	local certificate, key, bundle

	local function environment(variables)
		local all = {
			AZURE_TENANT_ID = "tenant", AZURE_CLIENT_ID = "client", AZURE_AUTHORITY_HOST = s.server.url .. "/",
			AZURE_POD_IDENTITY_AUTHORITY_HOST = s.server.url,
		}
		for name, value in pairs(variables) do all[name] = value end
		return all
	end

	local function store(variables, client_id)
		s:environment(environment(variables))
		return azure_blob { account = "etcd", container = "etcd", prefix = "", endpoint = s.server.url, client_id = client_id }
	end

	local function respond(...) s.server:say { answers = { ... } } end

	lazy_setup(function()
		certificate, key = s.here:path "client.crt", s.here:path "client.key"
		run { "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=client", "-keyout", key, "-out", certificate }
		local other = run { "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=ca", "-keyout", s.here:path "ca.key" }
		bundle = s.here:write("client.pem", ("Bag Attributes\n" .. other .. run { "cat", certificate, key }):gsub("\n", "\r\n") .. "")
	end)

	it("logs in with a client secret, once", function()
		respond(token "first-token", EMPTY)
		local blobs = store { AZURE_CLIENT_SECRET = SECRET, AZURE_FEDERATED_TOKEN_FILE = s.here:path "absent" }
		assert.same({ {}, {} }, { blobs.list(), blobs.list() })
		local requests = s.server:asked()
		assert.same({ "POST /tenant/oauth2/v2.0/token", "Bearer first-token" }, { s.server:paths()[1], requests[3].headers.authorization })
		assert.same({
			grant_type = "client_credentials", client_id = "client", scope = "https://storage.azure.com/.default", client_secret = SECRET,
		}, form(requests[1]))
		assert.not_matches("S3cr3t", log.redact(SECRET .. requests[1].body))
	end)

	it("reads the federated token again when the access token has expired", function()
		local blobs = store { AZURE_FEDERATED_TOKEN_FILE = s.here:write("token", "first-assertion\n") }
		respond(token "first-token", EMPTY, { status = 401 }, token "second-token", EMPTY)
		assert(blobs.list())
		s.here:write("token", "second-assertion")
		assert(blobs.list())
		local requests = s.server:asked()
		assert.same({ JWT_BEARER, "first-assertion", "second-assertion", "Bearer second-token" }, {
			form(requests[1]).client_assertion_type, form(requests[1]).client_assertion, form(requests[4]).client_assertion,
			requests[5].headers.authorization,
		})
	end)

	it("signs an assertion with the certificate that matches the key", function()
		respond(token "first-token", EMPTY)
		assert(store { AZURE_CLIENT_CERTIFICATE_PATH = bundle }.list())
		local fields = form(s.server:asked()[1])
		local header, payload, signature = fields.client_assertion:match "^([%w_-]+)%.([%w_-]+)%.([%w_-]+)$"
		run { "openssl", "dgst", "-sha256", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:32",
			"-prverify", key, "-signature", s.here:write("signature", unbase64url(signature)),
			s.here:write("signed", header .. "." .. payload) }
		local fingerprint = run { "openssl", "x509", "-in", certificate, "-noout", "-sha256", "-fingerprint" }:match "=(%S+)"
		local claims = json.decode(unbase64url(payload))
		header = json.decode(unbase64url(header))
		assert.same({ JWT_BEARER, "PS256", fingerprint:gsub(":", ""):lower() },
			{ fields.client_assertion_type, header.alg, crypto.hex(unbase64url(header["x5t#S256"])) })
		assert.same({ s.server.url .. "/tenant/oauth2/v2.0/token", "client", "client", 600, "string" },
			{ claims.aud, claims.iss, claims.sub, claims.exp - claims.nbf, type(claims.jti) })
	end)

	it("prefers an account key, and the managed identity that the policy names", function()
		respond(EMPTY)
		assert(store { AZURE_CLIENT_SECRET = SECRET, AZURE_STORAGE_KEY = "c2FtcGxlLWtleQ==" }.list())
		assert.matches("^SharedKey ", s.server:asked()[1].headers.authorization)
		respond(token "first-token", EMPTY)
		assert(store({ AZURE_CLIENT_SECRET = SECRET }, "managed").list())
		assert.matches("^GET /metadata/identity/.*client_id=managed", s.server:paths()[1])
	end)

	local NO_IDENTITY = { path = "/metadata/", answers = { { status = 400, body = '{"error":"Identity not found"}' } } }
	local DENIED = { status = 403, headers = { ["x-ms-error-code"] = "AuthorizationPermissionMismatch" } }

	-- The VM has a system-assigned identity, which alone may use the container.
	local function only_managed_identity(login)
		s.server:say(
			{ path = "/tenant/", answers = { login } },
			{ path = "/metadata/", with = "client_id=", answers = NO_IDENTITY.answers },
			{ path = "/metadata/", answers = { token "managed-token" } },
			{ with = "Bearer managed-token", answers = { EMPTY } },
			{ answers = { DENIED } })
	end

	for name, case in pairs {
		["has no role"] = { {}, token "foreign-token" },
		["is rejected"] = { {}, { status = 401, body = '{"error":"invalid_client"}' } },
		["is incomplete"] = { { AZURE_TENANT_ID = "", AZURE_CLIENT_ID = "" }, EMPTY },
		["has no token file"] = { { AZURE_CLIENT_SECRET = "", AZURE_FEDERATED_TOKEN_FILE = "/nonexistent/token" }, EMPTY },
	} do
		it("uses the managed identity from then on if another tool's login " .. name, function()
			only_managed_identity(case[2])
			case[1].AZURE_CLIENT_SECRET = case[1].AZURE_CLIENT_SECRET or SECRET
			local blobs = store(case[1])
			local lines = scratch.logged(function() assert.same({}, assert(blobs.list())) end)
			assert.matches("^warn.*using the managed identity, because .*AZURE_[%u_]+", lines[1])
			only_managed_identity(case[2])
			assert.same({}, scratch.logged(function() assert(blobs.list()) end))
			assert.equal(1, #s.server:asked())
		end)
	end

	it("starts with the managed identity after a login that took all the time of a request", function()
		only_managed_identity { ["do"] = "hang" }
		s:environment(environment { AZURE_CLIENT_SECRET = SECRET })
		local o = { account = "etcd", container = "etcd", endpoint = s.server.url }
		assert.is_nil((send(o, { method = "GET", deadline = task.now() + 0.2 })))
		assert.equal(EMPTY.body, (send(o, { method = "GET" })))
	end)

	it("returns to the service principal when that has been granted the role", function()
		local blobs = store { AZURE_CLIENT_SECRET = SECRET }
		only_managed_identity(token "own-token")
		scratch.logged(function() assert(blobs.list()) end)
		s.server:say({ path = "/tenant/", answers = { token "own-token" } },
			{ with = "Bearer own-token", answers = { EMPTY } }, { answers = { DENIED } })
		assert.same({}, assert(blobs.list()))
	end)

	it("does not log in again after every denied request", function()
		local blobs, logins = store { AZURE_CLIENT_SECRET = SECRET }, 0
		s.server:say(NO_IDENTITY, { path = "/tenant/", answers = { token "own-token" } }, { answers = { DENIED } })
		for _ = 1, 5 do assert.is_nil((blobs.list())) end
		for _, request in ipairs(s.server:asked()) do
			if (request.body or ""):find "client_secret" then logins = logins + 1 end
		end
		assert.equal(2, logins)
	end)

	it("names what is wrong with the configuration, and sends no credentials", function()
		s.server:say(NO_IDENTITY)
		for _, case in ipairs {
			{ "AZURE_TENANT_ID must", { AZURE_CLIENT_SECRET = SECRET, AZURE_TENANT_ID = "" } },
			{ "AZURE_TENANT_ID must", { AZURE_CLIENT_SECRET = SECRET, AZURE_TENANT_ID = "a/b" } },
			{ "AZURE_CLIENT_ID must", { AZURE_CLIENT_SECRET = SECRET, AZURE_CLIENT_ID = "" } },
			{ "must be an https URL", { AZURE_CLIENT_SECRET = SECRET, AZURE_AUTHORITY_HOST = s.server.url:gsub("//[%d.]+", "//localhost") .. "" } },
			{ "AZURE_FEDERATED_TOKEN_FILE: .*absent", { AZURE_FEDERATED_TOKEN_FILE = s.here:path "absent" } },
			{ "blank is empty", { AZURE_FEDERATED_TOKEN_FILE = s.here:write("blank", "\n") } },
			{ "client.crt must contain", { AZURE_CLIENT_CERTIFICATE_PATH = certificate } },
			{ "client.key must contain", { AZURE_CLIENT_CERTIFICATE_PATH = key } },
		} do
			local _, message, code = store(case[2]).list()
			assert.matches(case[1], message)
			assert.equal("auth", code)
		end
		for _, request in ipairs(s.server:paths()) do assert.matches("^GET /metadata/identity/", request) end
	end)

	it("reports a rejected login, and names the identity that lacks a role", function()
		for _, status in ipairs { 400, 401, 404 } do
			s.server:say(NO_IDENTITY, { answers = {
				{ status = status, body = '{"error":"invalid_client","error_description":"AADSTS7000215: Invalid client secret"}' },
			} })
			local _, message, code = store { AZURE_CLIENT_SECRET = SECRET }.list()
			assert.matches("cannot log in as the service principal of AZURE_CLIENT_SECRET: .*AADSTS7000215", message)
			assert.equal("auth", code)
		end
		respond(token "first-token", DENIED)
		assert.matches("grant the service principal of AZURE_CLIENT_SECRET the role", (select(2, store { AZURE_CLIENT_SECRET = SECRET }.list())))
	end)

	it("keeps credentials and tokens out of the debug log and a recording", function()
		local policy = s.here:write("policy.lua", ([[return {
			discover = static { "127.0.9.1", self = "127.0.9.1" }, etcd = { data_dir = %q },
			marker = azure_blob { account = "etcd", container = "etcd", key = "m", endpoint = %q },
		}]]):format(s.here:path "data", s.server.url))
		for variable, value in pairs {
			AZURE_CLIENT_SECRET = SECRET, AZURE_CLIENT_CERTIFICATE_PATH = bundle,
			AZURE_FEDERATED_TOKEN_FILE = s.here:write("token", "S3cr3t-assertion"),
		} do
			respond(token "S3cr3t-token", { status = 404, headers = { ["x-ms-error-code"] = "BlobNotFound" } })
			local recording = s.here:path(variable)
			local result = assert(proc.run { BINARY, "plan", policy, "--log-level", "debug", "--record", recording,
				env = environment { [variable] = value }, timeout = 60 })
			local all = result.stdout .. result.stderr .. run { "grep", "-rh", "", recording }
			assert.matches("/tenant/oauth2/v2.0/token", all, 1, true)
			local assertion = form(s.server:asked()[1]).client_assertion or SECRET
			for _, secret in ipairs { "S3cr3t", assertion:sub(-16), run { "sed", "-n", "5p", key }:sub(1, 40) } do
				assert.not_matches(secret, all, 1, true)
			end
		end
	end)
end)

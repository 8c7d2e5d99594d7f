-- Logs in to Microsoft Entra ID as the service principal or workload identity that the AZURE_* variables describe.
-- Files are read at every login, because Kubernetes replaces a federated token while the pod runs.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local exchange = require "cloud.rest.exchange"
local getenv = require "util.getenv"
local jwt = require "cloud.rest.jwt"
local log = require "core.log"
local pem_bundle = require "util.pem_bundle"
local shell = require "util.shell"
local task = require "core.task"
local textfile = require "util.textfile"
local token = require "cloud.rest.token"
local url = require "cloud.rest.url"

local entra = {}

local ASSERTION = "client_assertion_type=urn:ietf:params:oauth:client-assertion-type:jwt-bearer&client_assertion="
local ASSERTION_LIFETIME = 600 -- seconds
local FILE_LIMIT = 1 << 20 -- bytes

local function encode_secret(secret)
	log.secret(secret)
	log.secret(url.encode(secret))
	return url.encode(secret)
end

local function by_secret(secret)
	return "client_secret=" .. encode_secret(secret)
end

local function by_federated_token(path)
	local text, message = textfile.read(path, FILE_LIMIT)
	if not text then return nil, message end
	text = text:match "%S+"
	if not text then return nil, path .. " is empty" end
	return ASSERTION .. encode_secret(text)
end

-- Returns the SHA-256 digest of the bundle's certificate for the bundle's key.
local function thumbprint(bundle)
	for _, block in ipairs(pem_bundle.certificates(bundle)) do
		local der = crypto.matches(block, bundle) and crypto.unbase64((block:gsub("%-%-%-%-%-[^\n]*", ""):gsub("%s", "")))
		if der then return crypto.sha256(der) end
	end
end

local function by_certificate(path, client, endpoint)
	local bundle, message = textfile.read(path, FILE_LIMIT)
	if not bundle then return nil, message end
	local digest, now = thumbprint(bundle), math.floor(task.time())
	local assertion = digest and jwt.sign(bundle, { alg = "PS256", ["x5t#S256"] = jwt.base64url(digest) }, {
		aud = endpoint, iss = client, sub = client, jti = crypto.hex(crypto.random(16)), nbf = now,
		exp = now + ASSERTION_LIFETIME,
	})
	if not assertion then
		return nil, ("%s must contain a PEM certificate and its unencrypted RSA key; if it is a PKCS#12 file, "
			.. "`openssl pkcs12 -nodes -in %s` prints both"):format(path, shell.path(path))
	end
	return ASSERTION .. assertion
end

-- In the order of the Azure SDKs. `prove` returns the form fields that authenticate the client.
local METHODS = {
	{ variable = "AZURE_CLIENT_SECRET", identity = "service principal", prove = by_secret },
	{ variable = "AZURE_CLIENT_CERTIFICATE_PATH", identity = "service principal", prove = by_certificate },
	{ variable = "AZURE_FEDERATED_TOKEN_FILE", identity = "workload identity", prove = by_federated_token },
}

-- Credentials travel in the request's body, so plain HTTP is allowed only to this node.
local function token_endpoint()
	local tenant, authority = getenv "AZURE_TENANT_ID", getenv "AZURE_AUTHORITY_HOST" or "login.microsoftonline.com"
	if not tenant or not tenant:find "^%w[%w.-]*$" then
		return nil, "AZURE_TENANT_ID must be set to the tenant's ID or domain name"
	end
	authority = (authority:find "://" and authority or "https://" .. authority):gsub("/+$", "")
	if not authority:find "^https://[^/%s@?#][^%s@?#]*$" and not authority:find "^http://127%.%d+%.%d+%.%d+:%d+$" then
		return nil, "AZURE_AUTHORITY_HOST must be an https URL such as https://login.microsoftonline.us"
	end
	return ("%s/%s/oauth2/v2.0/token"):format(authority, tenant)
end

local function log_in(method, resource, deadline)
	local client, endpoint, message = getenv "AZURE_CLIENT_ID", token_endpoint()
	if not client then return nil, "AZURE_CLIENT_ID must be set to the application's client ID" end
	if not endpoint then return nil, message end
	local proof, problem = method.prove(getenv(method.variable), client, endpoint)
	if not proof then return nil, problem end
	local body, response, code, failure = exchange.ask {
		what = "Entra ID", url = endpoint, method = "POST", deadline = deadline,
		headers = { ["Content-Type"] = "application/x-www-form-urlencoded" },
		body = ("grant_type=client_credentials&client_id=%s&scope=%s&%s")
			:format(url.encode(client), url.encode(resource:gsub("/$", "") .. "/.default"), proof),
	}
	if not body then return nil, response, (not failure or failure.status >= 429) and code or nil end
	if type(body.access_token) ~= "string" then
		return nil, "the response has no access_token; check AZURE_AUTHORITY_HOST and any proxy", "parse"
	end
	return body.access_token
end

---Returns a token source and the identity's name for messages, or nil if the environment has no credentials.
---@param o {resource: string}
---@return rest.TokenSource?, string?
function entra.token(o)
	for _, method in ipairs(METHODS) do
		if getenv(method.variable) then
			local name = ("the %s of %s"):format(method.identity, method.variable)
			return token.new(function(deadline)
				local text, message, code = log_in(method, o.resource, deadline)
				if not text then return nil, ("cannot log in as %s: %s"):format(name, message), code or "auth" end
				return text, name
			end), name
		end
	end
end

return entra

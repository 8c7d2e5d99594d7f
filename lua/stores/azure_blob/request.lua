-- Sends one authorized request to a container in Azure Blob Storage.
-- SPDX-License-Identifier: MIT
local credentials = require "stores.azure_blob.credentials"
local crypto = require "sdk.crypto"
local log = require "log"
local options = require "sdk.options"
local rest = require "sdk.rest"
local task = require "task"

local API_VERSION = "2021-08-06"
local RESOURCE = "https://storage.azure.com/"
local RELOGIN_INTERVAL = 60 -- seconds; Entra ID throttles clients that log in repeatedly
local LOGIN_TIMEOUT = 60 -- seconds, for a request without a deadline
local FALLBACK_TIMEOUT = 5 -- seconds for the instance metadata service, which only Azure has
local MIN_LOGIN_TIME = 0.1 -- seconds; a timeout may fire just before its deadline

-- In the order of "Authorize with Shared Key".
local SIGNED_HEADERS = {
	"content-encoding", "content-language", "content-length", "content-md5", "content-type", "date",
	"if-modified-since", "if-match", "if-none-match", "if-unmodified-since", "range",
}

---@class AzureRequest
---@field method string
---@field blob string?  nil for the container itself
---@field query table<string, string>?
---@field headers table<string, string>?  with lower-case names
---@field body string?
---@field deadline number?
---@field retry_for number?
---@field absent string?  the Azure error code to report as "missing"

local function shared_key(login, request, url, headers)
	local lines, length = { request.method }, #(request.body or "")
	for i, name in ipairs(SIGNED_HEADERS) do
		lines[i + 1] = name == "content-length" and length > 0 and length or headers[name] or ""
	end
	for _, name in ipairs(options.sorted(headers)) do
		if name:find "^x%-ms%-" then table.insert(lines, name .. ":" .. headers[name]) end
	end
	table.insert(lines, "/" .. login.account .. url:match "//[^/]+([^?]*)")
	for _, name in ipairs(options.sorted(request.query or {})) do
		table.insert(lines, name .. ":" .. request.query[name])
	end
	return ("SharedKey %s:%s"):format(login.account, crypto.base64(crypto.hmac(login.key, table.concat(lines, "\n"))))
end

local function url_of(login, path, query)
	local fields = { login.sas }
	for _, name in ipairs(options.sorted(query)) do table.insert(fields, name .. "=" .. rest.encode(query[name])) end
	return login.endpoint .. path .. (fields[1] and "?" .. table.concat(fields, "&") or "")
end

local function headers_of(request)
	local headers, digest = request.headers or {}, request.body and crypto.md5_digest()
	headers["x-ms-version"] = API_VERSION
	headers["x-ms-date"] = os.date("!%a, %d %b %Y %H:%M:%S GMT", math.floor(task.time()))
	if digest then
		digest:add(request.body)
		headers["content-md5"] = crypto.base64(digest:value())
	end
	return headers
end

---@class AzureIdentity
---@field name string  for messages
---@field log_in fun(): rest.TokenSource
---@field token rest.TokenSource?

local function managed_token(client_id)
	return rest.azure_token { resource = RESOURCE, client_id = client_id }
end

-- AZURE_CLIENT_ID may name a managed identity, or the other tool's application, which the metadata service rejects.
local function fallback_token()
	local client_id = rest.getenv "AZURE_CLIENT_ID"
	local source = managed_token(client_id)
	return function(rejected, deadline)
		deadline = math.min(deadline, task.now() + FALLBACK_TIMEOUT)
		local token, message, code = source(rejected, deadline)
		if code ~= "http" or not client_id then return token, message, code end
		local default = managed_token(nil)
		token, message, code = default(nil, deadline)
		if token then source, client_id = default, nil end
		return token, message, code
	end
end

-- Credentials in the environment may be meant for another tool, so the managed identity is their fallback.
---@return AzureIdentity[]
local function identities_of(o)
	local function from_environment() return rest.entra_token { resource = RESOURCE } end
	local name = not o.client_id and select(2, from_environment())
	if name then
		return { { name = name, log_in = from_environment }, { name = "the managed identity", log_in = fallback_token } }
	end
	local client_id = o.client_id or rest.getenv "AZURE_CLIENT_ID"
	return { { name = "the managed identity", log_in = function() return managed_token(client_id) end } }
end

---@return any, any, Code?, table?
local function send(o, request, login, identity)
	local path = "/" .. o.container .. (request.blob and "/" .. rest.encode(request.blob, "/") or "")
	local url, headers = url_of(login, path, request.query or {}), headers_of(request)
	if login.key then headers.authorization = shared_key(login, request, url, headers) end
	local body, response, code, failure = rest.request {
		what = "azure_blob", method = request.method, url = url, headers = headers, body = request.body, text = true,
		token = identity and identity.token, ca = o.ca, deadline = request.deadline, retry_for = request.retry_for,
	}
	if body then return body, response end
	local reason = failure and failure.headers["x-ms-error-code"]
	if code == "missing" and not (reason and reason == request.absent) then code = "http" end
	if reason == "InvalidAuthenticationInfo" then code = "auth" end -- also sent with status 400
	if failure and reason then
		response = ("azure_blob %s %s: status %d: %s"):format(request.method, path, failure.status, reason)
		if reason == "AuthorizationPermissionMismatch" and not login.key then
			response = (login.sas and "%s; the SAS token in %s needs the permissions rwdl"
				or "%s; grant %s the role Storage Blob Data Contributor")
				:format(response, identity and identity.name or login.source)
		elseif code == "denied" or code == "auth" then
			response = ("%s; check %s and the storage account's firewall")
				:format(response, identity and identity.name or "the credentials from " .. login.source)
		end
	end
	return nil, response, code, failure
end

-- Returns whether the identity cannot log in or is rejected, and the results of the request.
local function send_as(o, request, login, identity)
	identity.token = identity.token or identity.log_in()
	local token, message, code = identity.token(nil, request.deadline or task.now() + LOGIN_TIMEOUT)
	if not token then return true, { nil, "azure_blob: " .. message, code == "missing" and "http" or code } end
	local results = { send(o, request, login, identity) }
	if results[3] == "denied" and task.now() >= (identity.keep_until or 0) then -- a new token may carry new permissions
		identity.token, identity.keep_until = nil, task.now() + RELOGIN_INTERVAL
	end
	return results[3] == "denied" or results[3] == "auth", results
end

-- Tries the identities, beginning with the one that was accepted last. If all fail, returns that one's failure.
---@return any, any, Code?, table?
local function send_with_token(o, request, login)
	o.identities = o.identities or identities_of(o)
	local first, failures = o.current or 1, {}
	for step = 0, #o.identities - 1 do
		local i = (first + step - 1) % #o.identities + 1
		o.current = i
		if step > 0 and request.deadline and request.deadline - task.now() < MIN_LOGIN_TIME then break end
		local rejected, results = send_as(o, request, login, o.identities[i])
		if not rejected then
			o.accepted = i
			if failures[1] then log.warn("using the managed identity, because of this failure: " .. failures[1][2]) end
			return results[1], results[2], results[3], results[4]
		end
		failures[i], o.current = results, first
	end
	local failure = failures[o.accepted or 1] or failures[first]
	return nil, failure[2], failure[3], failure[4]
end

---(waits) Returns the same as rest.request, with the body as a string.
---@param o table  the options of azure_blob; caches the tokens
---@param request AzureRequest
---@return any, any, Code?, table?
return function(o, request)
	local login, problem = credentials.resolve(o)
	if not login then return nil, problem, "auth" end
	if login.key or login.sas then return send(o, request, login) end
	return send_with_token(o, request, login)
end

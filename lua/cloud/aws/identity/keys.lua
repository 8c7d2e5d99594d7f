-- keys.lua - checks the credentials that a source gave, and hides them from every log.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local json = require "core.json"
local log = require "core.log"

local keys = {}

local TOKEN_MOST = 1 << 16 -- bytes
local SHOWN = 200 -- bytes of what a source says itself

-- What is wrong with one part of the credentials, without showing it; nil where nothing is.
local function wrong(what, value, longest)
	if value == nil or value == json.null or value == "" then return ("%s is missing or empty"):format(what) end
	if type(value) ~= "string" or #value > longest or value:find "[^!-~]" then
		if type(value) == "string" and value:find "%s" then
			return ("%s contains whitespace, which is not allowed"):format(what)
		end
		return ("%s must be a string of at most %d printable ASCII characters"):format(what, longest)
	end
end

-- o: {access_key, secret_key, token, expires = ISO 8601 | nil}; source: for messages, such as "the environment"
---@return Keys|nil, string?, Code?
function keys.make(source, o)
	local token = o.token ~= json.null and o.token ~= "" and o.token or nil
	for _, secret in ipairs { o.secret_key, token } do
		if type(secret) == "string" then log.secret(secret) end
	end
	local problem = wrong("the access key", o.access_key, 128) or wrong("the secret key", o.secret_key, 256)
		or token and wrong("the session token", token, TOKEN_MOST)
	if problem then return nil, ("cannot use the AWS credentials from %s: %s"):format(source, problem), "auth" end
	local expires = type(o.expires) == "string" and date.parse(o.expires) or nil
	if o.expires ~= nil and o.expires ~= json.null and not expires then
		return nil, ("cannot use the AWS credentials from %s: the field Expiration must be an ISO 8601 time, such as "
			.. "2030-01-02T03:04:05Z"):format(source), "parse"
	end
	return { access_key = o.access_key, secret_key = o.secret_key, token = token, expires = expires, source = source }
end

-- Reads the JSON that a program, a container's service or the metadata service gives.  No part of it is quoted in a
-- message, except the error that it reports itself.
---@param source string
---@param text string
---@return Keys|nil, string?, Code?
function keys.decode(source, text)
	local t = json.decode(text)
	if type(t) ~= "table" then
		return nil, ("cannot get AWS credentials from %s: expected a JSON object with AccessKeyId and SecretAccessKey")
			:format(source), "parse"
	end
	local code = t.Code or t.code
	if type(code) == "string" and code ~= "Success" then
		local message = t.Message or t.message
		message = type(message) == "string" and message or "no reason given"
		return nil, ("cannot get AWS credentials from %s: %s")
			:format(source, log.redact(code .. ": " .. message):sub(1, SHOWN)), "auth"
	end
	return keys.make(source, {
		access_key = t.AccessKeyId, secret_key = t.SecretAccessKey, token = t.Token or t.SessionToken, expires = t.Expiration,
	})
end

return keys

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
	if value == nil or value == json.null or value == "" then return what .. " is missing" end
	if type(value) ~= "string" or #value > longest or value:find "[^!-~]" then
		local blank = type(value) == "string" and value:find "%s" and ": it contains whitespace" or ""
		return ("%s is malformed%s"):format(what, blank)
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
	if problem then return nil, ("credentials from %s: %s"):format(source, problem), "auth" end
	local expires = type(o.expires) == "string" and date.parse(o.expires) or nil
	if o.expires ~= nil and o.expires ~= json.null and not expires then
		return nil, ("credentials from %s: the expiry is not a valid time"):format(source), "parse"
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
		return nil, ("credentials from %s: the response is not a JSON object"):format(source), "parse"
	end
	local code = t.Code or t.code
	if type(code) == "string" and code ~= "Success" then
		local message = t.Message or t.message
		message = type(message) == "string" and message or "no reason given"
		return nil, ("credentials from %s: %s"):format(source, log.redact(code .. ": " .. message):sub(1, SHOWN)), "auth"
	end
	return keys.make(source, {
		access_key = t.AccessKeyId, secret_key = t.SecretAccessKey, token = t.Token or t.SessionToken, expires = t.Expiration,
	})
end

return keys

-- container.lua - the credentials of a container, from the service that ECS and EKS offer to it.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local keys = require "cloud.aws.identity.keys"
local log = require "core.log"
local net = require "core.net"
local settings = require "cloud.aws.identity.settings"
local tables = require "util.tables"
local textfile = require "util.textfile"

local container = {}

local ECS = "http://169.254.170.2"
local TIMEOUT, ATTEMPTS, LIMIT = 2, 3, 1 << 20
local SOURCE = "the container credential endpoint"
local SECRET = 12 -- letters of what is hidden, at least: "credentials" has eleven

-- The hosts that may be asked for keys without TLS: this machine, and the services of ECS and EKS.
local ALLOWED = { "127.0.0.0/8", "::1/128", "169.254.170.2/32", "169.254.170.23/32", "fd00:ec2::23/128" }

local function bad(why, code)
	return nil, ("cannot get AWS credentials from %s: %s"):format(SOURCE, why), code
end

-- Whether a URL may be asked -> true | nil, message, code
---@param url string
function container.allowed(url)
	local authority = url:match "^(https?://[^/?#]+)"
	local parsed = authority and net.url(authority)
	if not parsed then return bad("AWS_CONTAINER_CREDENTIALS_FULL_URI is not an http or https URL", "usage") end
	if parsed.scheme == "https" or parsed.host == "localhost" then return true end
	if tables.any(ALLOWED, function(network) return net.inside(parsed.host, network) end) then return true end
	return bad(("AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, because %s is not a loopback, ECS or EKS address")
		:format(parsed.host), "usage")
end

-- The end of the path is a secret itself, an id that nobody can guess or a query: whoever knows it gets the keys.
local function hide(path)
	local last = path:match "[^/?]*$"
	if #last >= SECRET then log.secret(last) end
end

local function place()
	local relative = settings.variable "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	if relative then
		if relative:sub(1, 1) ~= "/" then return bad("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must start with /", "usage") end
		hide(relative)
		return ECS .. relative
	end
	local full = settings.variable "AWS_CONTAINER_CREDENTIALS_FULL_URI"
	if not full then return false end
	hide(full:match "^%a+://[^/?]*(.*)" or "")
	local fine, why, code = container.allowed(full)
	if not fine then return nil, why, code end
	return full
end

-- The token to send; its file is read each time, since it is renewed -> text | false: none is needed | nil, message,
-- code
local function authorization()
	local path = settings.variable "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
	local text = settings.variable "AWS_CONTAINER_AUTHORIZATION_TOKEN"
	if path then
		local why, code
		text, why, code = textfile.read(path, 1 << 16)
		if not text then return bad(why, code) end
		text = text:gsub("\r?\n$", "")
	end
	if not text then return false end
	log.secret(text)
	if text:find "[\r\n]" then
		return bad(("the authorization token in %s contains a line break; the token must be a single line")
			:format(path or "AWS_CONTAINER_AUTHORIZATION_TOKEN"), "usage")
	end
	return text
end

local function ask(request)
	local response, why, code
	for _ = 1, ATTEMPTS do
		response, why, code = http.request(request)
		if response and response.status ~= 429 and response.status < 500 then break end
	end
	return response, why, code
end

-- (waits) -> keys | false: this is not a container with such a service | nil, message, code
---@return Keys|false|nil, string?, Code?
function container.get()
	local url, why, code = place()
	if not url then return url, why, code end
	local token
	token, why, code = authorization()
	if token == nil then return nil, why, code end
	local response
	response, why, code = ask {
		url = url, headers = { authorization = token or nil }, timeout = TIMEOUT, connect_timeout = TIMEOUT, limit = LIMIT,
	}
	if not response then return bad(why .. "; check the ECS or EKS Pod Identity agent", code) end
	if response.status == 200 then return keys.decode(SOURCE, response.body) end
	local _, said, kind = keys.decode(SOURCE, response.body)
	if not said or kind == "parse" then
		return bad(("the request failed with status %d; check the ECS or EKS Pod Identity agent")
			:format(response.status), "auth")
	end
	return nil, ("%s (status %d)"):format(said, response.status), "auth"
end

return container

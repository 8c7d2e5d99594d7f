-- metadata.lua - asks this machine's metadata service, with a token (IMDSv2), or without one where none is given, as
-- the SDKs do.  One token serves the whole process, tasks that ask for the same thing at the same time share one
-- request, and answers are remembered.  The service is never asked through a proxy.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local http = require "core.http"
local json = require "core.json"
local log = require "core.log"
local settings = require "cloud.aws.identity.settings"
local task = require "util.task"

local metadata = {}

local HOSTS = { ipv4 = "http://169.254.169.254", ipv6 = "http://[fd00:ec2::254]" }
local TTL = "21600" -- seconds, the most that is given
local LIMIT = 1 << 20 -- bytes of an answer
local DOCUMENT = "/latest/dynamic/instance-identity/document"
local HOPS = "in a container, raise the metadata hop limit to 2 "
	.. "(aws ec2 modify-instance-metadata-options --http-put-response-hop-limit 2)"
local DISABLED = "the metadata service is disabled or blocked; enable it "
	.. "(aws ec2 modify-instance-metadata-options --http-endpoint enabled)"
local WHERE = "check that this node is an EC2 instance with the metadata service enabled"

-- How this process asks, with the options above as `o`: { text = token } | { first = true: without a token (IMDSv1),
-- lost = a token was asked for and its answer never came }; nil: not decided yet.
local access
local known = {} -- path -> text

-- Settings ------------------------------------------------------------------------------------

local function host()
	local url, why, code = settings.text "AWS_EC2_METADATA_SERVICE_ENDPOINT"
	if code then return nil, why, code end
	if url then
		local fine, wrong, kind = settings.is_base(url, why)
		if not fine then return nil, wrong, kind end
		return (url:gsub("/+$", ""))
	end
	local mode
	mode, why, code = settings.text "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"
	if code then return nil, why, code end
	url = HOSTS[(mode or "IPv4"):lower()]
	if not url then return nil, ("%s: expected IPv4 or IPv6, got %s"):format(why, check.shown(mode)), "usage" end
	return url
end

local function options()
	local o = {}
	local why, code
	o.host, why, code = host()
	if not o.host then return nil, why, code end
	o.timeout, why, code = settings.number("AWS_METADATA_SERVICE_TIMEOUT", 1)
	if not o.timeout then return nil, why, code end
	o.attempts, why, code = settings.number("AWS_METADATA_SERVICE_NUM_ATTEMPTS", 1, true)
	if not o.attempts then return nil, why, code end
	o.strict, why, code = settings.flag "AWS_EC2_METADATA_V1_DISABLED"
	if code then return nil, why, code end
	return o
end

-- Exchanges -----------------------------------------------------------------------------------

local function busy(response)
	return response.status == 429 or response.status >= 500
end

-- Sends one request, and repeats it if no usable response came. The fourth result is whether it timed out after
-- connecting. For the token that is the sign of a hop limit that is too low, which a retry does not fix.
local function ask(o, request)
	request.timeout, request.connect_timeout, request.limit, request.keep = o.timeout, o.timeout, LIMIT, true
	local response, why, code, detail
	for _ = 1, o.attempts do
		response, why, code, detail = http.request(request)
		if response and not busy(response) or detail == "connected" and request.method == "PUT" then break end
	end
	return response, why, code, detail == "connected"
end

local function fall_back(o, why, never_came)
	if not o.strict then return { first = true, lost = never_came } end
	if never_came then
		return nil, "the IMDSv2 token request timed out (AWS_EC2_METADATA_V1_DISABLED forbids IMDSv1); " .. HOPS, "timeout"
	end
	return nil, ("the IMDSv2 token request failed with %s (AWS_EC2_METADATA_V1_DISABLED forbids IMDSv1); "
		.. "check that the instance's metadata service is enabled"):format(why), "denied"
end

local function decide(o)
	local response, why, code, lost = ask(o, {
		url = o.host .. "/latest/api/token", method = "PUT", body = "",
		headers = { ["x-aws-ec2-metadata-token-ttl-seconds"] = TTL },
	})
	if not response then
		if lost then return fall_back(o, why, true) end
		return nil, why .. "; " .. WHERE, code
	end
	local status = response.status
	if status == 403 or status == 404 or status == 405 then
		return fall_back(o, "status " .. status, false)
	elseif status ~= 200 then
		return nil, ("the IMDSv2 token request failed with status %d; "
			.. "if this persists, check that %s is the EC2 metadata service"):format(status, o.host), "http"
	elseif not response.body:find "^[%w+/=_-]+$" then
		return nil, ("the response is not a valid IMDSv2 token; check that %s is the EC2 metadata service")
			:format(o.host), "parse"
	end
	log.secret(response.body)
	return { text = response.body }
end

local fetch = task.shared(function()
	local o, why, code = options()
	if not o then return nil, why, code end
	access, why, code = decide(o)
	if access then access.o = o end
	return access, why, code
end)

-- An answer -> text | nil, message, code
local function conclude(response)
	local status = response.status
	if status == 200 then return response.body end
	if status == 404 then return nil, "not found (status 404)", "missing" end
	if status == 403 then return nil, "status 403: " .. DISABLED, "denied" end
	local outlook = busy(response) and ", which is usually temporary" or "; check any proxy in front of the service"
	return nil, ("the metadata service returned status %d%s"):format(status, outlook),
		status == 429 and "throttled" or "http"
end

local function get(path)
	if (settings.variable "AWS_EC2_METADATA_DISABLED" or ""):lower() == "true" then
		return nil, "access is disabled by AWS_EC2_METADATA_DISABLED; on an EC2 instance, unset the variable", "denied"
	end
	local held, response, why, code
	for _ = 1, 2 do
		held = access
		if not held then held, why, code = fetch "token" end
		if not held then return nil, why, code end
		response, why, code = ask(held.o, {
			url = held.o.host .. path, headers = { ["x-aws-ec2-metadata-token"] = held.text },
		})
		if not response then return nil, why, code end
		if response.status ~= 401 then return conclude(response) end
		if access == held then access = nil end -- forget the token that no longer works
		if held.first then break end
	end
	return nil, held.lost and "IMDSv2 is required, but the token request timed out; " .. HOPS
		or "status 401: the IMDSv2 token was rejected or missing; check any proxy in front of the metadata service", "auth"
end

local fly = task.shared(function(path)
	local text, why, code = get(path)
	if code == "usage" then return nil, why, code end -- a setting, which names itself
	if code == "missing" then return nil, ("cannot read EC2 metadata %s: %s; %s"):format(path, why, WHERE), code end
	if not text then return nil, "cannot read EC2 metadata: " .. why, code end
	known[path] = text
	return text
end)

-- The public part -----------------------------------------------------------------------------

-- (waits) The text at a path such as "/latest/meta-data/instance-id" | nil, message, code.  "missing": there is
-- nothing at this path.
---@param path string
---@param o {fresh: boolean?}?  fresh: what was answered before may have changed
---@return string|nil, string?, Code?
function metadata.get(path, o)
	if known[path] and not (o and o.fresh) then return known[path] end
	return fly(path)
end

-- Services that stand in for EC2's leave out most of the document; these two are all that is needed.
local FIELDS = { instance_id = "instanceId", region = "region" }

-- (waits) Who this machine is.
---@return {instance_id: string, region: string}|nil, string?, Code?
function metadata.document()
	local text, why, code = metadata.get(DOCUMENT)
	if not text then return nil, why, code end
	local body = json.decode(text)
	local document = {}
	for name, field in pairs(FIELDS) do
		local value = type(body) == "table" and body[field]
		if type(value) ~= "string" or value == "" then
			return nil, ("the instance identity document in EC2 metadata has no %s; %s"):format(field, WHERE), "parse"
		end
		document[name] = value
	end
	return document
end

return metadata

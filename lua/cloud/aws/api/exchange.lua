-- exchange.lua - sends one request to AWS until it is answered.  The request is signed with the credentials that the
-- caller supplies.  It is corrected once if the clock, the credentials or the region were wrong, and repeated with
-- random pauses until the deadline as long as the error may pass.
-- SPDX-License-Identifier: MIT
local arguments = require "cloud.aws.api.arguments"
local backoff = require "util.backoff"
local clock = require "cloud.aws.api.clock"
local duration = require "util.duration"
local endpoints = require "cloud.aws.api.endpoints"
local errors = require "cloud.aws.api.errors"
local http = require "core.http"
local log = require "core.log"
local protocols = require "cloud.aws.api.protocols"
local query = require "cloud.aws.api.query"
local region = require "cloud.aws.api.region"
local regions = require "cloud.aws.api.regions"
local later = require "util.lazy"
local remote = later "util.remote_errors"
local settings = require "cloud.aws.identity.settings"
local tables = require "util.tables"
local task = require "util.task"
local throttle = require "util.throttle"

local exchange = {}

local DEADLINE = 60 -- seconds, unless told otherwise
local CONNECT = 5 -- seconds for a connection
local PATIENCE = 30 -- seconds for one attempt
local LIMIT = 64 << 20 -- bytes of an answer
local BASE = { transient = 0.05, throttle = 1 } -- seconds of the first pause at most
local CAP = 20 -- seconds of a pause
local ALOUD = 2 -- refusals of one call until the log has them
local OVER = 5 -- seconds that a service may ask for beyond our own pause

-- A failure of the network that may pass.
local PASSES = { timeout = true, refused = true, unreachable = true, dns = true, http = true, parse = true }

-- What is sent ----------------------------------------------------------------------------------

-- The name of the request in messages: "ec2 DescribeTags", "s3 GetObject BUCKET/KEY", "route53 GET /PATH".
local function name_of(o, action, method, path)
	local name = o.service .. " " .. (action or method)
	if o.bucket then return ("%s %s%s"):format(name, o.bucket, path) end
	return action and name or name .. " " .. path
end

-- The request without its host and its signature, which may change between attempts.
local function prepare(o)
	local method, headers, body = protocols.encode(o)
	local path, action = o.path or "/", o.action or o.target and o.target:match "%w+$"
	return {
		o = o, action = action, what = name_of(o, action, method, path),
		method = method, rest = path .. query.string(o.query), headers = headers, body = body,
		-- It may be sent twice if a reused connection breaks.
		reads = protocols.of(o) ~= "REST" and action:find "^Describe" ~= nil,
		deadline = o.deadline or task.now() + DEADLINE, attempts = 0, mended = {},
	}
end

-- There is always a slash between host and path: a path that began otherwise would change the host, which receives a
-- signature.
local function url_of(call, endpoint)
	local base = call.o.bucket and endpoints.bucket(endpoint, call.o.bucket) or endpoint.url
	return base .. "/" .. call.rest:gsub("^/", "")
end

local function send(call, endpoint, keys)
	local ca, why, code = settings.text "AWS_CA_BUNDLE"
	if code then return nil, why, code end
	ca = call.o.ca or ca
	call.sent, call.offset = task.time(), clock.offset
	call.url = url_of(call, endpoint)
	local response
	response, why, code = http.request {
		url = call.url, method = call.method, body = call.body, headers = call.headers,
		keep = call.reads, proxy = true, limit = LIMIT, tls = ca and { ca = ca }, connect_timeout = CONNECT,
		timeout = math.max(0.001, math.min(duration.seconds(call.o.patience) or PATIENCE, call.deadline - task.now())),
		sign = keys and {
			service = endpoint.service, region = endpoint.signing_region, time = call.sent + call.offset,
			access_key = keys.access_key, secret_key = keys.secret_key, token = keys.token,
		} or nil,
	}
	call.received = task.time()
	return response, why, code
end

-- What came back --------------------------------------------------------------------------------

-- The permission that is missing, as an IAM policy writes it.
local function permission(call, found)
	-- external text: AWS
	return found and found.message:match "not authorized to perform:? ([%w-]+:%w+)" or call.o.permission
		or call.action and call.o.service .. ":" .. call.action
end

-- Describes an error response, without the name of the request.
local function refusal(call, response, found, verdict, keys)
	local text = found and found.code ~= "" and found.code .. ": " .. found.message or response.body
	if found and found.code ~= "" and (found.message == "" or found.message:gsub(" ", "") == found.code) then
		text = found.code
	end
	text = remote.excerpt(text)
	text = text:gsub(" $", "")
	if text ~= "" then text = ": " .. text end
	local status = ("status %d%s"):format(response.status, text)
	local cause = not found and remote.intruder(response, call.url)
	local needed = permission(call, found)
	if cause then
		status = "status " .. response.status
	elseif keys and verdict.code == "denied" and needed then
		cause = ("the credentials from %s lack the permission %s; allow it in IAM"):format(keys.source, needed)
	elseif keys and (verdict.code == "denied" or verdict.code == "auth") then
		cause = ("the credentials from %s were rejected; check that they are valid"):format(keys.source)
	elseif verdict.retry then
		cause = verdict.retry == "throttle" and "AWS is throttling requests, which is usually temporary"
			or "the request failed on the server side, which is usually temporary"
	elseif not found and text ~= "" and protocols.names_errors(call.o) then
		cause = "the response has no AWS error code; check any custom endpoint (AWS_ENDPOINT_URL) or proxy"
	end
	return cause and ("%s (%s)"):format(cause, status) or status
end

-- Corrects what was wrong with the request, each thing at most once -> whether another attempt makes sense
local function mend(call, response, found, verdict, keys)
	local done = call.mended
	local elsewhere = call.o.service == "s3" and (response.headers["x-amz-bucket-region"] or found and found.region)
	local moved = not done.region and elsewhere and elsewhere ~= call.region and regions.check(elsewhere, "S3")
	local skewed = not done.clock and verdict.skewed and keys and clock.correct(response, call)
	local expired = not done.credentials and verdict.expired and keys
	if moved then done.region, call.region = true, elsewhere end
	if skewed then done.clock = true end
	if expired then done.credentials, call.stale = true, keys end
	return moved or skewed or expired
end

-- Describes a response that cannot be decoded. One that looks like the API's own may hold secrets, and is not quoted.
local function unreadable(call, body, reason)
	local from_api = body:find "^<%?xml" or body:find "^%s*<%w+Response xmlns" or body:find "^%s*{"
	return ("the response is not the expected %s: %s. Check any custom endpoint (AWS_ENDPOINT_URL) or proxy")
		:format(call.o.target and "JSON" or "XML", from_api and reason or ('got "%s"'):format(remote.excerpt(body)))
end

-- Lambda reports a failed function with status 200. The function has run, so the request is not retried.
local function function_failure(response, kind)
	local message = remote.excerpt(response.body)
	response.error = { code = kind, message = message }
	local cause = ("the Lambda function failed; check its log (%s: %s)"):format(remote.excerpt(kind), message)
	return { cause = cause, code = "http", response = response }
end

-- What one response is -> {decoded, response} | {mended} | {cause, code, retry, response}
local function conclude(call, response, keys)
	local status = response.status
	response.region, response.attempts = call.region, call.attempts
	local decoded, malformed
	if status >= 200 and status < 300 then
		throttle.accepted()
		local failed = response.headers["x-amz-function-error"]
		if failed then return function_failure(response, failed) end
		decoded, malformed = protocols.decode(call.o, response.body)
		if decoded then return { decoded = decoded, response = response } end
	end
	local found = protocols.error(call.o, response)
	response.error = found
	if status < 300 and not found then
		local cause = unreadable(call, response.body, malformed)
		return { cause = cause, code = "parse", retry = "transient", response = response }
	end
	local theirs = found or call.method == "HEAD" -- the response is from AWS, and not from a proxy
	if theirs and tables.contains(call.o.expect, status) then return { decoded = false, response = response } end
	local verdict = errors.judge(status, found)
	if mend(call, response, found, verdict, keys) then return { mended = true } end
	verdict.response = response
	verdict.cause = refusal(call, response, found, verdict, keys)
	return verdict
end

local function attempt(call, keys)
	local endpoint, why, code = endpoints.find(call.o.service, call.region, call.o.endpoint)
	if not endpoint then return { message = why, code = code } end
	call.attempts = call.attempts + 1
	local response
	response, why, code = send(call, endpoint, keys)
	if response then
		local verdict = conclude(call, response, keys)
		verdict.message = verdict.cause and ("%s in %s: %s"):format(call.what, endpoint.signing_region, verdict.cause)
		return verdict
	end
	local message = ("%s: %s"):format(call.what, why)
	local proxy = PASSES[code] and remote.proxy(endpoint.url)
	if proxy then message = ("%s (%s)"):format(message, proxy) end
	if code == "dns" and not endpoint.custom and not protocols.is_known(call.o.service) then
		message = message .. "; check `service`, and set `endpoint` if the service is global or has another host name"
	end
	return { message = message, code = code, retry = PASSES[code] and "transient" or nil }
end

-- The loop --------------------------------------------------------------------------------------

-- Seconds to wait before the next attempt.
local function pause(verdict, failures)
	local own = backoff.delay(failures, { base = BASE[verdict.retry], cap = CAP })
	local headers = verdict.response and verdict.response.headers or {}
	local milliseconds = tonumber(headers["x-amz-retry-after"])
	if milliseconds then return math.max(own, math.min(milliseconds / 1000, own + OVER)) end
	local seconds = tonumber(headers["retry-after"])
	return seconds and math.max(own, math.min(seconds, CAP)) or own
end

-- The results of f, or nil, why and "timeout" at the deadline.
local function in_time(call, f, ...)
	local returned = false
	local function note(...)
		returned = true
		return ...
	end
	local seconds = math.max(0, call.deadline - task.now())
	local result, why, code = task.within(seconds, function(...) return note(f(...)) end, ...)
	if code == "timeout" and not returned then
		why = ("%s: %s waiting for the AWS region or credentials; check access to EC2 metadata or STS"):format(call.what, why)
	end
	return result, why, code
end

-- Region and credentials, which do not depend on each other.
local function settle(call, supply)
	local both, why, code = in_time(call, task.all, function()
		if call.o.region then return regions.check(call.o.region, "region") end
		if not call.o.endpoint then return region.get() end
		if call.o.service == "s3" then return region.get "us-east-1" end -- the server may be outside AWS
		local implied = endpoints.region(call.o.endpoint)
		if implied then return implied end
		return region.get()
	end, supply)
	if not both then return nil, why, code end
	call.region = both[1]
	return both
end

-- (waits) o: as in aws.request.  supply: function(stale) -> keys | false: not signed | nil, message,
-- code; stale are the keys that were refused as too old.
---@return any decoded, table|string response, Code?, table? response  the last, where it is a refusal
function exchange.run(o, supply)
	local wrong = arguments.problem(o)
	if wrong then error(wrong, 2) end
	local call = prepare(o)
	local both, why, code = settle(call, supply)
	if not both then return nil, why, code end
	local keys = both[2]
	local function try(failures)
		local verdict = attempt(call, keys)
		if verdict.response and verdict.decoded ~= nil then return false, verdict.decoded, verdict.response end
		local message = verdict.message
		if verdict.response then
			call.heard = verdict.cause
		elseif verdict.code == "timeout" and call.heard then -- it may have had the rest of the time alone
			message = ("%s; previous error: %s"):format(message, call.heard)
		end
		if call.stale then
			keys, why, code = in_time(call, supply, call.stale)
			call.stale = nil
			if keys == nil then return false, nil, why, code end
		end
		if verdict.mended then return try(failures) end
		local wait = verdict.retry and pause(verdict, failures)
		if wait and failures == ALOUD and task.now() + wait < call.deadline then log.info(verdict.message .. "; retrying") end
		return wait, nil, message, verdict.code, verdict.response
	end
	return backoff.retry(call.deadline, try)
end

return exchange

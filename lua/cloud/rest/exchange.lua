-- exchange.lua - one question to a service that speaks JSON, until it is answered: with a token that is read again
-- where it was refused, and asked again after random pauses, for a few seconds, where the refusal may pass.  Then
-- whoever asked tells why, and asks again in its next turn.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local date = require "util.date"
local http = require "core.http"
local json = require "core.json"
local path = require "cloud.rest.path"
local remote = require "util.remote_errors"
local tables = require "util.tables"
local task = require "core.task"
local throttle = require "util.throttle"

local exchange = {}

local DEADLINE = 60 -- seconds, unless told otherwise
local CONNECT = 5 -- seconds for a connection
local TIMEOUT = 30 -- seconds for one attempt, unless told otherwise
local PAUSE, LONGEST = 0.2, 20 -- seconds of the first pause at most, and of any
local PATIENCE = 8 -- seconds for which a refusal that may pass is not told
local LIMIT = 64 << 20 -- bytes of an answer
local SET_SELF = "to identify this node without metadata, set the provider option `self` to this node's instance ID"

-- Failures of the network, and statuses, that may pass.
local PASSES = { timeout = true, refused = true, unreachable = true, dns = true, http = true, parse = true }
local BUSY = { [408] = true, [500] = true, [502] = true, [503] = true, [504] = true, [509] = true }

local CODES = { [401] = "auth", [403] = "denied", [404] = "missing", [409] = "conflict", [412] = "conflict" }

-- What a refusal says in words: services put them in different places.
local function words(t)
	if type(t) ~= "table" then return nil end
	for _, key in ipairs { "message", "error_description", "detail", "error" } do
		if type(t[key]) == "string" then return t[key] end
	end
	for _, key in ipairs(tables.sorted(t)) do
		local found = words(t[key])
		if found then return found end
	end
end

local function send(q, held, deadline)
	local headers, body = {}, q.body
	for name, value in pairs(q.headers or {}) do headers[name] = value end
	if type(body) == "table" then body, headers["Content-Type"] = json.encode(body), "application/json" end
	if held then
		local name, form = table.unpack(q.header or { "Authorization", "Bearer %s" })
		headers[name] = form:format(held.text)
	end
	local patience = q.timeout or TIMEOUT
	return http.request {
		url = q.url, method = q.method, headers = headers, body = body, keep = not q.once, proxy = not q.direct,
		limit = LIMIT, tls = q.tls or q.ca and { ca = q.ca } or nil, connect_timeout = math.min(CONNECT, patience),
		timeout = math.max(0.001, math.min(patience, deadline - task.now())),
	}
end

-- Too much was asked.  Google says so with 403, OpenStack with 413.
local function is_throttled(status, body, headers)
	local text = status == 403 and body:lower() or ""
	return status == 429 or status == 413 and headers["retry-after"] ~= nil
		or text:find "quotaexceeded" ~= nil or text:find "ratelimitexceeded" ~= nil
end

-- A refusal -> {message, code, retry}
local function refusal(q, response, name, held)
	local status, body = response.status, response.body
	local throttled = is_throttled(status, body, response.headers)
	local said = remote.excerpt(words(json.decode(body)) or body):gsub("([^.])%.$", "%1")
	local message = ("%s: status %d%s"):format(name, status, said ~= "" and ": " .. said or "")
	if status // 100 == 3 then
		local location = response.headers.location
		message = ("%s: status %d: the redirect%s is not followed; check the endpoint URL")
			:format(name, status, location and " to " .. remote.excerpt(location) or "")
	elseif held and status == 401 then
		message = ("%s; check that the token from %s is valid"):format(message, held.where)
	elseif held and status == 403 and not throttled then
		message = ("%s; check the permissions of the token from %s"):format(message, held.where)
	elseif held and status == 404 then
		message = ("%s; check the resource name and the permissions of the token from %s"):format(message, held.where)
	end
	if throttled then
		return { message = message, code = "throttled", retry = true, response = response }
	end
	local busy = BUSY[status] or q.busy and q.busy[status]
	return { message = message, code = CODES[status] or "http", retry = busy, response = response }
end

-- One attempt -> {answer, response} | {message, code, retry, response}
local function attempt(q, held, name, deadline)
	local response, why, code = send(q, held, deadline)
	if not response then
		local proxy = PASSES[code] and not q.direct and remote.proxy(q.url)
		why = ("%s: %s%s"):format(name, why, proxy and (" (%s)"):format(proxy) or "")
		return { message = why, code = code, retry = PASSES[code] }
	end
	if response.status // 100 ~= 2 then return refusal(q, response, name, held) end
	if not q.direct then throttle.accepted() end -- a metadata service says nothing about the API
	if q.text then return { answer = response.body, response = response } end
	local answer = json.decode(response.body)
	if type(answer) == "table" then return { answer = answer, response = response } end
	why = ("%s: the response is not a JSON object or array; check the endpoint URL and any proxy. The body was%s")
		:format(name, response.body == "" and " empty" or ": " .. remote.excerpt(response.body))
	return { message = why, code = "parse", retry = true }
end

-- Seconds to wait before the next attempt: never less than the service asks for.
local function pause(q, verdict, failures)
	local own = backoff.delay(failures, { base = q.pause or PAUSE, cap = LONGEST })
	local headers = verdict.response and verdict.response.headers or {}
	local at = date.http(headers["retry-after"] or "")
	local now = date.http(headers.date or "") or task.time() -- the service's: our clock may not be set yet
	local seconds = at and at - now or tonumber(headers["retry-after"]) or 0
	if q.quiet and seconds > 0 then q.quiet.till, q.quiet.why = task.now() + seconds, verdict.message end
	return math.max(own, seconds)
end

-- The path of a question, for messages -> text | nil: the address is wrong, and any part of it may be a password
local function path_of(url)
	local host, place = url:match "^https?://([^/?#]+)([^?#]*)"
	local fine = host and not host:find "%s" and not place:find "[%s@]" and not url:find "#"
	return fine and place or nil
end

-- (waits) -> the decoded answer, the response | nil, message, code, the response of a refusal
---@param q rest.Request
---@return any, any, Code?, table?
function exchange.ask(q)
	local deadline = q.deadline or task.now() + DEADLINE
	local last = math.min(deadline, task.now() + (q.retry_for or PATIENCE)) -- of the attempts
	local place = path_of(q.url)
	if not place then return nil, q.what .. ": invalid endpoint; expected a URL such as https://HOST:PORT", "usage" end
	local name = ("%s %s %s"):format(q.what, q.method or "GET", place)
	local renewed, held, heard = false, nil, nil
	local quiet = q.quiet and q.quiet.till or 0
	if quiet >= last then return nil, q.quiet.why, "throttled" end
	if quiet > task.now() then task.sleep(quiet - task.now()) end
	local function try(failures)
		local why, code
		if q.token and not held then held, why, code = q.token(nil, deadline) end
		if why then return false, nil, ("%s: %s"):format(q.what, why), code end
		local verdict = attempt(q, held, name, deadline)
		if verdict.answer then return false, verdict.answer, verdict.response end
		local message = verdict.message
		if verdict.code == "timeout" and heard then message = ("%s; previous error: %s"):format(message, heard) end
		heard = verdict.response and verdict.message or heard
		local fresh = verdict.code == "auth" and held and not renewed and q.token(held, deadline)
		if verdict.code == "denied" and held and not renewed then -- Consul and Nomad return 403 for a revoked token
			local current = q.token(nil, deadline)
			fresh = current and current.text ~= held.text and current
		end
		if fresh then
			held, renewed = fresh, true
			return try(failures)
		end
		return verdict.retry and not q.once and pause(q, verdict, failures), nil, message, verdict.code, verdict.response
	end
	return backoff.retry(last, try)
end

-- (waits) What this machine's metadata say: a text, or of JSON the value at `field`.
---@param what string  for messages
---@param o {url: string, headers: table<string, string>?, field: string?, busy: table<integer, boolean>?}
---@param deadline number
---@param once boolean?  this may be a machine of another cloud, which has none
---@return string|nil, string?, Code?
function exchange.metadata(what, o, deadline, once)
	local answer, why, code = exchange.ask {
		what = what .. " metadata", url = o.url, headers = o.headers, busy = o.busy, direct = true, text = not o.field,
		timeout = 2, deadline = deadline, once = once,
	}
	if not answer then
		return nil, why .. "; " .. SET_SELF, code
	end
	local value = o.field and path.get(answer, o.field) or not o.field and answer:match "^%s*(.-)%s*$"
	if path.text(value) then return path.text(value) end
	return nil, ("%s: the response of the instance metadata service %s; %s")
		:format(what, o.field and "has no " .. o.field or "is empty", SET_SELF), "parse"
end

return exchange

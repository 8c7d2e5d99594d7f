-- login.lua - logs in to etcd where its auth is on.  A token is fetched only when an answer says that one is needed,
-- and again when etcd no longer knows it.  All members of a cluster accept the same token.
--
-- A token must not outlive its cluster: a simple token ends in a Raft index, and etcd holds a request until it has
-- applied that index. After a restore or recovery, which restarts the index, the request hangs instead of failing.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local http = require "core.http"
local json = require "core.json"
local log = require "core.log"
local tables = require "util.tables"
local task = require "core.task"
local textfile = require "util.textfile"

local login = {}

local PATIENCE = 5 -- seconds for one member to say yes or no
local PASSWORD_MOST = 4096 -- bytes
local AGAIN = 60 -- seconds after which a refused password is tried again: etcd may have been told of it meanwhile

-- Answers that a new login may change.
local WANTED = { "user name is empty", "invalid auth token", "revision of auth store is old" }

-- A run's login.  set: the policy's etcd; tls: as clients use it.
function login.new(set, tls)
	return { user = set.user, file = set.password_file, scheme = set.scheme, tls = tls }
end

-- Whether an error's text asks for one.
function login.wanted(text)
	return tables.any(WANTED, function(words) return text:find(words, 1, true) end)
end

---Returns whether a probe was answered by another cluster than the one that issued the token.
---@param l table
---@param probe Probe
---@return boolean
function login.is_foreign(l, probe)
	return l.cluster_id ~= nil and probe.cluster_id ~= nil and probe.cluster_id ~= l.cluster_id
end

---Drops the token unless its cluster still works, since even a cluster with the same ID may come back from a backup.
---Sets `l.withheld` while another cluster is visible: probes then go out without the token first.
---@param l table
---@param answers Probe[]
function login.review(l, answers)
	local works, foreign = false, false
	for _, probe in ipairs(answers) do
		if login.is_foreign(l, probe) then
			foreign = true
		elseif probe.verdict == "quorum" or probe.verdict == "learner" then
			works = true
		end
	end
	l.withheld = foreign
	if not works then l.token = nil end
end

---Reads the password file.
---@param l table
---@return string?, string?, Code?
function login.password(l)
	local text, why, code = textfile.read(l.file, PASSWORD_MOST)
	if not text then return nil, "etcd.password_file: " .. why, code end
	text = text:gsub("[\r\n]+$", "")
	if text == "" then
		return nil, ("etcd.password_file: %s is empty; write the password of etcd user %s into it"):format(l.file, l.user),
			"parse"
	end
	log.secret(text)
	return text
end

-- What a refusal says.
---@param response {body: string}
---@return string
function login.said(response)
	local body = json.decode(response.body)
	local text = type(body) == "table" and (body.message or body.error)
	return type(text) == "string" and text or response.body:sub(1, 200)
end

local function token_of(response)
	local body = json.decode(response.body)
	local token = type(body) == "table" and body.token
	if type(token) ~= "string" or not token:find "^[%w%-._~+/=]+$" then return nil end
	return token, type(body.header) == "table" and body.header.cluster_id or nil
end

-- Returns when to replace a JWT, on the monotonic clock. Other tokens last for as long as they are used.
local function renewal_time(token)
	local payload = (token:match "^[^.]+%.([^.]+)%." or ""):gsub("[-_]", { ["-"] = "+", _ = "/" })
	local claims = json.decode(crypto.unbase64(payload .. ("="):rep(-#payload % 4)) or "")
	local lifetime = type(claims) == "table" and type(claims.exp) == "number" and claims.exp - task.time()
	return lifetime and lifetime > 1 and task.now() + lifetime / 2 or nil
end

-- What a member answered to the password -> true | nil, message, code, HTTP status
local function conclude(l, url, response) -- external text: etcd
	local text = login.said(response)
	if response.status == 200 then
		local token, cluster_id = token_of(response)
		if not token then
			return nil, ("etcd login as %s on %s returned no token; check that the server at that URL is etcd")
				:format(l.user, url), "parse"
		end
		log.secret(token)
		l.token, l.cluster_id, l.renew_at = token, cluster_id, renewal_time(token)
		return true
	elseif text:find("authentication is not enabled", 1, true) then
		l.token = nil
		return true
	end
	local refused = text:find("authentication failed", 1, true) or response.status == 401 or response.status == 403
	if refused then
		return nil, ("etcd login as %s was rejected; check the policy key `etcd.user` and the password in %s; %s said: %s")
			:format(l.user, l.file, url, text), "auth"
	end
	return nil, ("etcd login as %s on %s failed with HTTP status %d: %s")
		:format(l.user, url, response.status, text), "http", response.status
end

local function ask(l, url, secret)
	local response, why, code = http.request {
		url = url, method = "POST", body = json.encode { name = l.user, password = secret }, timeout = PATIENCE, tls = l.tls,
		headers = { ["content-type"] = "application/json" },
	}
	if not response then return nil, why, code end
	return conclude(l, url, response)
end

local warned = false -- once per process, since a supervisor logs in again in each state

local function warn_of_clear_text(l)
	if l.scheme == "https" or warned then return end
	warned = true
	log.warn(("the password of etcd user %s is sent in clear text; set `etcd.scheme = \"https\"` and `etcd.tls` in the "
		.. "policy"):format(l.user))
end

-- (waits) Log in at the first of these client URLs that says yes or no; l.token is the token then, nil where
-- etcd wants none after all.  A password that was refused is left alone for a minute, unless it is another.
---@return true|nil, string?, Code?, integer? status  the HTTP status, with the code "http"
function login.renew(l, endpoints, api)
	if not l.user then
		return nil, "etcd requires a login; set etcd.user and etcd.password_file in the policy", "auth"
	end
	local secret, why, code = login.password(l)
	if not secret then return nil, why, code end
	if secret == l.refused and task.now() < l.again then return nil, l.why, "auth" end
	warn_of_clear_text(l)
	local ok, status
	why, code = ("cannot log in to etcd at %s: the policy key `etcd.scheme` allows sending the password only to %s:// "
		.. "client URLs"):format(table.concat(endpoints, ", "), l.scheme), "auth"
	for _, endpoint in ipairs(endpoints) do
		if endpoint:sub(1, #l.scheme + 1) == l.scheme .. ":" then
			ok, why, code, status = ask(l, endpoint .. (api or "/v3") .. "/auth/authenticate", secret)
			if ok then return true end
			if code == "auth" then
				l.refused, l.why, l.again = secret, why, task.now() + AGAIN
				return nil, why, code
			end
		end
	end
	return nil, why, code, status
end

---(waits) Replaces a JWT before it expires, since etcd logs a warning for each request with an expired one.
---@param l table
---@param endpoint string
---@param api string
function login.refresh(l, endpoint, api)
	if not l.token or task.now() < l.renew_at then return end
	l.renew_at = nil
	login.renew(l, { endpoint }, api)
end

return login

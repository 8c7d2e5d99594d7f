-- gateway.lua - requests to etcd's JSON gateway, with a login where etcd wants one.
--
-- Via is how a cluster is asked: {endpoints = client URLs, api = "/v3", tls = Tls, login = a run's}.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local json = require "core.json"
local certificates = require "etcd.certificates"
local login = require "etcd.login"
local quiet = require "etcd.quiet"

local gateway = {}

local PATIENCE = 5 -- seconds for one answer, unless the caller has more

-- Only these may use a kept connection, since libcurl repeats a request if that turns out to be dead.
local REPEATABLE = { ["/kv/range"] = true, ["/lease/keepalive"] = true }

-- How the members of a cluster with quorum are asked by a run.
---@param run Run
---@param cluster Cluster
---@return Via
function gateway.via(run, cluster)
	return {
		endpoints = cluster.endpoints, api = cluster.api, tls = certificates.for_clients(run.policy.etcd.tls),
		login = run.memory.login, probes = run.memory.probes, data_dir = run.policy.etcd.data_dir or nil,
		wal = run.place and run.place.wal,
	}
end

gateway.said = login.said

---Returns whether a request that failed with this code was certainly not sent, so that another member may be asked.
---@param code Code?
---@return boolean
function gateway.unsent(code)
	return code == "refused" or code == "dns"
end

local function send(via, o, headers)
	local token, body = via.login and via.login.token, type(o.body) == "function" and o.body() or o.body
	headers = headers or {}
	headers["content-type"], headers.authorization = "application/json", token or headers.authorization
	local response, why, code = http.request {
		url = o.url, method = o.method or "POST", body = body, timeout = o.timeout or PATIENCE, tls = via.tls,
		keep = o.keep, once = o.once, headers = headers,
	}
	-- The token itself may be why etcd held the request; see login.lua.
	if code == "timeout" and token and via.login.token == token then via.login.token = nil end
	return response, why, code
end

-- (waits) One request to a member, and once more with a login where etcd refused it for want of one.
---@param via Via
---@param endpoint string  the member's client URL
---@param o {url: string, method: string?, body: string|function|nil, timeout: number?, keep: boolean?, once: boolean?}
---keep: the request changes no data, so it may be repeated. once: it may use a kept connection, but is never repeated
---@return {status: integer, headers: table<string,string>, body: string}|nil, string?, Code?
---@return integer? status  the HTTP status of a failed login
function gateway.request(via, endpoint, o)
	if via.login and via.login.renew_at then login.refresh(via.login, endpoint, via.api) end
	local response, why, code
	if o.keep or via.routine then
		response, why, code = quiet.request(via, endpoint, o.url, function(headers) return send(via, o, headers) end)
	else
		response, why, code = send(via, o)
	end
	if not response or response.status < 400 or not via.login or not login.wanted(gateway.said(response)) then
		return response, why, code
	end
	local ok, status
	ok, why, code, status = login.renew(via.login, { endpoint }, via.api)
	if not ok then return nil, via.login.user and why or ("%s (%s)"):format(why, gateway.said(response)), code, status end
	return send(via, o)
end

-- (waits) A call of the gateway, such as "/kv/range": of the first endpoint to which it can be sent.
---@param via Via
---@param path string
---@param body table|fun(): table  a function is called for each attempt
---@param options {repeatable: boolean}?  repeatable: sending the request twice does no harm
---@return table|nil answer, string?, Code?, integer? status  the HTTP status of a failure
function gateway.call(via, path, body, options)
	local keep = REPEATABLE[path] or options and options.repeatable
	local why, code = "no cluster member is reachable; run etcd-bootstrap status to see the state of each member", "quorum"
	local function encoded() return json.encode(type(body) == "function" and body() or body) end
	for _, endpoint in ipairs(via.endpoints) do
		local url = endpoint .. via.api .. path
		local response, status
		response, why, code, status = gateway.request(via, endpoint, { url = url, body = encoded, keep = keep })
		local answer = response and response.status == 200 and json.decode(response.body)
		if type(answer) == "table" then return answer end
		if response then
			local denied = response.status == 401 or response.status == 403
			return nil, ("the etcd request to %s failed with HTTP status %d: %s")
				:format(url, response.status, gateway.said(response)), denied and "auth" or "http", response.status
		elseif not gateway.unsent(code) then
			return nil, why, code, status
		end
	end
	return nil, why, code
end

return gateway

-- quiet.lua - keeps recurring gateway requests out of etcd's log.
--
-- With client certificates, etcd logs "ignoring common name" for each request that has an Accept header and no valid
-- token. Without that header it logs nothing, but takes the Common Name of its own certificate for the user.
--
-- Invariant: a request omits the header only if a token decides who we are, or if authentication is off. Since 3.4.30
-- and 3.5.10, etcd looks at a token only if authentication is on, so an invalid one makes it check that for us. Older
-- releases are asked, at most a second before the request.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local task = require "core.task"
local version = require "etcd.version"

local quiet = {}

local OMITTED, INVALID_TOKEN = {}, "-" -- too short to be redacted, as any other value of that header is
local CHECK_LASTS, CHECK_TIMEOUT = 1, 2 -- seconds

local function ignores_tokens(probes)
	for _, probe in pairs(probes or {}) do
		local since = version.at_least(probe.version, "3.5") and "3.5.10" or "3.4.30"
		if probe.version and not version.at_least(probe.version, since) then return false end
	end
	return probes ~= nil
end

-- With authentication on, etcd would log this as a failed login. So it only confirms what was true before.
local function is_still_disabled(via, endpoint)
	local began = task.now()
	if began - via.login.disabled_at <= CHECK_LASTS then return true end
	local response = http.request { url = endpoint .. via.api .. "/auth/authenticate", method = "POST", body = "{}",
		tls = via.tls, timeout = CHECK_TIMEOUT, keep = true }
	local disabled = response and response.body:find("authentication is not enabled", 1, true)
	via.login.disabled_at = disabled and began or nil
	return disabled
end

local function anonymous_headers(via, endpoint)
	if not via.login.disabled_at then return nil end
	if ignores_tokens(via.probes) then return { accept = OMITTED, authorization = INVALID_TOKEN } end
	return is_still_disabled(via, endpoint) and { accept = OMITTED } or nil
end

---(waits) Sends a request, and again in the usual way if etcd refuses it because authentication has been enabled.
---@param via Via
---@param endpoint string
---@param url string
---@param send fun(headers: table?): table?, string?, Code?  adds the login's token, if there is one
---@return table? response, string?, Code?
function quiet.request(via, endpoint, url, send)
	local session = via.login
	if not session or not (via.tls and via.tls.cert) or not endpoint:find "^https:" then return send() end
	if session.token then return send { accept = OMITTED } end
	local headers = anonymous_headers(via, endpoint)
	if headers then
		local response, message, code = send(headers)
		if not response or response.status ~= 401 and response.status ~= 403 then return response, message, code end
		session.disabled_at = nil
	end
	local began, anonymous = task.now(), not session.token
	local response, message, code = send()
	if anonymous and response and response.status == 200 and url:find("/kv/", 1, true) then session.disabled_at = began end
	return response, message, code
end

return quiet

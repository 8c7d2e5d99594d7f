-- backend.lua - reads the size and quota of one member's database, and defragments it.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local gateway = require "etcd.gateway"

local backend = {}

---Seconds to wait for one defragmentation.
backend.DEFRAG_TIMEOUT = 900

local function request(via, endpoint, options)
	local response, message, code = gateway.request(via, endpoint, options)
	if not response then return nil, message, code end
	if response.status == 200 then return response.body end
	return nil, ("%s: status %d: %s"):format(options.url, response.status, gateway.said(response)), "http"
end

local function gauge(text, name)
	return math.tointeger(tonumber(text:match("\n" .. name .. " (%S+)")))
end

---Reads a member's /metrics. Its status has no quota before etcd 3.6, and never shows a running defragmentation.
---@param via Via
---@param endpoint string
---@return {quota: integer?, defragmenting: boolean}?, string?, Code?
function backend.metrics(via, endpoint)
	local text, message, code = request(via, endpoint, { url = endpoint .. "/metrics", method = "GET" })
	if not text then return nil, message, code end
	return {
		quota = gauge(text, "etcd_server_quota_backend_bytes"), defragmenting = gauge(text, "etcd_disk_defrag_inflight") == 1,
	}
end

---Defragments one member, which serves no reads or writes meanwhile. etcd continues if the request is cancelled.
---@param via Via
---@param endpoint string
---@return true?, string?, Code?
function backend.defragment(via, endpoint)
	local body, message, code = request(via, endpoint, {
		url = endpoint .. via.api .. "/maintenance/defragment", body = json.encode {}, timeout = backend.DEFRAG_TIMEOUT,
	})
	return body and true, message, code
end

return backend

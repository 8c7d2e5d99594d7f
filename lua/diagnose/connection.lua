-- One new connection to a port of etcd, and how far it gets. By default it requests /version, which needs neither
-- quorum nor the disk.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local task = require "core.task"
local date = require "util.date"

---@class Connection
---@field outcome "responded"|"silent"|"broken"|"refused"|"dropped"|"closed"  silent: connected, but no response in
---time; broken: TLS or HTTP failed; dropped: no connection, and no refusal; closed: the server has stopped
---@field seconds number
---@field error string?
---@field code Code?
---@field offset {least: number, most: number}?  seconds by which the server's clock is ahead

local connection = {}

local OUTCOMES = { refused = "refused", timeout = "dropped", unreachable = "dropped" }

---(waits)
---@param url string
---@param tls Tls
---@param timeout number
---@param path string?
---@return Connection
function connection.try(url, tls, timeout, path)
	local began, sent = task.now(), task.time()
	local response, message, code, detail = http.request { url = url .. (path or "/version"), tls = tls,
		proxy = false, timeout = timeout, connect_timeout = timeout, limit = 65536 }
	local found = { seconds = task.now() - began, error = message, code = code }
	found.outcome = response and "responded" or detail == "connected" and "silent" or OUTCOMES[code] or "broken"
	local at = response and date.http(response.headers.date or "") -- in whole seconds
	found.offset = at and { least = at - task.time(), most = at + 1 - sent }
	return found
end

return connection

-- Streams and verifies a snapshot of a member's database: over gRPC, or through the gateway if HTTP/2 is unavailable.
-- SPDX-License-Identifier: MIT
local gateway = require "etcd.snapshot_gateway"
local grpc = require "etcd.snapshot_grpc"
local log = require "core.log"
local login = require "etcd.login"
local task = require "util.task"

local snapshot = {}

local IDLE_TIMEOUT = 30 -- seconds
local PAGE = 512 -- the size of a database is a multiple of it
local CHECKSUM = 32 -- bytes after the database

-- Waits for the first byte. The fourth result tells whether a gRPC server refused.
---@return Stream?, string?, Code?, boolean?
local function request(transport, via, endpoint)
	local response, message, code = transport.open(via, endpoint, IDLE_TIMEOUT)
	if not response then return nil, message, code end
	local bytes, started = transport.decode(response), nil
	local _ <close> = setmetatable({}, { __close = function()
		if not started then bytes:close() end
	end })
	-- Without its database file, etcd 3.4 sends empty messages for ever.
	started, message, code = task.within(IDLE_TIMEOUT, bytes.peek, bytes, 1)
	if started then return bytes end
	return nil, message, code, transport == grpc and grpc.responded(response)
end

local function request_with_login(transport, via, endpoint, login_endpoint)
	local bytes, message, code, refused = request(transport, via, endpoint)
	if bytes or not via.login or not login.wanted(message) then return bytes, message, code, refused end
	local ok
	ok, message, code = login.renew(via.login, { login_endpoint }, via.api)
	if not ok then return nil, message, code, refused end
	return request(transport, via, endpoint)
end

local function download(via, endpoint, grpc_endpoint)
	local bytes, message, code, refused = request_with_login(grpc, via, grpc_endpoint, endpoint)
	-- On a shared port, a connection or TLS error would hit the gateway too.
	if bytes or refused or code ~= "http" and grpc_endpoint == endpoint then return bytes, message, code end
	log.warn(("the snapshot from %s uses the slower JSON gateway, because gRPC is unavailable: %s")
		:format(endpoint, message))
	return request_with_login(gateway, via, endpoint, endpoint)
end

-- With etcd.http_port, the endpoint is an advertised client URL with another port, which does not serve gRPC.
local function find_grpc_endpoint(endpoint, client_urls)
	local found
	for _, url in ipairs(client_urls) do
		if url == endpoint then return url end
		if url:gsub(":%d+$", "") == endpoint:gsub(":%d+$", "") then found = found or url end
	end
	return found or endpoint
end

---(waits) Requests a snapshot. The stream has a "checksum" stage, and reaches its end only if the snapshot is valid.
---@param via Via
---@param endpoint string  the URL of the member's gateway
---@param client_urls string[]?  that the member advertises
---@return Stream?, string?, Code?
function snapshot.open(via, endpoint, client_urls)
	local function failed(message) return ("cannot download the snapshot from %s: %s"):format(endpoint, message) end
	local bytes, problem, kind = download(via, endpoint, find_grpc_endpoint(endpoint, client_urls or {}))
	if not bytes then return nil, failed(problem), kind end
	function bytes.conclude(message, code)
		local totals = bytes:totals "checksum"
		if not totals then return failed(message), code end
		if not message and totals.size % PAGE == CHECKSUM then return nil end
		return ("the snapshot from %s failed its SHA-256 check, so it was truncated or corrupted in transit; take the "
			.. "backup again"):format(endpoint), "parse"
	end
	return bytes:add "checksum"
end

return snapshot

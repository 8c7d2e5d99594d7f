-- Streams and verifies a snapshot of a member's database: over gRPC, or through the gateway if HTTP/2 is unavailable.
-- SPDX-License-Identifier: MIT
local checksum = require "etcd.snapshot_checksum"
local garbage = require "util.garbage"
local gateway = require "etcd.snapshot_gateway"
local grpc = require "etcd.snapshot_grpc"
local log = require "core.log"
local login = require "etcd.login"

local snapshot = {}

local IDLE_TIMEOUT = 30 -- seconds
local PART = 1 << 20 -- bytes
local PAGE = 512 -- the size of a database is a multiple of it

---@class Snapshot
---@field size integer  bytes read so far
---@field sha256 string?  hex; set once the end is reached and verified
---@field via Via
---@field endpoint string
---@field grpc_endpoint string
---@field checksum SnapshotChecksum
---@field stream Stream?
---@field next_blob Parts?
local Snapshot = {}
Snapshot.__index = Snapshot

local function request(self, transport, endpoint)
	self:close()
	local stream, message, code = transport.open(self.via, endpoint, IDLE_TIMEOUT)
	if not stream then return nil, message, code end
	self.stream, self.next_blob = stream, transport.reader(stream)
	return self.next_blob()
end

local function request_with_login(self, transport, endpoint)
	local bytes, message, code = request(self, transport, endpoint)
	if not message or not self.via.login or not login.wanted(message) then return bytes, message, code end
	local ok
	ok, message, code = login.renew(self.via.login, { self.endpoint }, self.via.api)
	if not ok then return nil, message, code end
	return request(self, transport, endpoint)
end

-- On a shared port, a connection or TLS error would hit the gateway too.
local function grpc_unavailable(self, code)
	if self.stream and grpc.responded(self.stream) then return false end
	return code == "http" or self.grpc_endpoint ~= self.endpoint
end

local function read_blob(self)
	if self.next_blob then return self.next_blob() end
	local bytes, message, code = request_with_login(self, grpc, self.grpc_endpoint)
	if not message or not grpc_unavailable(self, code) then return bytes, message, code end
	log.warn(("the snapshot from %s uses the slower JSON gateway, because gRPC is unavailable: %s")
		:format(self.endpoint, message))
	return request_with_login(self, gateway, self.endpoint)
end

---(waits) Returns the next part, or nil at the end of a valid snapshot.
---@param least integer?  minimum size of every part but the last; default 1 MiB
---@return string?, string?, Code?
function Snapshot:read(least)
	if self.sha256 then return nil end
	local blobs, size = {}, 0
	while size < math.max(least or PART, 1) do
		garbage.limit()
		local bytes, message, code = read_blob(self)
		if message then return nil, ("cannot download the snapshot from %s: %s"):format(self.endpoint, message), code end
		if not bytes then break end
		self.checksum:add(bytes)
		blobs[#blobs + 1], size = bytes, size + #bytes
	end
	self.size = self.size + size
	if size > 0 then return blobs[2] and table.concat(blobs) or blobs[1] end
	self.sha256 = self.size % PAGE == checksum.SIZE and self.checksum:finish() or nil
	if self.sha256 then return nil end
	return nil, ("the snapshot from %s failed its SHA-256 check, so it was truncated or corrupted in transit; take the "
		.. "backup again")
		:format(self.endpoint), "parse"
end

function Snapshot:close()
	if self.stream then self.stream:close() end
	self.stream = nil
end

Snapshot.__close = Snapshot.close

-- With etcd.http_port, the endpoint is an advertised client URL with another port, which does not serve gRPC.
local function find_grpc_endpoint(endpoint, client_urls)
	local found
	for _, url in ipairs(client_urls) do
		if url == endpoint then return url end
		if url:gsub(":%d+$", "") == endpoint:gsub(":%d+$", "") then found = found or url end
	end
	return found or endpoint
end

---Returns a snapshot, to be read and closed. The first read sends the request.
---@param via Via
---@param endpoint string  the URL of the member's gateway
---@param client_urls string[]?  that the member advertises
---@return Snapshot
function snapshot.open(via, endpoint, client_urls)
	return setmetatable({
		via = via, endpoint = endpoint, grpc_endpoint = find_grpc_endpoint(endpoint, client_urls or {}),
		size = 0, checksum = checksum.new(),
	}, Snapshot)
end

return snapshot

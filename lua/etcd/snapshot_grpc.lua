-- Requests and decodes a snapshot over gRPC.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local wire = require "etcd.grpc_wire"

local grpc = {}

local EMPTY_REQUEST = "\0\0\0\0\0"
local BLOB = 3 -- field of SnapshotResponse
local CODES = { ["4"] = "timeout", ["7"] = "auth", ["16"] = "auth" } -- by gRPC status
local STATUS_NAMES = {
	"Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
	"ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
	"DataLoss", "Unauthenticated",
}

---Starts the call. Fails if libcurl was built without HTTP/2.
---@param via Via
---@param endpoint string
---@param timeout number  seconds without data
---@return Stream?, string?, Code?
function grpc.open(via, endpoint, timeout)
	return http.open_http2 {
		url = endpoint .. "/etcdserverpb.Maintenance/Snapshot", body = EMPTY_REQUEST, timeout = timeout, tls = via.tls,
		headers = { ["content-type"] = "application/grpc", te = "trailers", authorization = via.login and via.login.token },
	}
end

---Returns whether a gRPC server has responded, if only with an error.
---@param stream Stream
---@return boolean
function grpc.responded(stream)
	local headers = stream:headers()
	return (headers["grpc-status"] or (headers["content-type"] or ""):find "^application/grpc") ~= nil
end

-- A call that fails at once has its status in the headers; stream:headers() includes the trailers.
---@return nil, string?, Code?
local function check_status(headers)
	local status = headers["grpc-status"]
	if status == "0" then return nil end
	if not status then
		return nil, "etcd's response ended without a grpc-status trailer and may be truncated; check that any proxy in "
			.. "front of etcd forwards HTTP/2 trailers", "http"
	end
	local text = (headers["grpc-message"] or ""):gsub("%%(%x%x)", function(hex)
		return string.char(tonumber(hex, 16))
	end)
	local name = STATUS_NAMES[tonumber(status)] or "nonstandard"
	local detail = text == "" and "; see etcd's log on that node" or ": " .. text:gsub("%c", " "):sub(1, 200)
	return nil, ("etcd responded with gRPC status %s (%s)%s"):format(status, name, detail), CODES[status] or "http"
end

---Returns a reader of the snapshot's bytes.
---@param stream Stream
---@return Parts
function grpc.reader(stream)
	local responded = false
	local next_message = wire.messages(function()
		local bytes, status, code = stream:read()
		if not bytes then return nil, tostring(status), code end
		responded = responded or grpc.responded(stream)
		if not responded then
			return nil, ("the response is not gRPC (HTTP status %d); a proxy in front of etcd may not forward gRPC")
				:format(status), "http"
		end
		if bytes ~= "" then return bytes end
		return check_status(stream:headers())
	end)
	return function()
		local response, message, code = next_message()
		if not response then return nil, message, code end
		return wire.bytes_field(response, BLOB)
	end
end

return grpc

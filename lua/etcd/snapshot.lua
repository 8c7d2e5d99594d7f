-- snapshot.lua - a copy of a member's database, read through its gateway as it comes, so that its size does not matter.
--
-- etcd 3.4 to 3.7 send one JSON object a line, each with 32 KiB in base64.  The last 32 bytes of all are the SHA-256 of
-- those before them.  An error may come as such a line too, under the status 200.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local http = require "core.http"
local json = require "core.json"
local gateway = require "etcd.gateway"
local login = require "etcd.login"

local snapshot = {}

local SILENCE = 30 -- seconds without a byte after which the member is given up
local PART = 1 << 20 -- bytes
local TRAILER = 32 -- bytes
local PAGE = 512 -- the size of a database is a multiple of it

local function said(object)
	local inner = object.error
	if type(inner) == "table" then object = inner end
	return gateway.said { body = json.encode(object) }
end

-- What is in a line -> bytes | nil, message, code
local function bytes_of(line)
	local object = json.decode(line)
	if type(object) ~= "table" then return nil, "the response is not JSON: " .. line:sub(1, 100), "parse" end
	local result = object.result
	if type(result) ~= "table" then return nil, said(object), "http" end
	return crypto.unbase64(type(result.blob) == "string" and result.blob or "")
end

-- An answer that is a refusal, whole.
local function refusal(stream, text, status)
	local more = text
	while more and more ~= "" and #text < 10000 do
		more = stream:read()
		text = text .. (more or "")
	end
	return nil, ("status %d: %s"):format(status, gateway.said { body = text }), "http"
end

-- (waits) A function that gives line after line, nil at the end | nil, message, code
local function lines_of(stream)
	local text, from = "", 1
	return function()
		while true do
			local at = text:find("\n", from, true)
			if at then
				local line = text:sub(from, at - 1)
				from = at + 1
				return line
			end
			local more, status, code = stream:read()
			if not more then return nil, status, code end
			if status ~= 200 then return refusal(stream, more, status) end
			text, from = text:sub(from) .. more, 1
			if more == "" then
				local line = text
				text = ""
				return line ~= "" and line or nil
			end
		end
	end
end

local Snapshot = {}
Snapshot.__index = Snapshot

local function open(self)
	self:close()
	self.stream = http.open {
		url = self.url, method = "POST", body = "{}", timeout = SILENCE, tls = self.via.tls,
		headers = { ["content-type"] = "application/json", authorization = self.via.login and self.via.login.token },
	}
	self.next_line = lines_of(self.stream)
end

-- The first line; where etcd wants a login for it, after one.
local function first_line(self)
	open(self)
	local line, why, code = self.next_line()
	local l = self.via.login
	if not why or not l or not login.wanted(why) then return line, why, code end
	local ok
	ok, why, code = login.renew(l, { self.endpoint }, self.via.api)
	if not ok then return nil, why, code end
	open(self)
	return self.next_line()
end

-- (waits) -> bytes | nil: the end | nil, message, code
local function more(self)
	local line, why, code
	if self.next_line then line, why, code = self.next_line() else line, why, code = first_line(self) end
	if not line then return nil, why, code end
	local bytes
	bytes, why, code = bytes_of(line)
	if not bytes then return nil, why, code end
	local held = self.trailer .. bytes
	self.inner:add(held:sub(1, -TRAILER - 1))
	self.trailer = held:sub(-TRAILER)
	self.outer:add(bytes)
	self.size = self.size + #bytes
	return bytes
end

-- (waits) The next part of it, of 1 MiB -> bytes | nil: the end | nil, message, code
local function part(self)
	local list, n = {}, 0
	while n < PART do
		local bytes, why, code = more(self)
		if why then return nil, ("the snapshot from %s: %s"):format(self.endpoint, why), code end
		if not bytes then break end
		list[#list + 1], n = bytes, n + #bytes
	end
	collectgarbage() -- what was read before would still take up memory
	return n > 0 and table.concat(list) or nil
end

-- (waits) The next part of it -> bytes | nil: that was all, and it is whole | nil, message, code
---@param least integer?  bytes that it has at least, unless it is the last
---@return string|nil, string?, Code?
function Snapshot:read(least)
	local all = ""
	repeat
		local bytes, why, code = part(self)
		if why then return nil, why, code end
		all = all .. (bytes or "")
	until not bytes or #all >= (least or 0)
	if all ~= "" then return all end
	if self.size % PAGE ~= TRAILER or self.inner:value() ~= self.trailer then
		return nil, ("the snapshot from %s failed its SHA-256 check: it was truncated or corrupted in transit")
			:format(self.endpoint), "parse"
	end
	self.sha256 = crypto.hex(self.outer:value())
	return nil
end

function Snapshot:close()
	if self.stream then self.stream:close() end
	self.stream = nil
end

Snapshot.__close = Snapshot.close

-- A snapshot of the member at this client URL, to be read and closed.  When it was read to its end, `size` and `sha256`
-- are those of the whole.
---@param via Via
---@param endpoint string
---@return Snapshot
function snapshot.open(via, endpoint)
	return setmetatable({
		via = via, endpoint = endpoint, url = endpoint .. via.api .. "/maintenance/snapshot", trailer = "", size = 0,
		inner = crypto.digest(), outer = crypto.digest(),
	}, Snapshot)
end

return snapshot

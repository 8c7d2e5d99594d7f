-- Verifies, in one pass, the SHA-256 of the database that etcd appends to a snapshot.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"

local SIZE = 32 -- bytes

local checksum = { SIZE = SIZE }

---@class SnapshotChecksum
---@field digest Digest
---@field held string  not hashed yet, because it may end with the checksum
local Checksum = {}
Checksum.__index = Checksum

---@param bytes string
function Checksum:add(bytes)
	local held = self.held
	if #bytes < SIZE then held, bytes = held:sub(1, -SIZE - 1), held:sub(-SIZE) .. bytes end
	self.digest:add(held)
	self.held = bytes
end

---Returns the SHA-256 of the whole file in hex, or nil if the appended checksum is wrong. Call it once.
---@return string?
function Checksum:finish()
	self:add ""
	if self.digest:value() ~= self.held then return nil end
	self.digest:add(self.held)
	return crypto.hex(self.digest:value())
end

---@return SnapshotChecksum
function checksum.new()
	return setmetatable({ digest = crypto.digest(), held = "" }, Checksum)
end

return checksum

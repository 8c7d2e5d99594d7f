-- Searches the WAL archive for logins, tokens and passwords.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local chunk = require "backup.archive.chunk"
local fs = require "core.fs"
local protobuf = require "etcd.protobuf"
local workload = require "tools.chaos.scenarios.point_in_time.workload"
local world = require "spec.integration.world"

local secrets = {}

local AUTHENTICATE = 1012 -- the field of etcdserverpb.InternalRaftRequest

-- Returns the requests in the archive, decrypted and decompressed, and those that can be read without the key.
local function requests(w, decrypt)
	local all, exposed = {}, {}
	for _, file in ipairs(archived.files(w)) do
		local parts = { (assert(world.read(w.root .. "/store/" .. file.name))) }
		for found in chunk.split(function() return table.remove(parts) end) do
			for _, entry in ipairs(assert(chunk.entries(found, decrypt))) do
				table.insert(all, entry.data)
				table.insert(exposed, not found.header.encrypted and entry.data or nil)
			end
		end
	end
	return all, table.concat(exposed)
end

local function contents(dir)
	local files = {}
	for i, name in ipairs(assert(fs.list(dir))) do files[i] = world.read(dir .. "/" .. name) or "" end
	return table.concat(files)
end

---Raises an error if the store has a login or a token, or a password that can be read without the key. Nothing may be
---writing to it.
---@param w table  see spec/integration/world.lua
---@param tokens string[]  that etcd has issued
---@param decrypt string[]?
function secrets.check(w, tokens, decrypt)
	local all, exposed = requests(w, decrypt)
	local stored, decoded = contents(w.root .. "/store"), table.concat(all)
	for _, data in ipairs(all) do
		assert(not assert(protobuf.decode(data))[AUTHENTICATE], "the archive contains an Authenticate request")
	end
	local random_parts = {}
	for _, token in ipairs(tokens) do random_parts[assert(token:match "^(%a+)%.%d+$")] = true end
	for i, text in ipairs { decoded, stored } do
		for letters in text:gmatch(("%a"):rep(16) .. "+") do
			for at = 1, #letters - 15 do
				assert(not random_parts[letters:sub(at, at + 15)], i == 1 and "an archived request contains a token"
					or "a stored file contains a token")
			end
		end
	end
	assert(not (stored .. exposed):find(workload.PASSWORD_PREFIX, 1, true), "the store contains a plain password")
end

return secrets

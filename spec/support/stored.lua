-- stored.lua - a place for backups, in memory: stored { "ff 9 1" } has one of cluster ff at revision 9, taken in the
-- first minute of 2026.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local json = require "core.json"
local tables = require "util.tables"

local DATABASE = "a short snapshot\xed\xda\x0c\xed"

local stored = { TEXT = DATABASE .. crypto.sha256(DATABASE) }

-- Returns everything that a reader yields, or its error.
function stored.read_all(read)
	local parts = {}
	while true do
		local part, message, code = read()
		if message then return nil, message, code end
		if not part then return table.concat(parts) end
		parts[#parts + 1] = part
	end
end

function stored.name(text)
	local cluster, revision, minute = text:match "(%x+) (%d+) (%d+)"
	return ("%s-%020d-20260101T00%02d00Z"):format(cluster, revision, minute), cluster, math.tointeger(tonumber(revision))
end

function stored.place(list)
	local files = {}
	for _, one in ipairs(list) do
		local name, cluster, revision = stored.name(one)
		files[name .. ".db"] = stored.TEXT
		files[name .. ".json"] = json.encode { cluster_id = cluster, revision = revision, size = #stored.TEXT,
			sha256 = crypto.hex(crypto.sha256(stored.TEXT)), version = "3.5.21" }
	end
	return {
		what = "/backups", files = files,
		list = function() return tables.sorted(files) end,
		get = function(name)
			local parts = { files[name]:sub(1, 3), files[name]:sub(4) }
			return function() return table.remove(parts, 1) end
		end,
		put = function(name, read)
			files[name] = ""
			for part in read do files[name] = files[name] .. part end
			return true
		end,
		remove = function(name)
			files[name] = nil
			return true
		end,
	}
end

return stored

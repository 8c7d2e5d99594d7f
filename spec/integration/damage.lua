-- damage.lua - ways to damage the data of a stopped etcd, for the repair specs and the chaos test.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local framed = require "spec.support.framed"
local fs = require "core.fs"
local http = require "core.http"

local damage = {}

local PAGE = 4096

-- Overwrites the file near every occurrence of a text, since bbolt keeps old copies of a page.
local function overwrite(path, text, patch)
	local file <close> = assert(io.open(path, "r+b"))
	local content = file:read "a"
	local at = assert(content:find(text, 1, true), text .. " is not in " .. path)
	while at do
		local offset, bytes = patch(at - 1)
		assert(file:seek("set", offset))
		assert(file:write(bytes))
		at = content:find(text, at + #text, true)
	end
end

local function database_of(dir)
	return dir .. "/member/snap/db"
end

local function last_segment(wal)
	local last
	for _, name in ipairs(assert(fs.list(wal))) do
		if name:find "%.wal$" and (not last or name > last) then last = name end
	end
	return wal .. "/" .. last
end

---Overwrites a part of a file.
function damage.write_at(path, offset, bytes)
	local file <close> = assert(io.open(path, "r+b"))
	assert(file:seek("set", offset))
	assert(file:write(bytes))
end

---Zeroes the database page that holds a key.
function damage.zero_page(dir, key)
	overwrite(database_of(dir), key, function(at) return at // PAGE * PAGE, ("\0"):rep(PAGE) end)
end

---Zeroes the start of a key's record, which etcd reports as an illegal tag.
function damage.zero_record(dir, key)
	overwrite(database_of(dir), "\n" .. string.char(#key) .. key, function(at) return at, "\0\0" end)
end

---Changes a stored value, which only a hash shows.
function damage.change_value(dir, value)
	overwrite(database_of(dir), value, function(at) return at, "?" end)
end

---Makes the member skip its next Raft entries, so that its revision falls behind.
function damage.skip_entries(dir, count)
	local path = database_of(dir)
	local page, offset = assert(database.leaf_page(path, "meta"))
	local _, key_end = assert(page:find("consistent_index", 1, true))
	local index = string.pack(">i8", assert(database.applied(path)) + count)
	local file <close> = assert(io.open(path, "r+b"))
	assert(file:seek("set", offset + key_end))
	assert(file:write(index))
end

---Cuts the WAL inside the record that holds a text.
function damage.truncate_wal(wal, text)
	local path = last_segment(wal)
	local file = assert(io.open(path, "rb"))
	local content = file:read(4 << 20)
	file:close()
	local output <close> = assert(io.open(path, "wb"))
	assert(output:write(content:sub(1, (assert(content:find(text, 1, true))))))
end

---Flips a bit in the WAL records that hold a text.
function damage.flip_wal(wal, text)
	overwrite(last_segment(wal), text, function(at) return at, string.char(text:byte() ~ 16) end)
end

---Returns the paths of the files in a directory that have an extension, oldest first.
function damage.files(dir, extension)
	local paths = {}
	for _, name in ipairs(assert(fs.list(dir))) do
		if name:match "%.(%a+)$" == extension then table.insert(paths, dir .. "/" .. name) end
	end
	return paths
end

local padding

---Adds 1 MB to the WAL of every member and nothing to the database, with a branch of a transaction that is not taken.
---It uses gRPC, because the JSON gateway takes much longer.
function damage.pad_wal(client)
	local bytes = framed.bytes
	padding = padding or string.pack(">xs4", bytes(3, bytes(2, bytes(1, "x") .. bytes(2, ("\0"):rep(1050000)))))
	local response <close> = assert(http.open_http2 { url = client .. "/etcdserverpb.KV/Txn", body = padding,
		timeout = 20, headers = { ["content-type"] = "application/grpc", te = "trailers" } })
	repeat
		local chunk, failure = response:read()
		if not chunk then return nil, failure end
	until chunk == ""
	return response:headers()["grpc-status"] == "0", response:headers()["grpc-message"]
end

return damage

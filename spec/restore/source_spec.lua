-- Reading a snapshot back.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local crypto = require "core.crypto"
local encoding = require "backup.encoding"
local fs = require "core.fs"
local json = require "core.json"
local scratch = require "spec.support.scratch"
local source = require "restore.source"
local stored = require "spec.support.stored"
local task = require "core.task"

describe("a snapshot source", function()
	local NAME, DECRYPT = stored.name "ff 9 1", { "base64", "-d" }
	local COMPRESSED = encoding.encode({ compress = "zstd" }, stored.TEXT)

	local function in_store(bytes, fields, decrypt)
		local to = stored.place { "ff 9 1" }
		local meta = json.decode(to.files[NAME .. ".json"])
		meta.size, meta.sha256 = #bytes, crypto.hex(crypto.sha256(bytes))
		for key, value in pairs(fields or {}) do meta[key] = value end
		to.files[NAME .. ".db"], to.files[NAME .. ".json"] = bytes, json.encode(meta)
		return source.stored({ to = to, decrypt = decrypt }, backups.list(to)[1])
	end

	local function contents(from)
		local here = scratch.new()
		local ok, message = source.read(from, here:path "plain")
		while task.pending().children > 0 do task.sleep(0.001) end
		local text = ok and fs.read(here:path "plain")
		here:remove()
		return text or message
	end

	it("is decoded as it was stored, whatever the policy says now", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		for _, bytes in ipairs { stored.TEXT, COMPRESSED } do
			for encrypted, file in pairs { [false] = bytes, [true] = crypto.base64(bytes) } do
				assert.equal(stored.TEXT, contents(in_store(file, { encrypted = encrypted }, DECRYPT)))
				assert.equal(stored.TEXT, contents(source.file(here:write("file", file), { decrypt = DECRYPT })))
			end
		end
		assert.matches("file is not an etcd snapshot", (select(2, source.file(here:write("file", "text")))))
		assert.matches("file is empty", (select(2, source.file(here:write("file", "")))))
	end)

	it("is made of a plain database by sealing it once", function()
		local here, database = scratch.new(), stored.TEXT:sub(1, 32):rep(1 << 16)
		finally(function() here:remove() end)
		local path = here:write("db", database)
		assert.is_true(source.seal(path))
		assert.equal("parse", select(3, source.seal(path)))
		assert.equal(crypto.hex(crypto.sha256(database .. crypto.sha256(database))), source.read(source.file(path)))
		assert.equal("missing", select(3, source.seal(here:path "none")))
	end)

	it("can be verified but not restored without backup.decrypt", function()
		assert.truthy(source.read(in_store("cipher", { encrypted = true })))
		assert.equal("parse", select(3, source.read(in_store("cipher", { encrypted = true, sha256 = "00" }))))
		assert.matches("set the policy key backup.decrypt", contents(in_store("cipher", { encrypted = true })))
	end)

	it("fails with the code decrypt if backup.decrypt is not set, cannot start or fails", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		for i, command in ipairs { false, { "no-such-filter" }, { "false" } } do
			local from = in_store("cipher", { encrypted = true }, command or nil)
			assert.equal("decrypt", select(3, source.read(from, here:path("plain" .. i))))
		end
		while task.pending().children > 0 do task.sleep(0.001) end
	end)

	it("is damaged if its contents are, even when the metadata matches", function()
		for _, bytes in ipairs { "", stored.TEXT:sub(2), stored.TEXT:sub(1, -33), COMPRESSED:sub(1, -2) } do
			assert.matches(NAME .. " is damaged", contents(in_store(bytes)), 1, true)
		end
	end)

	it("is damaged if it differs from its metadata, even when its contents are valid", function()
		for _, bytes in ipairs { stored.TEXT, COMPRESSED } do
			assert.matches("SHA%-256 does not match", contents(in_store(bytes, { sha256 = "00" })))
			assert.matches("metadata file records 7", contents(in_store(bytes, { size = 7 })))
		end
	end)

	it("is not reported as damaged when the store fails", function()
		local from = in_store(stored.TEXT)
		from.open = function() return function() return nil, "bad XML", "parse" end end
		assert.same({ nil, "backup " .. NAME .. ": bad XML", "io" }, { source.read(from) })
	end)

	it("ignores unknown keys in the metadata, and refuses a newer format by name", function()
		assert.equal(stored.TEXT, contents(in_store(stored.TEXT, { format = 1, future = { 1 } })))
		assert.matches(NAME .. ".json has format 2", (select(2, in_store(stored.TEXT, { format = 2, size = "?" }))), 1, true)
	end)
end)

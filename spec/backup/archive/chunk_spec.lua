-- SPDX-License-Identifier: MIT
local chunk = require "backup.archive.chunk"
local crypto = require "core.crypto"

local ENTRIES = { { index = 5, data = ("secret"):rep(100) }, { index = 9, data = "\0\255" } }

local function header(fields)
	local made = { cluster_id = "ff", series = 1, version = "3.6", first = 4, last = 9, term = 2, digest = "ab",
		marks = { { index = 9, time = 1800000000123, revision = 7 } } }
	for key, value in pairs(fields or {}) do made[key] = value end
	return made
end

local function first_of(bytes)
	local parts = { bytes }
	return chunk.split(function() return table.remove(parts) end)()
end

describe("a chunk of the WAL archive", function()
	it("can be read in format 1, as docs/internals/stored-formats.md describes it", function()
		local text = '{"cluster_id":"ff","series":1,"version":"3.6","first":4,"last":9,"term":2,"digest":"ab",'
			.. '"marks":[{"index":9,"time":1800000000123,"revision":7}],"later_field":true}'
		local bytes = "RAFTLOG\n" .. ("<I4"):pack(#text) .. "\15\0\0\0" .. text .. "\5\0\0\0\0\0\0\0\3\0\0\0abc"
		local found = assert(first_of(bytes .. crypto.sha256(bytes)))
		assert.same(header { later_field = true }, found.header)
		assert.same({ { index = 5, data = "abc" } }, chunk.entries(found))
	end)

	it("is compressed and encrypted, and can be verified without the key", function()
		local bytes = assert(chunk.encode({ compress = "zstd", encrypt = { "base64" } }, header(), ENTRIES))
		assert.is_nil(bytes:find "secret")
		assert.is_true(#bytes < 400)
		local found = assert(first_of(bytes))
		assert.same(ENTRIES, chunk.entries(found, { "base64", "-d" }))
		assert.matches("backup.decrypt", select(2, chunk.entries(found)))
		assert.same({ "decrypt", "decrypt" }, { select(3, chunk.entries(found)), select(3, chunk.entries(found, { "false" })) })
	end)

	it("is damaged after any change of a byte, and after any truncation", function()
		local bytes = assert(chunk.encode({}, header(), { ENTRIES[2] }))
		for i = 1, #bytes do
			assert.equal("parse", select(3, first_of(bytes:sub(1, i - 1) .. string.char(bytes:byte(i) ~ 1) .. bytes:sub(i + 1))))
			if i < #bytes then assert.equal("parse", select(3, first_of(bytes:sub(1, i)))) end
		end
	end)

	it("is not damaged if the store fails or the format is newer", function()
		assert.same({ nil, "bad XML", "io" }, { chunk.split(function() return nil, "bad XML", "parse" end)() })
		local _, message, code = first_of(assert(chunk.encode({}, header { format = 2 }, {})))
		assert.same({ "usage", true }, { code, message:find "upgrade etcd%-bootstrap" ~= nil })
	end)

	it("is refused if its marks or entries lie outside its range", function()
		assert.equal("parse", select(3, first_of(assert(chunk.encode({}, header { last = 10 }, ENTRIES)))))
		assert.equal("parse", select(3, chunk.entries(assert(first_of(assert(chunk.encode({}, header { first = 6 }, ENTRIES)))))))
	end)
end)

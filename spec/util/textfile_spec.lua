-- Reading text files as different editors save them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local textfile = require "util.textfile"

describe("util.textfile", function()
	local path
	before_each(function() path = os.tmpname() end)
	after_each(function() os.remove(path) end)

	local function read(bytes, limit)
		assert(fs.write(path, bytes))
		return textfile.read(path, limit)
	end

	for name, bytes in pairs {
		["UTF-8"] = "é\n😀",
		["UTF-8 with a BOM and CRLF"] = "\xEF\xBB\xBFé\r\n😀",
		["CR line endings"] = "é\r😀",
		["UTF-16LE"] = "\xFF\xFE\xE9\0\r\0\n\0\x3D\xD8\0\xDE",
		["UTF-16BE"] = "\xFE\xFF\0\xE9\0\n\xD8\x3D\xDE\0",
	} do
		it("reads " .. name, function() assert.same({ "é\n😀" }, { read(bytes) }) end)
	end

	it("refuses malformed UTF-16, and UTF-32", function()
		for _, rest in ipairs { "a", "\x3D\xD8", "\0\xDE", "\x3D\xD8a\0", "\0\0a\0\0\0" } do
			local text, message, code = read("\xFF\xFE" .. rest)
			assert.same({ nil, "parse" }, { text, code })
			assert.matches(path, message, 1, true)
		end
	end)

	it("names the file and the limit when the file is too large", function()
		assert.equal("12345", read("12345", 5))
		local text, message = read("123456", 5)
		assert.is_nil(text)
		assert.matches(path, message, 1, true)
		assert.matches("5 bytes", message)
	end)
end)

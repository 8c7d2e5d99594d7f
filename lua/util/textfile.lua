-- Reads the text files that users write, whichever editor or operating system saved them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local textfile = {}

local DEFAULT_LIMIT = 16 << 20
local UTF8_BOM = "\xEF\xBB\xBF"
local UTF16_BOMS = { ["\xFF\xFE"] = "<I2", ["\xFE\xFF"] = ">I2" }

---Converts UTF-16, which Windows PowerShell writes by default, to UTF-8. Returns nil if it is malformed.
---@param bytes string  starts with a byte order mark
---@param unit string  the string.unpack format of one code unit
---@return string?
local function from_utf16(bytes, unit)
	if #bytes % 2 == 1 then return nil end
	local characters, high = {}, nil
	for at = 3, #bytes, 2 do
		local code = unit:unpack(bytes, at)
		local is_low = code & 0xFC00 == 0xDC00
		if code == 0 or is_low ~= (high ~= nil) then return nil end
		if code & 0xFC00 == 0xD800 then
			high = code
		else
			characters[#characters + 1] = utf8.char(high and 0x10000 + ((high & 0x3FF) << 10 | code & 0x3FF) or code)
			high = nil
		end
	end
	return not high and table.concat(characters) or nil
end

---Returns whether the bytes start with a UTF-8 or UTF-16 byte order mark.
---@param bytes string
---@return boolean
function textfile.has_bom(bytes)
	return bytes:sub(1, 3) == UTF8_BOM or UTF16_BOMS[bytes:sub(1, 2)] ~= nil
end

---Removes a byte order mark, converts UTF-16 to UTF-8, and converts CRLF or CR line endings to LF.
---@param bytes string
---@param name string  the source of the bytes, for the error message
---@return string? text, string? message, Code? code
function textfile.normalize(bytes, name)
	local unit = UTF16_BOMS[bytes:sub(1, 2)]
	local text = bytes ---@type string?
	if unit then text = from_utf16(bytes, unit) end
	if not text then return nil, ("cannot read %s: invalid UTF-16; use UTF-8 instead"):format(name), "parse" end
	if text:sub(1, 3) == UTF8_BOM then text = text:sub(4) end
	if not text:find("\r", 1, true) then return text end
	return (text:gsub(text:find("\n", 1, true) and "\r\n" or "\r", "\n"))
end

---Reads and normalizes a text file. The error message names the file, and the limit if the file exceeds it.
---@param path string
---@param limit integer?  maximum size in bytes; default 16 MiB
---@param user User?  with whose rights root reads it
---@return string? text, string? message, Code? code  the code is "missing" if the file does not exist
function textfile.read(path, limit, user)
	local bytes, message, code = fs.read(path, limit or DEFAULT_LIMIT, user and { user = user })
	if not bytes then return nil, message, code end
	return textfile.normalize(bytes, path)
end

---Returns the last line that is not empty, in time linear in the length of the text.
---@param text string
---@return string?
function textfile.last_line(text)
	return ("\n" .. text):match "^.*\n([^\n]+)"
end

return textfile

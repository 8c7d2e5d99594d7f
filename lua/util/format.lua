-- The compatibility rule for stored JSON documents: no `format` field means format 1, readers ignore unknown keys, and
-- a newer format is refused. See docs/internals/stored-formats.md.
-- SPDX-License-Identifier: MIT
local format = {}

---Checks that this version can read a decoded document. Call it before validating the other fields. A document that
---fails is not damaged: the caller must not overwrite, rename or delete it.
---@param document any  anything but a table passes, and is left to the caller's validation
---@param name string  the file or key, for the error message
---@return true? ok, string? message, Code? code
function format.check(document, name)
	if type(document) ~= "table" or document.format == nil then return true end
	local number = math.type(document.format) and math.tointeger(document.format)
	if number == 1 then return true end
	if not number or number < 1 then
		return nil, ("%s has an unknown format: its `format` field is not a positive integer, so it may be damaged")
			:format(name), "parse"
	end
	return nil, ("%s has format %d, but this version of etcd-bootstrap supports up to format 1; upgrade etcd-bootstrap")
		:format(name, number), "parse"
end

return format

-- Reads and writes the JSON files in which a node keeps its state. The caller decides what an unusable file means.
-- SPDX-License-Identifier: MIT
local format = require "util.format"
local fs = require "core.fs"
local json = require "core.json"
local textfile = require "util.textfile"

local state_file = {}

---@alias StateFileProblem Code|"damaged"|"unsupported"  the code of fs.read, invalid JSON, or an unknown `format`

---Returns the object or list in a file. The caller validates its fields.
---@param path string
---@param origin {author: User?}?  is told who besides root may have written the file, if this process is root
---@return table? document, string? message, StateFileProblem? problem
function state_file.read(path, origin)
	local bytes, message, code = fs.read(path, nil, origin and { author = true })
	if not bytes then return nil, message, code end
	if origin then origin.author = message end
	local document = json.decode(textfile.normalize(bytes, path) or "")
	if type(document) ~= "table" then return nil, path .. " is damaged", "damaged" end
	local supported, unsupported = format.check(document, path)
	if not supported then return nil, unsupported, "unsupported" end
	return document
end

---Fails if a file has an unknown format. A newer release may need it, so it must not be replaced or removed.
---@param path string
---@return true?, string?, Code?
function state_file.replaceable(path)
	local _, message, problem = state_file.read(path)
	if problem == "unsupported" then return nil, message, "parse" end
	return true
end

---Replaces a file atomically and durably, if it is replaceable. Only the owner can read the new file.
---@param path string
---@param document table
---@param options {inherit: boolean}?  by default, root gives the file to the owner of its directory
---@return true?, string?, Code?
function state_file.write(path, document, options)
	local ok, message, code = state_file.replaceable(path)
	if not ok then return nil, message, code end
	return fs.write(path, json.encode(document) .. "\n", { mode = "0600", inherit = not options or options.inherit })
end

return state_file

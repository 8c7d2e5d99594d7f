-- The fence: a file in the data directory that makes etcd exit before it opens the data, whoever starts it.
--
-- etcd 3.4 to 3.7 exit if the data directory has a regular file named `proxy`. They take it for the directory of a v2
-- proxy, which must not be beside `member`.
--
-- Invariant: the fence changes no data, and is gone once that data is replaced or the safety gate lets it start.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local fence = {}

---Returns the path of the fence, if there is one.
---@param place table
---@return string?
function fence.find(place)
	local stat = place.path and fs.stat(place.path .. "/proxy")
	return stat and stat.type == "file" and place.path .. "/proxy" or nil
end

---Returns whether there is a fence other than the start guard's, which a job removes once it finds a WAL.
---@param place table
---@return boolean
function fence.is_lasting(place)
	local path = fence.find(place)
	return path ~= nil and fs.read(path) ~= "no data\n"
end

---@param place table
---@param reason string  for whoever finds the file
---@return true?, string?, Code?
function fence.create(place, reason)
	local path = place.path .. "/proxy"
	if fs.write(path, reason .. "\n", { mode = "0644", inherit = true }) then return true end
	return fs.write(path, "", { mode = "0644", inherit = true }) -- this fits on a full disk
end

---@param place table
---@return true?, string?, Code?
function fence.remove(place)
	local path = fence.find(place)
	if not path then return true end
	return fs.remove(path)
end

return fence

-- Calls every function of the database reader, for its spec and its fuzzer.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"

local database_calls = {}

-- The arguments after the path.
local ARGUMENTS = {
	blank = { true },
	disowns = { { { id = "1", name = "a" } }, 6 },
	each = { "key", function() return true end },
	has_member = { "1" },
	keys = { "members" },
	leaf_page = { "key" },
	removed = { "1" },
	user = { "root" },
}

---Returns each function's first result, by its name. Raises if a function does, or if its arguments are not listed.
---@param path string
---@return table<string, any>
function database_calls.all(path)
	local results = {}
	for name, read in pairs(database) do
		local arguments = ARGUMENTS[name] or {}
		if debug.getinfo(read, "u").nparams ~= 1 + #arguments then
			error(("list the arguments of database.%s in spec/support/database_calls.lua"):format(name))
		end
		results[name] = read(path, table.unpack(arguments))
	end
	return results
end

return database_calls

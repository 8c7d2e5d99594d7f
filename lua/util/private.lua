-- private.lua - state that one module keeps for each run, or other owner, and that no other module can reach.
-- SPDX-License-Identifier: MIT

---Returns a function that gives each owner its own table, which is collected with the owner.
---@param new? fun(): table  creates it; by default it starts empty
---@return fun(owner: table): table
return function(new)
	local states = setmetatable({}, { __mode = "k" })
	return function(owner)
		states[owner] = states[owner] or new and new() or {}
		return states[owner]
	end
end

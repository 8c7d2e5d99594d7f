-- lazy.lua - stands for a module that is loaded when something of it is first asked for.  So a run loads only what it
-- comes to: a restart needs none of the rows for empty machines.  `local report = later "report.plan"` stands
-- among the requires of a file and is used like one.
-- SPDX-License-Identifier: MIT

---@param name string  of one of the program's own modules
---@return any  the module, or what is indexed, called and listed like it
return function(name)
	return package.loaded[name] or setmetatable({}, {
		__index = function(_, key) return require(name)[key] end,
		__call = function(_, ...) return require(name)(...) end,
		__pairs = function() return pairs(require(name)) end,
	})
end

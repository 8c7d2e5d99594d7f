-- script.lua_parser accepts all valid Lua, and finds the globals that Lua's compiler finds.
-- SPDX-License-Identifier: MIT
local lua_parser = require "script.lua_parser"

-- Inside a function, a name that the text does not declare becomes an upvalue.
local function is_free(text, name)
	local outer = load(("local %s return function(...) %s\nend"):format(name, text), "=input", "t")
	if not outer then return nil end -- one of Lua's limits
	return debug.getupvalue(outer(), 1) == name or debug.getupvalue(outer(), 2) == name
end

return function(text)
	if not load(text, "=input", "t") then return end
	local _, _, globals = lua_parser.parse(text)
	local seen = { _ENV = true }
	for name in text:gmatch "[%a_][%w_]*" do
		if not seen[name] then
			local free = is_free(text, name)
			assert(free == nil or free == (globals[name] ~= nil), name)
			seen[name] = true
		end
	end
end

-- Valid Lua must still be valid after script.constructors has rewritten it, unless it then exceeds one of Lua's limits.
-- SPDX-License-Identifier: MIT
local constructors = require "script.constructors"

return function(text)
	if not load(text, "=input", "t") then return end
	local chunk, message = load(constructors.rewrite(text), "=input", "t")
	assert(chunk or message:find "overflow" or message:find "too many", message)
end

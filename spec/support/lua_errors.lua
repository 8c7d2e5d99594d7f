-- Recognises a raw Lua error in a log: one that the interpreter raised, or that nothing caught. A script's own
-- `error "..."` is not one, so that is how a spec makes a script fail on purpose.
-- SPDX-License-Identifier: MIT
local lua_errors = {}

-- Plain strings, since patterns are slow on megabytes of logs.
local PHRASES = {
	"attempt to index ", "attempt to call ", "attempt to compare ", "attempt to concatenate ", "attempt to get length ",
	"attempt to perform ", "attempt to divide ", "attempt to yield ", "attempt to use a closed file", "' with a '",
	"bad argument #", "' on bad self", "bad 'for' ", "'for' step is zero", "has no integer representation",
	"index is nil", "index is NaN", "in table for 'concat'", "' to 'format'", "invalid key to 'next'",
	"invalid order function", "invalid replacement value", "invalid capture index", "in replacement string",
	"malformed pattern", "unfinished capture", "got a non-closable value", "stack overflow", "assertion failed!",
	"\nstack traceback:",
}

---Returns a line that has a raw Lua error, or nil. Of a traceback, it returns the line before.
---@param log string
---@return string?
function lua_errors.find(log)
	for _, phrase in ipairs(PHRASES) do
		local at = log:find(phrase, 1, true)
		if at then return ("\n" .. log:sub(1, at - 1)):match "^.*\n(.*)" .. log:match("^[^\n]*", at) end
	end
end

return lua_errors

-- lua.lua - the `lua` command: opens the interactive prompt. src/main.c runs `lua FILE` and `test` itself.
-- SPDX-License-Identifier: MIT
local repl = require "testing.repl"

---@param options cli.Options
---@return integer status
return function(_, options)
	return repl(options)
end

-- version.lua - the `version` command: reached only with options; src/main.c handles the plain form.
-- SPDX-License-Identifier: MIT
local exit = require "cluster.exit"

---@return integer status
return function()
	return exit.usage "version takes no arguments"
end

-- options.lua - the library `options` of policy files: makers that users write read their options with it, as ours do.
-- It is the public part of util/check.lua.
--
--	-- providers/mycloud.lua
--	return function(given)
--		local o = options.read("mycloud", given, { zone = { options.text, needed = true }, port = options.port })
--		return function(ask) ... end
--	end
-- SPDX-License-Identifier: MIT
local check = require "util.check"

local options = {}

for name in ([[
	read shown text texts boolean number seconds seconds_or_none port whole one_of func table argv
]]):gmatch "%S+" do
	options[name] = check[name]
end

return options

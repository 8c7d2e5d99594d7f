-- Gives this process the standing that follows from some evidence. Without an argument, it is derived as usual again.
-- SPDX-License-Identifier: MIT
local standing = require "standing.standing"

local current = standing.current

return function(evidence)
	local value = evidence and standing.derive(evidence)
	standing.current = value and function() return value end or current
end

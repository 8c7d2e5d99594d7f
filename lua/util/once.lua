-- once.lua - says a thing once: a text is news only when it differs from what was last said about the same matter.
-- SPDX-License-Identifier: MIT
local once = {}

-- A memory of what was said.  The function that is returned takes a key, which names the matter, and the text, and
-- returns whether the text is to be said now.  A text of nil means that there is nothing to say any more: the same
-- text is news again after it.
---@return fun(key: string, text: any): boolean
function once.new()
	local said = {}
	return function(key, text)
		local news = text ~= nil and text ~= said[key]
		said[key] = text
		return news
	end
end

return once

-- nearest.lua - finds the known name that is most like one that was mistyped.
-- SPDX-License-Identifier: MIT
local distance = require "core.option".distance

local nearest = {}

-- The known name that is most like this one, and how many letters differ.
local function closest(name, known)
	local best, least
	for _, candidate in ipairs(known) do
		local far = distance(name:lower(), candidate:lower())
		if not least or far < least or far == least and candidate < best then
			best, least = candidate, far
		end
	end
	return best, least
end

---@param name string
---@param known string[]
---@return string|nil closest  nil when nothing is near enough to be meant
function nearest.name(name, known)
	local best, least = closest(name, known)
	if best and least <= math.max(1, math.max(#name, #best) // 2) then return best end
end

-- Whether a name is surely a known one that was mistyped, where other names are allowed: "lerner" is "learner", but
-- "region" is not "reason".
---@param name string
---@param known string[]
---@return boolean
function nearest.mistyped(name, known)
	local best, least = closest(name, known)
	return best ~= nil and least <= math.max(#name, #best) // 4
end

-- The end of a message about an unknown name: "; did you mean NAME?", or all known names where they are few.
---@return string
function nearest.hint(name, known)
	local best = nearest.name(name, known)
	if best then return ("; did you mean %s?"):format(best) end
	if #known == 0 or #known > 12 then return "" end
	table.sort(known)
	return "; known: " .. table.concat(known, " ")
end

return nearest

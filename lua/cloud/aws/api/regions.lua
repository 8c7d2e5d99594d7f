-- regions.lua - the names of AWS's regions, as somebody gives them.  Pure.
-- SPDX-License-Identifier: MIT
local check = require "script.check"

local regions = {}

-- It becomes part of a host's name.
---@return string|nil, string?, Code?
function regions.check(name, where)
	if name:find "^%w[%w-]*$" then return name end
	return nil, ("%s: expected an AWS region such as eu-west-1, got %s")
		:format(where, check.shown(name)), "usage"
end

-- For tables of options: what was expected instead, or nil, as script/check.lua has it.
function regions.one(value)
	if type(value) ~= "string" or not regions.check(value, "") then return 'a region name such as "eu-west-1"' end
end

function regions.list(value)
	local words, seen = 'a list of distinct regions, such as { "eu-west-1", "eu-central-1" }', {}
	if type(value) ~= "table" or #value == 0 then return words end
	if check.dense(value) then return check.dense(value) end
	for _, name in ipairs(value) do
		if seen[name] then return words, nil, check.shown(name) .. " twice" end
		if regions.one(name) then return words, nil, check.shown(name) end
		seen[name] = true
	end
	return nil, table.move(value, 1, #value, 1, {})
end

return regions

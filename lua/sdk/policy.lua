-- policy.lua - what every ready-made policy is: a table that is called with options and returns a function from facts
-- to a plan, and whose `decide` is that function without any option.
-- SPDX-License-Identifier: MIT
local check = require "util.check"

---@param name string
---@param fields table<string, function|table>  its options, as check.lua reads them
---@param make fun(options: table): (fun(facts: Facts): Plan)
return function(name, fields, make)
	local function called(_, options)
		if type(options) == "table" and options.data_dir and options.probes then
			error(("%s { ... } takes options and returns a function; what it decides on facts is %s.decide(facts)")
				:format(name, name), 2)
		end
		return make(check.read(name, options == nil and {} or options, fields))
	end
	return setmetatable({ decide = called(nil, nil) }, { __call = called })
end

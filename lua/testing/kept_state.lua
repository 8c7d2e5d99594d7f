-- Finds the variables in which a policy's `decide` keeps state between calls. A real node loses such state with every
-- restart and shares it with no other node, while all simulated nodes share it for ever.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local source = require "script.source"
local tables = require "util.tables"

local kept_state = {}

local function same(a, b)
	return rawequal(a, b) or a ~= a and b ~= b
end

local function has_changed(t, copy)
	for key, value in next, t do
		if not same(value, copy[key]) then return true end
	end
	for key in next, copy do
		if rawget(t, key) == nil then return true end
	end
	return false
end

-- Adds a test of change for each variable and table that `value` leads to. The built-in policies are searched only for
-- the user's rules in them.
local function search(value, label, watch)
	if type(value) ~= "table" and type(value) ~= "function" or watch.seen[value] then return end
	watch.seen[value] = true
	if type(value) == "table" then
		local copy = {}
		for key, one in next, value do copy[key] = one end
		if label then table.insert(watch.tests, { label, function() return has_changed(value, copy) end }) end
		for _, one in next, copy do search(one, label, watch) end
		return
	end
	local path = debug.getinfo(value, "S").source:sub(2)
	local is_users = source.texts[path] or path == watch.file
	if not is_users and not path:find "^lua/policies/" then return end
	for i = 1, debug.getinfo(value, "u").nups do
		local name, first = debug.getupvalue(value, i)
		local id, own = debug.upvalueid(value, i), is_users and ("%s (%s)"):format(name, source.where(value)) or nil
		if name ~= "_ENV" and not watch.seen[id] then
			watch.seen[id] = true
			local function changed() return not same(first, (select(2, debug.getupvalue(value, i)))) end
			if own then table.insert(watch.tests, { own, changed }) end
			search(first, own, watch)
		end
	end
end

---Returns a function that adds the variables that have changed since this call to a list, each as "NAME (FILE:LINE)".
---@param policy Policy
---@return fun(found: string[])
function kept_state.watch(policy)
	local file = debug.getinfo(policy.decide, "S").source:sub(2)
	local watch = { seen = {}, tests = {}, file = not file:find "^lua/" and file }
	search(policy.decide, nil, watch)
	for _, script in ipairs(modules.list()) do -- a global such as `steady` is no variable of the function that uses it
		local name = script.name:match "^policies%.([%w_]+)$"
		if name and (source.texts[policy.path] or ""):find("%f[%w_]" .. name .. "%s*[.{(]") then
			search(select(2, pcall(modules.require, script.name)), nil, watch)
		end
	end
	return function(found)
		for _, test in ipairs(watch.tests) do
			if not tables.contains(found, test[1]) and test[2]() then table.insert(found, test[1]) end
		end
	end
end

return kept_state

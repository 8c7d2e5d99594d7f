-- Read-only proxies of the engine's tables, for scripts. A proxy can be indexed, called and iterated like its table.
-- SPDX-License-Identifier: MIT

local sealed = {}

---@class SealOptions
---@field hidden table<string, string>?  fields that scripts cannot read, with the advice that the error gives
---@field intercept (fun(): any)?  a non-nil result replaces a call of the proxy, or of a table in it
---@field additions table<string, any>?  receives the new fields that scripts assign; without it they are refused

local is_proxy = setmetatable({}, { __mode = "k" })

---@param value table
---@param name string
---@param options SealOptions
---@param seal function  for nested tables
local function metatable_for(value, name, options, seal)
	local hidden, additions, intercept = options.hidden or {}, options.additions, options.intercept
	local original = debug.getmetatable(value) or {}
	local index = original.__index
	local meta = { __metatable = false }

	local function nested(key, field)
		if type(field) ~= "table" then return field end
		return seal(field, ("%s.%s"):format(name, tostring(key)), { intercept = intercept })
	end

	function meta.__index(_, key)
		if hidden[key] then error(("%s.%s is not available to scripts: %s"):format(name, key, hidden[key]), 2) end
		local field = rawget(value, key)
		if field == nil then
			if additions and additions[key] ~= nil then return additions[key] end
			if type(index) == "function" then return index(value, key) end
			field = index and index[key]
		end
		return nested(key, field)
	end

	function meta.__newindex(_, key, field)
		if not additions or type(key) ~= "string" or hidden[key] or value[key] ~= nil then
			error(("cannot assign %s.%s: it is read-only; use a local variable"):format(name, tostring(key)), 2)
		end
		additions[key] = field
	end

	function meta.__len() return #value end

	function meta.__pairs(proxy)
		local step, state, first = pairs(value)
		return function(_, previous)
			local key, field = step(state, previous)
			while hidden[key] do key, field = step(state, key) end
			return key, nested(key, field)
		end, proxy, first
	end

	meta.__call = original.__call and function(_, ...)
		local replacement = intercept and intercept()
		if replacement ~= nil then return replacement end
		return value(...)
	end
	return meta
end

---Returns a function that makes one proxy per table. Realms share no proxies, so rawset in one is unseen in another.
---@return fun(value: any, name: string, options: SealOptions?): any
function sealed.realm()
	local proxies = setmetatable({}, { __mode = "k" })
	local function seal(value, name, options)
		if type(value) ~= "table" then return value end
		if not proxies[value] then
			local proxy = setmetatable({}, metatable_for(value, name, options or {}, seal))
			proxies[value], is_proxy[proxy] = proxy, true
		end
		return proxies[value]
	end
	return seal
end

---The realm of policy files.
sealed.of = sealed.realm()

---Returns whether a value is a proxy.
---@param value any
---@return boolean
function sealed.is(value)
	return is_proxy[value] == true
end

return sealed

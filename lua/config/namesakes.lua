-- Tells an override of a built-in script from a user's own module that has had the same name since before the script
-- existed. In 0.2.0, stores/ was an ordinary directory, and there were no rules for repairs and rollouts.
-- SPDX-License-Identifier: MIT
local shipped = require "config.shipped"
local source = require "script.source"
local tables = require "util.tables"

local namesakes = {}

local LATER_RULES = { ["policies.rules.repair"] = true, ["policies.rules.rollout"] = true }

---Returns whether a name can mean a different module in `require` than it does for the engine or as a global.
---@param name string  a current name
---@return boolean
function namesakes.shared(name)
	if not name:find "^stores%." then return LATER_RULES[name] == true end
	return shipped.kind(name) ~= nil or not shipped.names[name]
end

---Returns whether a file for a script may be a user's own module instead.
---@param name string
---@param path string
---@return boolean
function namesakes.possible(name, path)
	return LATER_RULES[name] or shipped.kind(name) == "stores" and path:find "/stores/[^/]*$" ~= nil
end

---Returns whether one of the user's loaded files has the module's name in quotes.
---@param name string
---@return boolean
function namesakes.required(name)
	return tables.any(source.texts, function(text) return text:find("[\"']" .. name:gsub("%p", "%%%0") .. "[\"']") end)
end

---Returns whether Lua source can define a store. A function may also return settings, and only a call would tell.
---@param text string
---@return boolean
function namesakes.defines_store(text)
	local function has_word(word) return text:find("%f[%w_]" .. word .. "%f[^%w_]") end
	return tables.any({ "put", "write", "constructor" }, has_word)
end

---Returns whether a file is the user's own module, and a warning if nothing seems to use it.
---@param name string
---@param file {path: string, text: string, value: any, callable: boolean, required: boolean}
---@return boolean, string?
function namesakes.is_own(name, file)
	if not namesakes.possible(name, file.path) then return false end
	local required = file.required or namesakes.required(name)
	if LATER_RULES[name] then return required and not (type(file.value) == "table" and file.value.decide) end
	if required then return not (file.callable and namesakes.defines_store(file.text)) end
	if file.callable or file.value == nil or not shipped.names[name] then return false end
	return true, ("%s does not replace the built-in store, because it returns a %s instead of a function")
		:format(file.path, type(file.value))
end

return namesakes

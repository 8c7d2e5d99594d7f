-- options.lua - what the maker of a cloud's provider is given: the options that all of them take, its own, and beside
-- them the labels or tags that choose the machines.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local file = require "script.deferred_checks".file
local nearest = require "util.nearest"
local tables = require "util.tables"

local options = {}

-- The check of an option that is a service's URL.
options.url = check.matching("^https?://[^/]", "a URL such as \"https://10.0.0.1:8443\"")

local COMMON = {
	endpoint = options.url, timeout = check.seconds, self = check.text, token_file = file, desired = check.size,
	ca = file, pause = check.seconds_or_none, lag = check.seconds_or_none,
}

-- What stands beside the options is a label: a name, and a text as its value.
local function label(value, key)
	if key ~= "" and type(value) == "string" and not value:find "%c" then return end
	return "a label with a string value, such as role = \"etcd\""
end

-- The options and the labels; what is wrong is raised where the policy calls the maker.
---@param what string   "hetzner.labels"
---@param given any
---@param own table<string, function|table>?  further options
---@param labelled boolean?  labels may stand beside them, and one at least is needed
---@return table options, table<string, string> labels
function options.read(what, given, own, labelled)
	local fields, labels = { ["*"] = labelled and label or nil }, {}
	for _, some in ipairs { COMMON, own } do
		for key, field in pairs(some) do fields[key] = field end
	end
	local o = check.read(what, given, fields, 3)
	for key, value in pairs(o) do
		if not fields[key] then labels[key] = value end
	end
	for key in pairs(labels) do o[key] = nil end
	if labelled and not next(labels) then error(what .. ": at least one label is required, such as role = \"etcd\"", 3) end
	return o, labels
end

-- Who has all of the labels, where the API does not choose: for `belongs` of provider.json.
---@param labels table<string, string>
---@param of fun(item: table): any  the labels of a machine
---@param word string  "tag"
function options.labelled(labels, of, word)
	return function(item)
		local has = of(item)
		for _, name in ipairs(tables.sorted(labels)) do
			local value = type(has) == "table" and has[name] or nil
			if value == nil and name == labels[name] then
				return false, ("lacks the %s %s, which the policy's `discover` key requires"):format(word, name)
			end
			if value == nil then
				return false, ("lacks the %s %s = %q, which the policy's `discover` key requires"):format(word, name, labels[name])
			end
			if value ~= labels[name] then
				return false, ("has the %s %s = %q, but the policy's `discover` key requires %q")
					:format(word, name, tostring(value), labels[name])
			end
		end
		return true
	end
end

-- Who has all of the tags, which are bare words, where the API does not choose.
---@param tags string[]
---@param of fun(item: table): any  the tags of a machine
function options.tagged(tags, of)
	local wanted = {}
	for _, tag in ipairs(tags) do wanted[tag] = tag end
	return options.labelled(wanted, function(item)
		local list, has = of(item), {}
		for _, tag in ipairs(type(list) == "table" and list or {}) do has[tag] = tag end
		return has
	end, "tag")
end

-- The table of a cloud for provider.json, with what a person gave put over it.
---@param o table
---@param cloud table
---@return table
function options.over(o, cloud)
	for key in pairs(COMMON) do
		if o[key] ~= nil then cloud[key] = o[key] end
	end
	return cloud
end

-- A table of makers, in which a name that it does not have is told with the nearest that it has.
---@param name string
---@param makers table<string, function>
---@return table
function options.makers(name, makers)
	return setmetatable(makers, { __index = function(_, key)
		local hint = nearest.hint(tostring(key), tables.sorted(makers))
		error(("the module %s has no function %s%s"):format(name, tostring(key), hint), 2)
	end })
end

return options

-- query.lua - writes requests as text: the form of a query protocol, with its lists and structures flattened, and the
-- path and query of a REST request.
-- SPDX-License-Identifier: MIT
local url = require "cloud.rest.url"

local query = {}

-- The default API versions.
local VERSIONS = {
	ec2 = "2016-11-15", autoscaling = "2011-01-01", elasticloadbalancing = "2015-12-01", sts = "2011-06-15",
}

local function text_of(name, value)
	local kind = math.type(value) or type(value)
	if kind == "string" then return value end
	if kind == "integer" then return ("%d"):format(value) end
	if kind == "float" then return ("%.14g"):format(value) end
	if kind == "boolean" then return tostring(value) end
	error(("%s: expected a string, a number or a boolean, got a %s"):format(name, type(value)), 0)
end

local function flatten(pairs_, name, value, element)
	if type(value) ~= "table" then
		pairs_[#pairs_ + 1] = { name, text_of(name, value) }
	elseif #value > 0 then
		for i, item in ipairs(value) do flatten(pairs_, element:format(name, i), item, element) end
	else
		for key, item in pairs(value) do
			flatten(pairs_, name == "" and key or name .. "." .. key, item, element)
		end
	end
end

-- name=value&..., sorted by name.
local function join(pairs_)
	local words = {}
	for i, pair in ipairs(pairs_) do words[i] = url.encode(pair[1]) .. "=" .. url.encode(pair[2]) end
	table.sort(words)
	return table.concat(words, "&")
end

-- Whether a service is known to use the Query protocol, and so needs no `version`.
function query.speaks(service)
	return VERSIONS[service] ~= nil
end

-- The form of an action.  A list is written as the service wants it, an empty one not at all.
---@param service string
---@param action string
---@param params table?
---@param version string?
---@return string
function query.form(service, action, params, version)
	local all = { { "Action", action }, { "Version", version or VERSIONS[service] } }
	flatten(all, "", params or {}, service == "ec2" and "%s.%d" or "%s.member.%d")
	return join(all)
end

-- A URL's query; the value true is a name alone, and a list repeats the name.
---@param names table<string, string|number|boolean|string[]>?
---@return string  "?a=b", or nothing
function query.string(names)
	local all = {}
	for name, value in pairs(names or {}) do
		for _, item in ipairs(type(value) == "table" and value or { value }) do
			all[#all + 1] = { name, item == true and "" or text_of(name, item) }
		end
	end
	return all[1] and "?" .. join(all) or ""
end

return query

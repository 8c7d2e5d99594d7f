-- settings.lua - settings that the environment or the profile can have.  The environment counts first; an empty
-- variable counts as not set.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local getenv = require "util.getenv"
local net = require "core.net"
local profiles = require "cloud.aws.identity.profiles"

local settings = {}

-- A variable of the environment alone.
settings.variable = getenv

-- A line that is indented below a key of the shared files is a part of its value, and may hold a secret.
local function one_line(value, where)
	if not value:find "[\r\n]" then return value, where end
	return nil, ("%s: expected a single line, got several lines starting with %s")
		:format(where, check.shown(value)), "usage"
end

-- A setting, and where it was found -> text, where | nil: not set | nil, message, code
-- Where the shared files cannot be read, these settings count as not set, except the region: another region would be
-- used in its place.  Whoever needs keys from the files gets the error.
---@param name string  of the variable, such as AWS_CA_BUNDLE; its key in a profile is then ca_bundle
---@return string|nil, string?, Code?
function settings.text(name)
	local value = settings.variable(name)
	if value then return one_line(value, name) end
	local profile, why, code = profiles.recent()
	if not profile and name ~= "AWS_REGION" and code ~= "usage" then return nil end
	if not profile then return nil, why, code end
	local key = name:lower():match "^aws_(.*)"
	value = profile[key]
	local where = ("%s in AWS profile %q"):format(key, (profiles.name()))
	if type(value) == "table" then
		return nil, ("%s: expected a value on the same line as the key, got an indented block"):format(where), "usage"
	end
	if value and value ~= "" then return one_line(value, where) end
end

-- Whether a setting is a URL whose path other paths may follow -> true | nil, message, code
-- What may be a secret is not shown: all before an @, and all behind ? or #.
---@param value string
---@param where string
function settings.is_base(value, where)
	local authority = value:match "^(https?://[^/?#]+)[^?#]*$"
	if authority and net.url(authority) then return true end
	local shown = value:gsub("[?#].*", "..."):gsub("^(%a*:?/*).*@", "%1...@")
	return nil, ("%s: expected http://HOST or https://HOST, got %s"):format(where, check.shown(shown)), "usage"
end

-- A setting that is true or false -> boolean | nil, message, code
---@return boolean|nil, string?, Code?
function settings.flag(name)
	local value, where, code = settings.text(name)
	if code then return nil, where, code end
	local word = value and value:lower()
	if word and word ~= "true" and word ~= "false" then
		return nil, ("%s: expected true or false, got %s"):format(where, check.shown(value)), "usage"
	end
	return word == "true"
end

-- A setting that is a number above 0, or the default -> number | nil, message, code
---@param whole boolean?  whether it must be a whole number
---@return number|nil, string?, Code?
function settings.number(name, default, whole)
	local value, where, code = settings.text(name)
	if code then return nil, where, code end
	local n = value and tonumber(value) or default
	if value and not tonumber(value) or n <= 0 or n ~= n or n > 1e6 or whole and n % 1 ~= 0 then
		local kind = whole and "whole number" or "number"
		return nil, ("%s: expected a positive %s up to 1000000, got %s"):format(where, kind, check.shown(value)), "usage"
	end
	return n
end

return settings

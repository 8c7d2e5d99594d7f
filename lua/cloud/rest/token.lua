-- token.lua - token sources: a file, an environment variable, or a login whose token is cached until it is rejected.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local refusals = require "util.login_lockout"
local task = require "util.task"
local textfile = require "util.textfile"

local token = {}

local LONGEST = 64 << 10 -- bytes
local SET_FILE = "set the option `token_file`"

local function accept(text, where, code)
	if not text then return nil, where, code end
	if text == "" or text:find "[%s%c]" then
		local fault = text == "" and "is empty" or "contains whitespace or a control character"
		return nil, ("the token from %s %s"):format(where, fault), "parse"
	end
	log.secret(text)
	return { text = text, where = where }
end

-- A function that gives the token: of what it gave, `refused` is no good any more.
---@param read fun(deadline: number): string|nil, string, Code?  (waits) text and where it is from | nil, message, code
---@return rest.TokenSource
function token.new(read)
	local held, last
	local fetch = task.shared(function()
		local message, code
		held, message, code = accept(read(last))
		return held, message, code
	end)
	return function(refused, deadline)
		if held and held ~= refused then return held end
		held, last = nil, deadline
		return fetch "token"
	end
end

-- A file's text, or a variable's -> text, where | nil, message, code
---@param o {file: string?, variables: string[]?}
function token.find(o)
	if o.file then
		local text, why, code = textfile.read(o.file, LONGEST)
		if not text then return nil, "no API token: " .. why, code end
		return text:match "^%s*(.-)%s*$", "the file " .. o.file
	end
	if not (o.variables and o.variables[1]) then return nil, "no API token; " .. SET_FILE, "auth" end
	for _, name in ipairs(o.variables) do
		local text = os.getenv(name)
		if text and text ~= "" then return text, "the variable " .. name end
	end
	return nil, ("no API token; %s or the environment variable %s")
		:format(SET_FILE, table.concat(o.variables, " or ")), "auth"
end

---Returns a token source for a file or environment variable.  It is read on every call, because a server may answer
---a superseded token with 403 or a filtered list instead of 401.
---@param o {file: string?, variables: string[]?, lockout: boolean?}
---@return rest.TokenSource
function token.given(o)
	local rejections, current = {}, nil
	return function(rejected)
		if rejected and o.lockout ~= false then
			refusals.note(rejections, rejected.text,
				("the token from %s was rejected and is %s; replace the token"):format(rejected.where, refusals.WORDS))
		end
		local latest, message, code = accept(token.find(o))
		current = latest or current -- the file may be missing or empty while it is being replaced
		if not current then return nil, message, code end
		message = refusals.of(rejections, current.text)
		if message then return nil, message, "auth" end
		return current
	end
end

return token

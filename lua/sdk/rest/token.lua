-- token.lua - the secret that opens a service, from where a person put it or from a service that hands them out.  It
-- is remembered for the process, and read again when it was refused.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local refusals = require "util.login_lockout"
local task = require "util.task"
local textfile = require "util.textfile"

local token = {}

local LONGEST = 64 << 10 -- bytes

---@class cloud.Held
---@field text string
---@field where string  where it came from, for messages

-- A function that gives the token: of what it gave, `refused` is no good any more.
---@param read fun(deadline: number): string|nil, string, Code?  (waits) text and where it is from | nil, message, code
---@return fun(refused: cloud.Held?, deadline: number): cloud.Held|nil, string?, Code?
function token.new(read)
	local held, last
	local fetch = task.shared(function()
		local text, where, code = read(last)
		if not text then return nil, where, code end
		if text == "" or text:find "[%s%c]" then
			return nil, ("the token from %s must be one word, and is not"):format(where), "parse"
		end
		log.secret(text)
		held = { text = text, where = where }
		return held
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
		if not text then return nil, "no token: " .. why, code end
		return text:match "^%s*(.-)%s*$", "the file " .. o.file
	end
	for _, name in ipairs(o.variables or {}) do
		local text = os.getenv(name)
		if text and text ~= "" then return text, "the variable " .. name end
	end
	return nil, ("no token: give token_file = PATH, or set %s"):format(table.concat(o.variables, " or ")), "auth"
end

-- What a person wrote down.  One that was refused is left alone for a while: services lock out who insists.
---@param o {file: string?, variables: string[]?}
function token.given(o)
	local refused = {}
	local get = token.new(function()
		local text, where, code = token.find(o)
		if not text then return nil, where, code end
		local why = refusals.of(refused, text)
		if why then return nil, why, "auth" end
		return text, where
	end)
	return function(held, deadline)
		local why = held and ("the token from %s was refused; %s"):format(held.where, refusals.WORDS)
		if held then refusals.note(refused, held.text, why) end
		return get(held, deadline)
	end
end

return token

-- process.lua - the credentials that a program prints, which a profile names as its credential_process.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local keys = require "cloud.aws.identity.keys"
local proc = require "core.proc"
local textfile = require "util.textfile"

local process = {}

local PATIENCE = 60 -- seconds

-- Splits a command into words as a shell does, with quotes and backslashes; nothing else that a shell does is done ->
-- list | nil, message
---@param text string
---@return string[]|nil, string?
function process.words(text)
	local words, word, at = {}, nil, 1
	while at <= #text do
		local c = text:sub(at, at)
		if c:find "%s" then
			if word then words[#words + 1] = word end
			word = nil
		elseif c == "'" then
			local last = text:find("'", at + 1, true)
			if not last then return nil, "the command has an unterminated quote" end
			word, at = (word or "") .. text:sub(at + 1, last - 1), last
		elseif c == '"' then
			local last = text:find('["\\]', at + 1)
			while last and text:sub(last, last) == "\\" do last = text:find('["\\]', last + 2) end
			if not last then return nil, "the command has an unterminated quote" end
			word, at = (word or "") .. text:sub(at + 1, last - 1):gsub('\\(["\\$`])', "%1"), last
		elseif c == "\\" and at < #text then
			word, at = (word or "") .. text:sub(at + 1, at + 1), at + 1
		else
			word = (word or "") .. c
		end
		at = at + 1
	end
	if word then words[#words + 1] = word end
	return words
end

-- How the program ended, with the first line of its stderr.
local function ending(result)
	local how = result.signal and ("the command was killed by signal %d"):format(result.signal)
		or ("the command exited with status %d"):format(result.status)
	local line = result.stderr:match "[^\r\n]+"
	return line and how .. ": " .. line or how .. "; run it manually to find the cause"
end

-- (waits) Runs the program.  Messages do not show its arguments, which may contain a password.
---@param command string
---@param source string  for messages
---@param user User?  as whom root runs it
---@return Keys|nil, string?, Code?
function process.get(command, source, user)
	local words, why = process.words(command)
	if not words or not words[1] then
		return nil, ("cannot get AWS credentials from %s: %s"):format(source, why or "the command is empty"), "usage"
	end
	local what = ("%s (%s)"):format(source, words[1])
	words.timeout, words.user = PATIENCE, user
	local result, code
	result, why, code = proc.run(words)
	if not result then return nil, ("cannot get AWS credentials from %s: %s"):format(what, why), code end
	if result.status ~= 0 then
		return nil, ("cannot get AWS credentials from %s: %s"):format(what, ending(result)), "spawn"
	end
	local output = textfile.normalize(result.stdout, what) or result.stdout
	local t = json.decode(output)
	if type(t) == "table" and t.Version ~= 1 then
		return nil, ("cannot get AWS credentials from %s: the command's JSON output must have \"Version\": 1")
			:format(what), "parse"
	end
	return keys.decode(what, output)
end

return process

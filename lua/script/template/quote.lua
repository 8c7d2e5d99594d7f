-- quote.lua - a value as one word of another language, such that its reader gets back exactly this value.
-- Each function takes the value and returns the word; a value that the reader cannot be given is refused:
-- nil, message, "usage".  Policies call them as template.quote.sh and so on.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local shell = require "util.shell"

local quote = {}

-- Bytes of a line without its end: docker and podman read by Go's bufio.Scanner, which takes 64 KiB with it.
local LONGEST = 65535

local DOCKER, SYSTEMD = "docker --env-file", "a systemd unit"

local function refuse(what, reader)
	return nil, ("%s, which %s cannot read"):format(what, reader), "usage"
end

-- For POSIX shells, in single quotes.
---@param value string
---@return string|nil word, string?, Code?
function quote.sh(value)
	if value:find "\0" then return refuse("the value has a NUL byte", "a shell") end
	return shell.quoted(value)
end

-- For a line of the file that `docker run --env-file` and podman read: the value as it is, because they would take
-- quotes for a part of it.  They end a line at a line feed, and drop a carriage return before that.
---@param value string  or a whole line KEY=value
---@return string|nil word, string?, Code?
function quote.docker(value)
	if value:find "\n" then return refuse("the value has a line break", DOCKER) end
	if value:find "\0" then return refuse("the value has a NUL byte", DOCKER) end
	if value:find "\r$" then return refuse("the value ends with a carriage return", DOCKER) end
	if not utf8.len(value) then return refuse("the value has bytes that are not UTF-8", DOCKER) end
	if #value > LONGEST then return refuse("the line would be 64 KiB or longer", DOCKER) end
	return value
end

-- Whether a text has a code point that Unicode keeps free for ever, which systemd takes for broken UTF-8.
local function has_noncharacter(value)
	for _, code in utf8.codes(value) do
		if code & 0xFFFE == 0xFFFE or code >= 0xFDD0 and code <= 0xFDEF then return true end
	end
	return false
end

-- For a setting of a systemd unit, in double quotes (systemd.syntax(7)).  systemd ignores a variable that has a control
-- character other than a tab.
---@param value string  or a whole assignment KEY=value
---@return string|nil word, string?, Code?
function quote.systemd(value)
	if value:find "\n" then return refuse("the value has a line break", SYSTEMD) end
	if value:find "[\0-\8\10-\31\127]" then return refuse("the value has a control character", SYSTEMD) end
	if not utf8.len(value) then return refuse("the value has bytes that are not UTF-8", SYSTEMD) end
	if has_noncharacter(value) then return refuse("the value has a Unicode noncharacter", SYSTEMD) end
	return '"' .. value:gsub('[\\"]', "\\%0"):gsub("%%", "%%%%") .. '"'
end

-- Escapes a value for use inside double quotes that the template writes, as in Environment="KEY=value". systemd allows
-- quotes only around a whole assignment.
---@param value string
---@return string|nil text, string?, Code?
function quote.systemd_unquoted(value)
	local word, message, code = quote.systemd(value)
	if not word then return nil, message, code end
	return word:sub(2, -2)
end

-- For an upstart `env` value or `exec` argument. The result means the same to libnih's tokenizer and to the shell that
-- runs `exec`. The only escape that both read alike is a doubled backslash outside quotes, so no other is used.
---@param value string
---@return string|nil word, string?, Code?
function quote.upstart(value)
	if value:find "\n" then return refuse("the value has a line break", "upstart") end
	if value:find "\0" then return refuse("the value has a NUL byte", "upstart") end
	if not value:find '[\\"$`]' then return '"' .. value .. '"' end
	return "'" .. value:gsub("['\\]", { ["'"] = [['"'"']], ["\\"] = [['\\']] }) .. "'"
end

-- For YAML (and JSON, but for characters beyond U+FFFF), in double quotes, with everything but plain ASCII escaped.
---@param value string
---@return string|nil word, string?, Code?
function quote.yaml(value)
	if not utf8.len(value) then return refuse("the value has bytes that are not UTF-8", "YAML") end
	local function escape(character)
		local code = utf8.codepoint(character)
		return (code > 0xFFFF and "\\U%08x" or "\\u%04x"):format(code)
	end
	return '"' .. value:gsub('[\\"]', "\\%0"):gsub("[\0-\31\127]", escape):gsub("[\xC2-\xF4][\x80-\xBF]+", escape) .. '"'
end

-- Whatever else is given is a mistake of the template's, as where it names a variable that is not set.
for name, quoted in pairs(quote) do
	quote[name] = function(value)
		if type(value) ~= "string" then
			error(("template.quote.%s: expected a string, got %s"):format(name, check.shown(value)), 2)
		end
		return quoted(value)
	end
end

return quote

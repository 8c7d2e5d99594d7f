-- Quotes the arguments of the commands that messages ask an operator to run.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local paths = lazy "util.paths"
local terminal = lazy "util.terminal"

local shell = {}

---Returns a string in single quotes, in which nothing but the quote itself has a meaning.
---@param text string  without a NUL byte
---@return string
function shell.quoted(text)
	return "'" .. text:gsub("'", "'\\''") .. "'"
end

---Returns a string as one shell word, quoted only if necessary. A byte that a terminal or the log would alter is left
---to printf.
---@param text string
---@return string
function shell.word(text)
	if text:find "^[%w_@%%+=:,./-]+$" then return text end
	if utf8.len(text) and terminal.escape(text) == text and not text:find "%c" then return shell.quoted(text) end
	return ([["$(printf '%s')"]]):format(text:gsub("[^%w_./]", function(byte) return ("\\%03o"):format(byte:byte()) end))
end

---Returns a path as one shell word. It is made absolute, because the operator may be in another directory.
---@param path string
---@return string
function shell.path(path)
	return shell.word(paths.absolute(path) or path)
end

---Returns paths as the arguments of a command, each as from `path`.
---@param list string[]
---@return string
function shell.paths(list)
	local words = {}
	for i, path in ipairs(list) do words[i] = shell.path(path) end
	return table.concat(words, " ")
end

---Returns the first character that systemd, Docker and shells do not all read alike in an unquoted assignment.
---@param value string
---@return string?
function shell.special_character(value)
	return value:match "[^%w_@%%+=:,./%[%]-]"
end

return shell

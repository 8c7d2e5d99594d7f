-- terminal.lua - prepares text for a terminal: escaping, colour, wrapping and aligned columns.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local proc = require "core.proc"

local terminal = {}

---@alias terminal.Colour "red"|"green"|"yellow"|"bold"
---@alias terminal.Paint fun(text: string, colour?: terminal.Colour): string
---@alias terminal.Cell string|{text: string, colour?: terminal.Colour}

local SGR = { bold = 1, red = 31, green = 32, yellow = 33 }

---Returns the text as one line, with control characters and invalid UTF-8 written as \xNN.
---@type fun(text: string): string
terminal.escape = log.escape

---Like terminal.escape, but keeps newlines and tabs.
---@param text string
---@return string
function terminal.escape_lines(text)
	return (text:gsub("[^\n\t]+", terminal.escape))
end

---@type terminal.Paint
function terminal.plain(text) return text end

---@type terminal.Paint
function terminal.coloured(text, colour)
	return colour and ("\27[%dm%s\27[0m"):format(SGR[colour], text) or text
end

---Returns the paint function for stdout: coloured on a terminal, unless NO_COLOR is set or TERM is "dumb".
---@return terminal.Paint
function terminal.painter()
	local wanted = proc.isatty(1) and (os.getenv "NO_COLOR" or "") == "" and os.getenv "TERM" ~= "dumb"
	return wanted and terminal.coloured or terminal.plain
end

---Returns the columns of the terminal at stdout, or nil if stdout is not a terminal. COLUMNS overrides its size.
---@return integer?
function terminal.width()
	if not proc.isatty(1) then return nil end
	local given = math.tointeger(tonumber(os.getenv "COLUMNS" or ""))
	return given and given > 0 and given or proc.columns(1) or 80
end

---Fills lines with words after a prefix, with a hanging indent. A word that is too long gets a line of its own.
---@param words string[]
---@param prefix string
---@param width integer?  nil for one line
---@return string
function terminal.wrap(words, prefix, width)
	local lines, room = {}, (width or math.huge) - #prefix
	for _, word in ipairs(words) do
		local longer = lines[1] and lines[#lines] .. " " .. word
		if longer and (utf8.len(longer) or #longer) <= room then lines[#lines] = longer else lines[#lines + 1] = word end
	end
	return prefix .. table.concat(lines, "\n" .. (" "):rep(#prefix))
end

local function text_of(cell)
	return terminal.escape(type(cell) == "table" and cell.text or cell)
end

---Returns the rows as escaped, aligned lines. The first row is the header.
---@param rows terminal.Cell[][]
---@param paint? terminal.Paint
---@return string[]
function terminal.columns(rows, paint)
	paint = paint or terminal.plain
	local widths, lines = {}, {}
	for _, row in ipairs(rows) do
		for i, cell in ipairs(row) do widths[i] = math.max(widths[i] or 0, (utf8.len(text_of(cell)))) end
	end
	for n, row in ipairs(rows) do
		local line, padding = "", 0
		for i, cell in ipairs(row) do
			local text = text_of(cell)
			if text ~= "" then
				line = line .. (" "):rep(padding) .. paint(text, type(cell) == "table" and cell.colour or nil)
				padding = 0
			end
			padding = padding + widths[i] - utf8.len(text) + 2
		end
		lines[n] = paint(line, n == 1 and "bold" or nil)
	end
	return lines
end

return terminal

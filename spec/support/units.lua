-- units.lua - finds the systemd units, drop-ins and single settings in a text, and has systemd verify them.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"

local units = {}

local SECTIONS = { "Unit", "Service", "Timer", "Path", "Socket", "Install" }
local PLACEHOLDERS = { DIR = "/sample", FILE = "/sample" }
local SERVICE = "[Service]\nExecStart=/bin/true\n"

local function output(...)
	local result = assert(proc.run { timeout = 120, env = { SYSTEMD_LOG_LEVEL = "notice", SYSTEMD_COLORS = "0" }, ... })
	return result.stdout .. result.stderr, result.status
end

-- Returns the indentation and comment sign before a section's header, if the line begins with one.
local function margin_of(line)
	for _, section in ipairs(SECTIONS) do
		local margin = line:match("^([%s#-]*)%[" .. section .. "%]%f[%s\0]")
		if margin then return margin end
	end
end

-- The end of a Markdown code block, a long Lua string or a here document.
local function is_terminator(line)
	return line:find "^```" or line:find "^%]=*%]" or line:find "^%u+$"
end

-- Fills in the placeholders of Jinja, our own templates, string.format and the shell.
local function fill(line)
	return (line:gsub("{{.-}}", "/sample"):gsub("^{%%.*%%}$", ""):gsub("^%%s", ""):gsub("=%$%(.-%)", "=/bin/true"))
end

---Returns the units and drop-ins in a text, each with its first line's number.
---@param text string
---@return {line: integer, text: string}[]
function units.blocks(text)
	local found, margin, number = {}, nil, 0
	for line in text:gmatch "([^\n]*)\n" do
		number = number + 1
		local blank = margin and line:gsub("%s+$", "") == margin:gsub("%s+$", "")
		if margin and not blank and (line:sub(1, #margin) ~= margin or is_terminator(line:sub(#margin + 1))) then
			margin = nil
		end
		if not margin then
			margin = margin_of(line)
			found[#found + 1] = margin and { line = number, text = "" } or nil
		end
		if margin then found[#found].text = found[#found].text .. fill(line:sub(#margin + 1)) .. "\n" end
	end
	return found
end

local section_of

local function sections_by_key()
	local by_key, items, section = {}, {}, nil
	local listing = output("sh", "-c", 'PATH=/usr/lib/systemd:/lib/systemd exec systemd --dump-configuration-items')
	for line in listing:gmatch "[^\n]+" do
		section = line:match "^%[(%a+)%]$" or section
		items[section] = items[section] or {}
		items[section][#items[section] + 1] = line:match "^(%w+)="
	end
	for _, name in ipairs(SECTIONS) do
		for _, key in ipairs(items[name]) do by_key[key] = by_key[key] or name end
	end
	return by_key
end

---Returns the settings that a text quotes, or puts into a comment, each as a drop-in.
---@param text string
---@return {line: integer, text: string}[]
function units.settings(text)
	section_of = section_of or sections_by_key()
	local found, number = {}, 0
	for line in text:gmatch "([^\n]*)\n" do
		number = number + 1
		for _, pattern in ipairs { "`(%u%w+)=([^`]+)`", '"(%u%w+)=([%w/-]+)"', "%-%- (%u%w+)=([^ ,].*)$" } do
			for key, value in line:gmatch(pattern) do
				local drop_in = ("[%s]\n%s=%s\n"):format(section_of[key], key, PLACEHOLDERS[value] or value)
				found[#found + 1] = section_of[key] and { line = number, text = drop_in } or nil
			end
		end
	end
	return found
end

-- Writes a unit, or a drop-in with a unit for it, and returns the path to verify.
local function install(here, name, text)
	local timer, path = text:find "%[Timer%]", text:find "%[Path%]"
	if timer or path then
		here:write(name .. "/sample.service", SERVICE)
		local target = text:match "\nUnit=(%S+)"
		if target then here:write(name .. "/" .. target, SERVICE) end
		return here:write(name .. (timer and "/sample.timer" or "/sample.path"), text)
	end
	if text:find "\nExecStart=[^\n]" and not text:find "\nExecStart=\n" then
		return here:write(name .. "/sample.service", text)
	end
	here:write(name .. "/sample.service.d/sample.conf", text)
	return here:write(name .. "/sample.service", SERVICE)
end

---Returns systemd's errors and warnings, since it ignores an invalid line or drop-in with status 0. It is no fault
---that this host lacks a program, or that one of its own units has a warning.
---@param here table  a scratch directory
---@param text string
---@return string
function units.complaints(here, text)
	here.units = (here.units or 0) + 1
	local report, status = output("systemd-analyze", "verify", "--man=no", install(here, tostring(here.units), text))
	local lines, excused = {}, false
	for line in report:gmatch "[^\n]+" do
		if line:find " is not executable: No such file" then
			excused = true
		elseif not (line:find "^/usr/lib/" or line:find "^/lib/" or line:find "^/etc/") then
			table.insert(lines, line)
		end
	end
	if status ~= 0 and not excused then table.insert(lines, "exit status " .. status) end
	return table.concat(lines, "\n")
end

return units

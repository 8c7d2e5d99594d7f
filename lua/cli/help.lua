-- help.lua - formats cli/definitions.lua as help text.
-- SPDX-License-Identifier: MIT
local default_policy = require "config.default_policy"
local definitions = require "cli.definitions"
local terminal = require "util.terminal"

local help = {}

local WIDTH = 80

help.SYNOPSIS = "COMMAND [POLICY] [OPTIONS] [-- ARG...]"
help.POLICY = ("POLICY, the Lua configuration file, defaults to `$ETCD_BOOTSTRAP_POLICY`, then `%s`. "
	.. "Arguments after `--` are passed to that file as `args[1]`, `args[2]` and so on.")
	:format(default_policy.PATH)

-- Wraps the text after the prefix, with a hanging indent.
local function wrap(text, prefix)
	local words = {}
	for word in text:gsub("`", "'"):gmatch "%S+" do words[#words + 1] = word end
	return terminal.wrap(words, prefix or "", WIDTH) .. "\n"
end

local function section(title, rows, min_width)
	local width, lines = min_width or 0, {}
	for _, row in ipairs(rows) do width = math.max(width, #row[1]) end
	for i, row in ipairs(rows) do lines[i] = wrap(row[2], "  " .. row[1] .. (" "):rep(width - #row[1] + 2)) end
	return rows[1] and ("\n%s:\n%s"):format(title, table.concat(lines)) or ""
end

---Returns a row of label and description for each option.
---@param options cli.Option[]
---@return string[][]
function help.option_rows(options)
	local rows = {}
	for i, option in ipairs(options) do
		local choices = option.choices and not option.explains_choices
			and (" (%s: %s)"):format(option.value, table.concat(option.choices(), ", "))
		rows[i] = { "--" .. option.name .. (option.value and " " .. option.value or ""), option.help .. (choices or "") }
	end
	return rows
end

---Returns the command's name with its arguments.
---@param command cli.Command
---@return string
function help.synopsis(command)
	if command.synopsis then return command.name .. " " .. command.synopsis end
	local words = { command.name, command.policy and "[POLICY]" }
	for _, operand in ipairs(command.operands or {}) do words[#words + 1] = operand.label end
	if command.options or command.policy then words[#words + 1] = "[OPTIONS]" end
	return table.concat(words, " ")
end

---Returns the command's summary and description as one paragraph.
---@param command cli.Command
---@return string
function help.purpose(command)
	local text = command.summary:gsub("^%l", string.upper) .. ". " .. command.description
	for _, operand in ipairs(command.operands or {}) do
		if operand.list_choices then
			text = ("%s %s is one of %s."):format(text, operand.label, table.concat(operand.choices(), ", "))
		end
	end
	return text
end

---@param command cli.Command
---@return string
function help.command(command)
	local common = command.policy and definitions.common
	return ("usage: etcd-bootstrap %s\n\n"):format(help.synopsis(command))
		.. wrap(help.purpose(command))
		.. (command.policy and "\n" .. wrap(help.POLICY) or "")
		.. section("Options", help.option_rows(definitions.options_named(command.options, command)))
		.. section("Common options", help.option_rows(definitions.options_named(common)))
		.. ("\nExample:\n  etcd-bootstrap %s\n"):format(command.example)
end

-- Returns a section for each group, with the summaries of all in one column.
local function command_sections()
	local width, sections = 0, {}
	for _, command in ipairs(definitions.commands) do width = math.max(width, #command.name) end
	for i, group in ipairs(definitions.groups) do
		local rows = {}
		for j, command in ipairs(definitions.commands_of(group)) do rows[j] = { command.name, command.summary } end
		sections[i] = section(group.title, rows, width)
	end
	return table.concat(sections)
end

---@return string
function help.overview()
	return ("usage: etcd-bootstrap %s\n\n"):format(help.SYNOPSIS) .. wrap(help.POLICY)
		.. command_sections()
		.. section("Common options", help.option_rows(definitions.options_named(definitions.common)))
		.. section("Exit status", definitions.exit_statuses)
		.. "\nRun 'etcd-bootstrap help COMMAND' for a command's options and an example.\n"
end

return help

-- arguments.lua - parses a command's arguments according to cli/definitions.lua.
-- SPDX-License-Identifier: MIT
local definitions = require "cli.definitions"
local lazy = require "util.lazy"
local nearest = lazy "util.nearest"
local values = require "cli.values"

local arguments = {}

---The parsed command line, with one more field for each option and operand that was given.
---@class cli.Options
---@field policy? string  path of the policy file
---@field path string[]
---@field yes? boolean
---@field rejoin? boolean
---@field args table<string|integer, string>
---@field overrides table<string, boolean>
---@field given {name: string, text: string?}[]  the options as they were typed, for advice
---@field allow_io? boolean  the policy's top level may write files, send requests and run programs
---@field signal? fun(name: string)  set by a command that handles signals itself
---@field observers? Observer[]
---@field replayed? Replay  the recording that --replay names
---@field [string] any

local function unknown_option(command, flag)
	local flags = {}
	for i, option in ipairs(definitions.options) do flags[i] = "--" .. option.name end
	return ("unknown option %s%s (see etcd-bootstrap help %s)"):format(flag, nearest.hint(flag, flags), command.name)
end

local function misplaced_option(option)
	local names = {}
	for _, command in ipairs(definitions.commands) do
		if definitions.takes(command, option.name) then names[#names + 1] = command.name end
	end
	table.sort(names)
	return ("option --%s is for %s only; remove it from this command"):format(option.name, table.concat(names, ", "))
end

local function parse_value(option, text)
	if not text or text == "" then return nil, ("missing %s after this option"):format(option.value) end
	if option.parse then return option.parse(text) end
	if option.choices then return values.choice(text, option.choices()) end
	return text
end

-- Stores the option at argv[i]. Returns the index of its last argument, or nil and a message.
local function take_option(command, options, argv, i)
	local flag, text = argv[i]:match "^(%-%-[^=]+)=(.*)$"
	flag = flag or argv[i]
	local option = definitions.option(flag == "-h" and "help" or flag:match "^%-%-(.*)", command)
	if not option then return nil, unknown_option(command, flag) end
	if not option.anywhere and not definitions.takes(command, option.name) then return nil, misplaced_option(option) end
	local value, why = true, nil ---@type any, string?
	if option.value then
		if not text then i, text = i + 1, argv[i + 1] end
		value, why = parse_value(option, text)
	elseif text then
		return nil, ("option %s takes no value; pass it without \"=\""):format(flag)
	end
	if value == nil then return nil, ("%s: %s"):format(flag, why) end
	table.insert(options.given, { name = option.name, text = text })
	if option.store then option.store(options, value) else options[option.name:gsub("%-", "_")] = value end
	return i
end

-- The suffix distinguishes `restore policy.lua` from `restore latest`.
local function take_operands(command, options, words)
	local operands = command.operands or {}
	if command.policy and words[1] and (#words > #operands or words[1]:find "%.lua$") then
		options.policy = table.remove(words, 1)
	end
	if #words > #operands and not (operands[1] and operands[#operands].repeated) then
		local text = command.policy
			and "unexpected argument %s; arguments for the policy go after -- (see etcd-bootstrap help %s)"
			or "unexpected argument %s (see etcd-bootstrap help %s)"
		return nil, text:format(words[#operands + 1], command.name)
	end
	for i, operand in ipairs(operands) do
		if operand.required and not words[i] then
			local choices = operand.list_choices and (" (%s)"):format(table.concat(operand.choices(), ", ")) or ""
			return nil, ("missing %s argument%s; see etcd-bootstrap help %s"):format(operand.label, choices, command.name)
		end
		options[operand.key] = operand.repeated and table.move(words, i, #words, 1, {}) or words[i]
	end
	return options
end

---@param name string
---@return cli.Command?, string?
function arguments.command(name)
	local command = definitions.command(name)
	if command then return command end
	return nil, ("unknown command %s%s (see etcd-bootstrap help)")
		:format(name, nearest.hint(name, definitions.command_names()))
end

---@param command cli.Command
---@param argv string[]  starting with the command's name
---@return cli.Options?, string?
function arguments.parse(command, argv)
	local options, words = { path = {}, args = {}, overrides = {}, given = {} }, {}
	local i = 2
	while argv[i] and argv[i] ~= "--" do
		if argv[i]:find "^%-." then
			local last, why = take_option(command, options, argv, i)
			if not last then return nil, why end
			i = last
		else
			words[#words + 1] = argv[i]
		end
		i = i + 1
	end
	table.move(argv, i + 1, #argv, 1, options.args)
	if options.help then return options end
	return take_operands(command, options, words)
end

return arguments

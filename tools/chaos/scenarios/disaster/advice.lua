-- Parses the commands that etcd-bootstrap prints, and the warning of `restore --aside`. Pure.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local advice = {}

---@class DisasterCommand
---@field arguments string[]  without the program and the policy
---@field wanted string  "recover", "rejoin", "cancel", or a restore's operand with its --to-* option
---@field options string[]  the other arguments after the command's name
---@field chosen boolean?  the message has left its operand to the operator
---@field node string?  the node to run it on, if the message names one

local function is_backup(word)
	return word == "latest" or word:find "^%x+%-%d+%-%w+$" ~= nil
end

---Parses a command line. Returns nil unless it is a `recover`, or a `restore` that the operator need not complete.
---@param line string
---@return DisasterCommand?
function advice.parse(line)
	local name, rest = line:match "^etcd%-bootstrap (%l+)(.*)$"
	if name ~= "restore" and name ~= "recover" then return nil end
	local arguments, options, operand, target = { name }, {}, nil, ""
	for word in rest:gsub("^ POLICY", ""):gsub("^ %S+%.lua", ""):gmatch "%S+" do
		if word:find "^%-%-to%-" or arguments[#arguments]:find "^%-%-to%-%l+$" then
			target = target .. " " .. word
		elseif is_backup(word) then
			operand = word
		else
			table.insert(options, word)
		end
		table.insert(arguments, word)
	end
	local wanted = rest:match " %-%-(cancel)" or rest:match " %-%-(rejoin)" or name == "recover" and name
		or operand and operand .. target
	return wanted and { arguments = arguments, wanted = wanted, options = options } or nil
end

local function named_node(before, after)
	local refers_back = after:find "^ there" or after:find "^ on that node"
	return after:match "^ on node (%l)%f[%W]" or before:match "[Oo]n node (%l)%f[%W][^.]*$"
		or refers_back and before:match ".*[Nn]ode (%l)%f[%W]" or nil
end

---Returns the first command of a refusal. Commands stand in backquotes, or on an indented line of their own.
---@param output string  whatever precedes the refusal is ignored
---@return DisasterCommand?
function advice.first(output)
	local refusal = output:match "cannot re%l+: .*" or output:match "cannot cancel: .*" or ""
	refusal = refusal:gsub("\n[ \t]+(etcd%-bootstrap [^\n]*)", " `%1`")
	for from, line, to in refusal:gmatch "()`([^`]*)`()" do
		local command = advice.parse(line)
		if command then
			command.node = named_node(refusal:sub(1, from - 1), refusal:sub(to))
			return command
		end
	end
end

---Returns whether a command restores a backup or point that it names.
---@param command DisasterCommand
---@return boolean
function advice.names_point(command)
	return not lists.contains({ "latest", "recover", "rejoin", "cancel" }, command.wanted)
end

---Returns whether advice drops the point that a refused command named. It may offer another one in the same form.
---@param refused DisasterCommand
---@param advised DisasterCommand
---@return boolean
function advice.drops_point(refused, advised)
	if not advice.names_point(refused) or advised.wanted == refused.wanted then return false end
	return advised.wanted == "latest" or advised.wanted == "recover"
		or lists.contains(refused.options, "--cluster") and lists.contains(advised.options, "--aside")
end

---Returns whether a restore has warned of newer writes, with both revisions.
---@param output string
---@return boolean
function advice.warns_of_newer(output)
	for line in output:gmatch "warn: [^\n]*" do
		if line:find "newer" and select(2, line:gsub("[ (]%d+%f[^%w-]", "")) >= 2 then return true end
	end
	return false
end

return advice

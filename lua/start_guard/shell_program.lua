-- Copies functions from one of our own shell files into a generated job. Such a file has only assignments and
-- functions, with one statement a line, and indents their bodies.
-- SPDX-License-Identifier: MIT
local shell_program = {}

---@alias ShellDefinition {name: string, [integer]: string}

-- A line that ends with the comment "# if NAME" is kept only if that condition holds. Any other comment after code
-- is an error, because it would swallow the lines that a job joins to it.
---@return ShellDefinition[]
local function definitions(source, conditions)
	local list = {}
	for line in source:gmatch "[^\n]+" do
		local name, code, comment = line:match "^[%l_]+", line:match "^(%s*[^%s#].-)%s+(#.*)"
		local holds = not comment or conditions[comment:match "^# if (.*)"]
		if holds == nil then error("unknown condition in the shell line: " .. line) end
		if name then table.insert(list, { name = line:find "^[%l_]+=" and "$" .. name or name }) end
		if holds and not line:find "^%s*#" then table.insert(list[#list], code or line) end
	end
	return list
end

---Returns the lines that define these functions and whatever they use, in the file's order and without comments.
---@param source string
---@param functions string  a text that names them
---@param conditions table<string, any>  has every name that the source uses, with false for one that does not hold
---@param values table<string, string>  shell words, for the placeholders @name
---@return string[]
function shell_program.extract(source, functions, conditions, values)
	local all, unused, lines = definitions(source, conditions), {}, {}
	for _, definition in ipairs(all) do unused[definition.name] = definition end
	local function use(name)
		local definition = unused[name]
		if not definition then return end
		unused[name] = nil
		for word in table.concat(definition, " "):gmatch "%$?[%l_]+" do use(word) end
	end
	for name in functions:gmatch "[%l_]+" do use(name) end
	for _, definition in ipairs(all) do
		for _, line in ipairs(unused[definition.name] and {} or definition) do
			table.insert(lines, (line:gsub("@([%l_]+)", values)))
		end
	end
	return lines
end

local OPENS_BLOCK = { ["{"] = true, ["("] = true, ["then"] = true, ["else"] = true, ["do"] = true }

---Returns the lines with the semicolons that they need once they are joined by spaces.
---@param lines string[]
---@return string[]
function shell_program.terminate(lines)
	local terminated = {}
	for i, line in ipairs(lines) do terminated[i] = OPENS_BLOCK[line:match "%s(%S+)$"] and line or line .. ";" end
	return terminated
end

return shell_program

-- Builds the command line that loads the same policy again, with its search path and arguments.
-- SPDX-License-Identifier: MIT

---@param policy Policy
---@param program string
---@param command string
---@param ... string  operands and options
---@return table argv
return function(policy, program, command, ...)
	local argv = { program, command, policy.path, ... }
	local function add(option, value) table.move({ option, value }, 1, 2, #argv + 1, argv) end
	local args, settings = policy.args or {}, {}
	for _, dir in ipairs(policy.search or {}) do add("--path", dir) end
	for key, value in pairs(args) do
		if type(key) == "string" then table.insert(settings, key .. "=" .. value) end
	end
	table.sort(settings)
	for _, setting in ipairs(settings) do add("--set", setting) end
	if args[1] then table.insert(argv, "--") end
	return table.move(args, 1, #args, #argv + 1, argv)
end

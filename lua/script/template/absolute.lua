-- Makes the paths in a configuration absolute, for service managers that start etcd in the root directory.
-- SPDX-License-Identifier: MIT
local paths = require "util.paths"
local tables = require "util.tables"

local LOG_TARGETS = { default = true, stdout = true, stderr = true, ["systemd/journal"] = true }

---Resolves the paths in the value of one of etcd's settings.
---@param flag string  for example "data-dir"
---@param value string
---@param resolve fun(path: string): string
---@return string
local function resolve_setting(flag, value, resolve)
	if value ~= "" and (flag:find "%-dir$" or flag:find "%-file$") then return resolve(value) end
	if flag == "log-outputs" then
		return (value:gsub("[^,]+", function(target)
			return not (LOG_TARGETS[target] or target:find "://") and resolve(target)
		end))
	elseif flag == "auth-token" then
		return (value:gsub("(%-key=)([^,]+)", function(option, path) return option .. resolve(path) end))
	end
	return value
end

---@param argv string[]
---@return string[]
local function resolve_command(argv, resolve)
	local resolved = { argv[1]:find "/" and resolve(argv[1]) or argv[1] }
	for i = 2, #argv do
		local prefix, flag, value = argv[i]:match "^(%-%-?([%w-]+)=)(.*)$"
		if not prefix and not argv[i]:find "^%-" then
			prefix, flag, value = "", argv[i - 1]:match "^%-%-?([%w-]+)$", argv[i]
		end
		resolved[i] = flag and prefix .. resolve_setting(flag, value, resolve) or argv[i]
		if resolved[i]:find "^%.%.?/%S+$" then resolved[i] = resolve(resolved[i]) end -- a program after a wrapper
	end
	return resolved
end

---@param config Config
---@return Config?, string?, Code?
return function(config)
	local failure
	local function resolve(path)
		local absolute, message = paths.absolute(path)
		failure = failure or message
		return absolute or path
	end
	local copy = tables.copy(config)
	copy.pairs, copy.env, copy.exec = {}, tables.copy(config.env), config.exec and resolve_command(config.exec, resolve)
	for i, pair in ipairs(config.pairs) do
		local flag = pair[1]:gsub("^ETCD_", ""):gsub("_", "-"):lower()
		copy.env[pair[1]] = resolve_setting(flag, pair[2], resolve)
		copy.pairs[i] = { pair[1], copy.env[pair[1]] }
	end
	copy.wal_dir = config.wal_dir and resolve(config.wal_dir)
	if failure then return nil, failure, "io" end
	return copy
end

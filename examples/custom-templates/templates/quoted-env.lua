-- Writes every variable in double quotes, which a shell and systemd's EnvironmentFile= read in the same way.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

local function line(key, value)
	local escaped = value:gsub('[\\"$`]', "\\%0")
	return ('%s="%s"\n'):format(key, escaped)
end

---@param config Config
return function(config)
	return template.each(config, line)
end

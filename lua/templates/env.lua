-- env.lua - KEY=value lines without quotes, for systemd's EnvironmentFile=, docker --env-file and a shell's
-- `set -a; . FILE`.  A value that needs quotes is refused, because these readers understand quotes differently.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	local lines = {}
	for i, pair in ipairs(config.pairs) do
		local value, why, code = template.plain(pair[1], pair[2])
		if not value then return nil, why, code end
		lines[i] = ("%s=%s\n"):format(pair[1], value)
	end
	return table.concat(lines)
end

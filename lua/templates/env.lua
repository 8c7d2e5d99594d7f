-- Renders unquoted KEY=value lines for systemd's EnvironmentFile=, docker --env-file and `set -a; . FILE`.
-- A value that needs quoting is rejected, because each of these parses quotes differently.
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

-- Renders an --env-file for Docker and Podman: KEY=value, unquoted because both treat quotes as part of the value.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	return template.each(config, function(key, value)
		local line, why, code = template.quote.docker(key .. "=" .. value)
		return line and line .. "\n", why, code
	end)
end

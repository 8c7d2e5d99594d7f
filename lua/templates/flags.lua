-- Renders etcd's flags on one shell-quoted line, for `eval "exec etcd $(cat FILE)"`.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	local text, why, code = template.each(config, function(key, value)
		local word, wrong, kind = template.quote.sh(value)
		return word and ("--%s=%s "):format(key:gsub("^ETCD_", ""):gsub("_", "-"):lower(), word), wrong, kind
	end)
	if not text then return nil, why, code end
	return (text:gsub(" $", "\n"))
end

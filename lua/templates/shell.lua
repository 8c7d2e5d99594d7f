-- Renders quoted export statements, for `. FILE` in any POSIX shell.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	return template.each(config, function(key, value)
		local word, why, code = template.quote.sh(value)
		return word and ("export %s=%s\n"):format(key, word), why, code
	end)
end

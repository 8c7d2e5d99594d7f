-- The editable scripts that are built into the binary.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"

local shipped = {}

---The directories that hold editable scripts.
shipped.kinds = { "markers", "policies", "providers", "registrars", "templates" }

---The set of script names, such as "policies.rules.eviction".
---@type table<string, true>
shipped.names = {}
for _, kind in ipairs(shipped.kinds) do
	for _, name in ipairs(embed.names(kind .. ".")) do shipped.names[name] = true end
end

return shipped

-- The DNS names that registrars have declared with sdk.dns.publishes. A registrar is a plain function, so its name is
-- kept beside it.
-- SPDX-License-Identifier: MIT
local registered_names = {}

---@class RegisteredName
---@field name string?  nil if it is relative to a zone whose domain is unknown offline
---@field members boolean  MEMBER.NAME is published too

local declared = setmetatable({}, { __mode = "k" }) ---@type table<function, RegisteredName>

---@param registrar function
---@param entry RegisteredName
function registered_names.declare(registrar, entry)
	declared[registrar] = entry
end

---Returns the first known name, and the index of the first registrar whose name is unknown.
---@param registrars function[]?
---@return string? name, integer? relative
function registered_names.first(registrars)
	local name, relative
	for i, registrar in ipairs(registrars or {}) do
		local entry = declared[registrar]
		if entry and entry.name then name = name or entry.name elseif entry then relative = relative or i end
	end
	return name, relative
end

---Returns what a certificate must hold to cover all known names.
---@param registrars function[]?
---@return string[]
function registered_names.hosts(registrars)
	local hosts = {}
	for _, registrar in ipairs(registrars or {}) do
		local entry = declared[registrar]
		if entry and entry.name then
			table.insert(hosts, entry.name)
			if entry.members then table.insert(hosts, "*." .. entry.name) end
		end
	end
	return hosts
end

return registered_names

-- Validations that scripts register while a policy loads, and that only the `check` command runs. They read files,
-- which could block or fail the start of a node with intact data.
-- SPDX-License-Identifier: MIT
local deferred_checks = {}

---@alias DeferredCheck fun(): any, string?, Code?

local pending = {} ---@type table<string, DeferredCheck>

---Registers a validation, replacing an earlier one with the same name.
---@param name string
---@param validate DeferredCheck
function deferred_checks.add(name, validate)
	pending[name] = validate
end

---Returns the registered validations by name, and forgets them.
---@return table<string, DeferredCheck>
function deferred_checks.take()
	local taken = pending
	pending = {}
	return taken
end

return deferred_checks

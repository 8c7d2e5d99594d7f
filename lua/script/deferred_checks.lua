-- Validations that scripts register while a policy loads, and that only the `check` command runs. They read files,
-- which could block or fail the start of a node with intact data.
-- SPDX-License-Identifier: MIT
local check = require "script.check"

local deferred_checks = {}

---@alias DeferredCheck fun(ask: {standby: boolean?}): any, string?, Code?

---@class DeferredChecks
---@field validations table<string, DeferredCheck>  by name
---@field files table<string, string>  the option that names each path
---@field programs table<string, string>  what runs each program

---@return DeferredChecks
local function none()
	return { validations = {}, files = {}, programs = {} }
end

local pending = none()

---Registers a validation, replacing an earlier one with the same name.
---@param name string
---@param validate DeferredCheck
function deferred_checks.add(name, validate)
	pending.validations[name] = validate
end

---Validates a file's path, and registers the file as one that must be readable.
---@type Validator
function deferred_checks.file(value, key)
	local expected = check.text(value)
	if not expected then pending.files[value] = tostring(key) end
	return expected
end

---Registers a program that must be installed.
---@param user string  for messages
---@param program string
function deferred_checks.add_program(user, program)
	pending.programs[program] = user
end

---Returns what was registered, and forgets it.
---@return DeferredChecks
function deferred_checks.take()
	local taken = pending
	pending = none()
	return taken
end

return deferred_checks

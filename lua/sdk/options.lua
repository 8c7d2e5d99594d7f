-- sdk.options: validates the options of a provider, policy, registrar or marker.
--
--	local o = options.read("mycloud", given, { zone = { options.text, needed = true }, port = options.port })
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local deferred_checks = require "script.deferred_checks"
local lazy = require "util.lazy"
local tables = require "util.tables"
local nearest = lazy "util.nearest"

---Returns nothing for a valid value, nil and a replacement to normalize it, or a description of what was expected.
---@alias Validator fun(value: any, key: any?): string?, any?, string?

---A validator, or { validator, needed =, default =, secret = }, for each option. [1] applies to positional values and
---["*"] to all other names.
---@alias OptionSchema table<string|integer, Validator|table>

---@class sdk.options
local options = {}

---Returns a validated copy of `given` with defaults applied. Raises all errors at once, with file and line.
---`level` is the stack level to blame, as for error(); the default, 2, is the constructor's caller.
---@type fun(name: string, given: any, schema: OptionSchema, level: integer?): table
options.read = check.read

---Like read, but returns nil and the first error instead of raising.
---@param name string
---@param given any
---@param schema OptionSchema
---@return table? options, string? message, Code? code
function options.validate(name, given, schema)
	local message, valid = check.options(name, given, schema)
	if message then return nil, message, "usage" end
	return valid
end

---Formats a value for an error message: one short line, with secrets redacted.
---@type fun(value: any): string
options.shown = check.shown

---Returns the keys of a table in a stable order.
---@type fun(t: table): any[]
options.sorted = tables.sorted

---Returns a suffix for an error about an unknown name: "; did you mean NAME?", the known names if few, or "".
---@param name string
---@param known string[]
---@return string
function options.suggest(name, known)
	return nearest.hint(name, table.move(known, 1, #known, 1, {}))
end

---Registers a validation that only the `check` command runs. If it fails with the code "missing", the failure is
---ignored; with "denied" or "conflict" it is a warning; otherwise `check` fails.
---@type fun(name: string, validate: DeferredCheck)
options.on_check = deferred_checks.add

---Has the `check` command warn if a program is not installed.
---@type fun(user: string, program: string)
options.needs_program = deferred_checks.add_program

---Validates a file's path, and has the `check` command try to read it.
---@type Validator
options.file = deferred_checks.file

---Returns a validator for an integer range. `expected` replaces its description in errors.
---@type fun(min: integer, max: integer, expected: string?): Validator
options.whole = check.whole

---Returns a validator that accepts only these strings.
---@type fun(...: string): Validator
options.one_of = check.one_of

---@type Validator  a non-empty, single-line string
options.text = check.text
---@type Validator  a list of single-line strings
options.texts = check.texts
---@type Validator  a non-empty string or a function
options.text_or_function = check.text_or_function
---@type Validator  a command-line argument: any string without a NUL byte
options.word = check.word
---@type Validator  a program and its arguments
options.argv = check.argv
---@type Validator  true or false
options.boolean = check.boolean
---@type Validator  any number but NaN
options.number = check.number
---@type Validator  a function
options.func = check.func
---@type Validator  a table
options.table = check.table
---@type Validator  a positive duration
options.seconds = check.seconds
---@type Validator  a duration that may be 0
options.seconds_or_none = check.seconds_or_none
---@type Validator  1 to 65535
options.port = check.port
---@type Validator  a number of nodes, 1 to 1000
options.size = check.size

return options

-- Runs a policy file in the sandbox, and calls its `decide` function.  An error in the file is returned as
-- nil, message, "usage", and the message names the file, the line and the key.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local guarded = require "script.guarded"
local holes = require "script.holes"
local ineffective = require "config.ineffective"
local later = require "util.lazy"
local modules = require "config.modules"
local proposal = require "config.proposal"
local sandbox = require "config.sandbox"
local seam = require "core.seam"
local source = require "script.source"
local standby = require "script.standby"
local syntax_errors = later "config.syntax_errors"
local stdlib = require "config.stdlib"
local tables = require "util.tables"
local task = require "core.task"
local validate = require "config.validate"

local policy = {}

-- Seconds of CPU time that a policy file may take to load.
local PATIENCE = 5

local loading = false

local function usage(fmt, ...)
	return nil, fmt:format(...), "usage"
end

-- The message of an error that the file raised.  Lua adds file and line only where a text was raised, and not always.
-- It names a field that is nil, and cannot know that the field is to come from the command line.
local function told(path, raised, args)
	local text = guarded.raised(raised)
	local global = not text:find "\n" and stdlib.global_error(text)
	if global then
		text = syntax_errors.reword(path, source.texts[path] or "", text, { policy = true, unknown = global.unknown })
	end
	local name = args and text:match "a nil value %(field '([%w_]+)'%)" -- external text: Lua
	if name and args[name] == nil and (source.texts[path] or ""):find("%f[%w_]args%." .. name .. "%f[^%w_]") then
		text = ("%s; args.%s is not set, so pass --set %s=VALUE"):format(text, name, name)
	end
	return usage("%s%s", text:find("%.lua:%d") and "" or path .. ": ", text)
end

-- One message out of several, the faults in the order of their lines.
local function in_order(messages)
	return table.concat(source.faults(table.concat(messages, "\n")), "\n")
end

-- "policy.lua:3: etcd.client_port: ..." out of what was raised, a line for each fault.
local function explain(path, raised)
	local lines = validate.describe(path, raised)
	if not lines then return told(path, raised) end
	return usage("%s", in_order(lines))
end

-- A policy out of the table that a file would return, without a file.
---@param name string  for messages
---@param returned table
---@return Policy|nil, string?, Code?
function policy.of(name, returned)
	local fine, result = pcall(validate.policy, name, returned, {})
	if not fine then return explain(name, result) end
	return result
end

local MOST = 20 -- makers whose options are wrong, in one file

-- Runs the file.  Where one of our makers raises, the file is run again without that call, to find further faults.
-- Returns whether it ran to its end, what it returned or raised, and the messages of the calls that were left out.
-- Only the first run may have side effects.
local function run(what, chunk, allow_io)
	local messages, calls = {}, { left_out = {} }
	while true do
		modules.calls, calls.count = calls, 0
		local refusals = seam.refusals()
		local fine, result
		if allow_io and not messages[1] then
			fine, result = task.guard(PATIENCE, chunk)
		else
			fine, result = task.pure(what, PATIENCE, chunk)
		end
		if fine then return true, result, messages end
		local known = type(result) ~= "string" or result == messages[#messages] or allow_io and seam.refusals() > refusals
		if not known then messages[#messages + 1] = result end
		if known or calls.count == 0 or #messages == MOST then
			return false, messages[1] and in_order(messages) or result, messages
		end
		calls.left_out[calls.count] = true
	end
end

local function warn_of_duplicates(warnings)
	for _, path in ipairs(tables.sorted(source.texts)) do
		for _, duplicate in ipairs(source.duplicates[path] or {}) do
			table.insert(warnings, ("%s:%d: the key `%s` is set twice in one table, so its value on line %d is ignored; merge "
				.. "the two entries"):format(path, duplicate.line, duplicate.key, duplicate.earlier))
		end
	end
end

-- Shows that a policy was edited. It is too short to confirm a guess at a password in the policy.
local function checksum(text, args)
	local settings = {}
	for key, value in pairs(args) do
		if type(value) ~= "table" then table.insert(settings, ("%s=%s"):format(key, value)) end
	end
	table.sort(settings)
	return crypto.hex(crypto.sha256(text .. table.concat(settings, "\n"))):sub(1, 4)
end

---@param path string
---@param options {path: string[]?, args: table?, output: table?, allow_io: boolean?, [string]: any}?
---@return Policy|nil, string?, Code?
function policy.load(path, options)
	options, loading = options or {}, true
	local _ <close> = setmetatable({}, { __close = function() loading = false end })
	modules.setup { path = options.path, policy = path }
	local globals
	modules.env, globals = sandbox.make(options.args or {})
	local text, why = modules.source(path)
	if not text then return usage("%s", why) end
	local chunk, broken = source.compile(text, path, modules.env, { record_holes = true })
	if not chunk then return usage("%s", syntax_errors.reword(path, text, tostring(broken), { policy = true })) end
	local what = "the top level of " .. path
	local offline = what .. " during the commands `check`, `plan`, `render` and `test`"
	local member_errors <close> = standby.collect_errors()
	local nil_entries <close> = holes.collect()
	local fine, result, messages = run(offline, chunk, options.allow_io)
	if not fine then return told(path, result, options.args or {}) end
	fine, result = task.pure(what, PATIENCE, validate.policy, path, result, options) -- it runs templates of the user's
	if fine then result.inherits = rawget(globals, "inherited") ~= nil end
	if fine then result.checksum = checksum(text, options.args or {}) end
	if fine and not standby.is(result) then messages[#messages + 1] = member_errors[1] end
	if fine and not messages[1] then
		for _, hole in ipairs(nil_entries()) do table.insert(result.warnings, "a list ends early, because " .. hole) end
		warn_of_duplicates(result.warnings)
		return result
	end
	if not fine then messages[#messages + 1] = select(2, explain(path, result)) end
	return usage("%s", in_order(messages))
end

---Returns whether a policy file is being loaded, or one of its pure functions is running.
---@return boolean
function policy.is_running()
	return loading or seam.pure()
end

-- Asks the policy for a plan.
---@param p Policy
---@param facts Facts
---@return Plan|nil, string?, Code?
function policy.decide(p, facts)
	local plan, why, code = guarded.read("decide", p.decide, proposal.read, guarded.pure("decide", p.decide, facts))
	if not plan then return nil, why, code end
	return ineffective.restrict(p, facts, plan)
end

return policy

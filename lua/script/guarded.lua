-- guarded.lua - calls the functions of a policy file.  An error, an endless loop or a change to an argument does not
-- get out of the call: the caller gets nil, message, code.
-- SPDX-License-Identifier: MIT
local holes = require "script.holes"
local sealed = require "script.sealed"
local source = require "script.source"
local step_list = require "util.step_list"
local tables = require "util.tables"
local task = require "core.task"

local guarded = {}

-- Seconds of CPU time from one wait to the next.  Waiting does not count: a cloud may take long to answer.
local PATIENCE = 5
guarded.CPU_LIMIT = PATIENCE

-- A deep copy, in which keys, userdata and functions are shared.  It has no metatables: by them a policy could reach
-- the original.
---@generic T
---@param value T
---@return T
function guarded.copy(value, seen)
	if type(value) ~= "table" then return value end
	seen = seen or {}
	if seen[value] then return seen[value] end
	local twin = {}
	seen[value] = twin
	for k, v in next, value do twin[k] = guarded.copy(v, seen) end
	return twin
end

guarded.where = source.where

-- What was raised, as a text.  A table's __tostring is not called, since it is the user's and may raise in its turn.
---@return string
function guarded.raised(value)
	local kind = type(value)
	if kind == "string" or kind == "number" then return tostring(value) end
	return ("a %s was raised as an error; pass a string to error() instead"):format(kind)
end

-- No inventory, plan or list is nested deeper or has more entries.  A table that does contains itself, or has no end.
local DEEPEST, MOST = 12, 1000000
local LONGEST = 2000 -- bytes of a message

-- A copy of a value as plain tables.  It is read without metatables, which are the user's: none is used now or later.
-- -> copy | nil, what is wrong with it
---@return any, string?
function guarded.plain(value)
	local count = 0
	local function copied(one, depth)
		if type(one) ~= "table" or sealed.is(one) then return one end
		if depth > DEEPEST then
			error(("a table that contains itself or is nested too deeply (limit: %d levels)"):format(DEEPEST), 0)
		end
		local twin = {}
		holes.inherit(twin, one)
		step_list.inherit(twin, one)
		for k, v in next, one do
			count = count + 1
			if count > MOST then error(("a table with too many entries (limit: %d)"):format(MOST), 0) end
			if type(k) == "table" then error("a table that uses a table as a key; use strings or numbers as keys", 0) end
			twin[k] = copied(v, depth + 1)
		end
		return twin
	end
	local fine, made = pcall(copied, value, 1)
	if fine then return made end
	return nil, made
end

-- The function in a message, with the line of a key in it: "discover (policy.lua:12)", or what there is already where
-- it names one.
local function named(what, f, key)
	return what:find(":%d+%)$") and what or ("%s (%s)"):format(what, guarded.where(f, key))
end

local CODES = tables.set [[timeout refused unreachable dns tls auth denied missing conflict throttled http parse io
	quorum gate spawn cancelled usage]]

-- The failure that a user's function returned -> nil, message, code.  Whatever it gave as a message, this one is a text
-- of one line.
local function failure(what, f, why, code)
	if why == nil then return nil end
	if type(why) ~= "string" or why == "" then
		return nil, ("%s returned nil and %s; the second value must be an error message"):format(named(what, f),
			type(why) == "string" and "an empty string" or type(why) == "number" and why or "a " .. type(why)), "usage"
	end
	if #why > LONGEST then why = why:sub(1, LONGEST):gsub("%s*%S*$", "") .. " ..." end
	return nil, (why:gsub("%c+", " ")), CODES[code] and code or "usage"
end

local function finish(what, f, ok, value, second, third)
	if not ok then
		local where = type(value) == "string" and what or named(what, f)
		return failure(what, f, ("Lua error in %s: %s"):format(where, guarded.raised(value)), "usage")
	elseif value == nil then
		return failure(what, f, second, third)
	end
	local made, wrong = guarded.plain(value)
	if wrong then return nil, ("%s returned %s"):format(named(what, f), wrong), "usage" end
	return made, type(second) ~= "table" and second or nil
end

-- (waits) Calls a function of the user's that may do input and output.
---@param what string  its name for messages
---@return any ...  what it returned, plain, and a second value that is no table; or nil, message, code
function guarded.call(what, f, ...)
	return finish(what, f, task.guard(PATIENCE, f, ...))
end

-- Calls a function of the user's that only computes.  It gets copies of its arguments, and may read local files.
---@param what string
---@return any ...  what it returned, or nil, message, code
function guarded.pure(what, f, ...)
	local args = table.pack(...)
	for i = 1, args.n do
		args[i] = guarded.copy(args[i])
	end
	return finish(what, f, task.pure(named(what, f), PATIENCE, f, table.unpack(args, 1, args.n)))
end

-- (waits) What `read` makes of the results of such a call.  Every result of a user's function is taken in this way:
-- guarded.read("discover", f, inventory.read, guarded.call("discover", f, ask))
---@param read fun(value: any): any, string?, Code?, any?  what it means; nil, what is wrong with it, and in which field
---@return any made, string?, Code?
function guarded.read(what, f, read, value, why, code)
	if value == nil then
		if why then return nil, why, code end
		return nil, ("%s returned nothing; it must return a result, or nil and an error message"):format(named(what, f)),
			"usage"
	end
	local made, wrong, kind, key = read(value)
	if made == nil then return nil, ("%s: %s"):format(named(what, f, key), wrong), kind or "usage" end
	return made
end

return guarded

-- handler.lua - how busted speaks in this repository: a line per test, failures readable, and a
-- TestResult for tools/test in the file that $TALLY names.  A run that dies leaves no tally, which is
-- how a crash is told from a success.
-- SPDX-License-Identifier: MIT

local busted = require "busted"
local json = require "core.json"

local SUMMARY_LENGTH = 500 -- bytes
local INVARIANT = "#invariant" -- in a test's name or in its error, this rules out a rerun

-- Returns the message on one line, after the lines of the spec file that led to it. tools/test repeats it at the end.
local function summary(message, traceback)
	local reason, own = message:match "^(.-)\nstack traceback:(.*)"
	local places = {}
	for place in (own or traceback or ""):gmatch "\t(%S+_spec%.lua:%d+): in " do
		if not message:find(place .. ":", 1, true) or own then places[#places + 1] = place .. ": " end
	end
	return table.concat(places) .. (reason or message):gsub("%s+", " "):sub(1, SUMMARY_LENGTH)
end

local function without_busted_frames(message)
	return (message:gsub("\n\t%S*/busted/[^\n]*.*", ""))
end

return function()
	local handler = require "busted.outputHandlers.base" ()
	local trouble, failures = {}, json.list {}
	local started, failure = 0, nil

	local function write(...)
		io.write(string.format(...), "\n")
		io.flush()
	end

	local function text(message)
		if type(message) == "string" then
			return message
		end
		return message == nil and "no message" or require "pl.pretty".write(message)
	end

	local function note(element, _, message, debug)
		local trace = element.trace or debug or {}
		trouble[#trouble + 1] = ("%s:%s: %s\n%s"):format(trace.short_src or "?",
			trace.currentline or "?", handler.getFullName(element), without_busted_frames(text(message)))
		local line = summary(text(message), (debug or trace).traceback)
		local name = handler.getFullName(element)
		failures[#failures + 1] = { name = name, message = line:gsub("[\128-\255]", "?"),
			final = element.descriptor ~= "it" or (name .. text(message)):find(INVARIANT, 1, true) ~= nil }
		if element.descriptor == "it" then
			failure = failure or line
		else
			write("  BROKEN  %s: %s", name, line)
		end
		return nil, true
	end

	local words = { success = "ok", failure = "FAILED", error = "BROKEN", pending = "skipped" }

	function handler.testStart()
		started, failure = require "system".monotime(), nil
		return nil, true
	end

	function handler.testEnd(element, _, status)
		local pending = handler.pendings[#handler.pendings]
		local why = status == "pending" and pending and pending.message or failure
		write("  %-7s %s%s (%.1f s)", words[status] or status, handler.getFullName(element),
			why and ": " .. text(why) or "", require "system".monotime() - started)
		return nil, true
	end

	function handler.suiteEnd()
		for _, one in ipairs(trouble) do
			write("\n--- %s", one)
		end
		local failed = handler.failuresCount + handler.errorsCount
		local tally = json.encode { passed = handler.successesCount, skipped = handler.pendingsCount, failures = failures }
		local path = os.getenv "TALLY"
		if path then
			local file = assert(io.open(path, "w"))
			assert(file:write(tally, "\n"))
			assert(file:close())
		else
			write("%d passed, %d failed, %d skipped", handler.successesCount, failed,
				handler.pendingsCount)
		end
		return nil, true
	end

	busted.subscribe({ "test", "start" }, handler.testStart, { predicate = handler.cancelOnPending })
	busted.subscribe({ "test", "end" }, handler.testEnd, { predicate = handler.cancelOnPending })
	busted.subscribe({ "suite", "end" }, handler.suiteEnd)
	busted.subscribe({ "failure" }, note)
	busted.subscribe({ "error" }, note)
	return handler
end

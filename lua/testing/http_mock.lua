-- http_mock.lua - answers that a test has written for http.request.  A real server on this machine gives them, so that
-- one that is late, cut or no HTTP at all is taken as in a run.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local http = require "core.http"
local nearest = require "util.nearest"
local serve = require "core.serve"
local tables = require "util.tables"
local task = require "core.task"

local script = {}

local request = http.request -- the real one
local PATIENCE = 10 -- seconds that http.request waits unless told otherwise
local FIRST, LAST = 20000, 32000 -- ports that the system gives to nobody by itself

local ANSWER = {
	status = { check.whole(100, 599), default = 200 }, headers = { check.table, default = {} },
	cut = check.whole(0, math.maxinteger, "a number of bytes"), delay = { check.seconds_or_none, default = 0 },
	body = { check.string, default = "" },
}

-- The bytes of an answer, as many as the test lets through.
local function bytes_of(answer)
	local lines = { ("HTTP/1.1 %d As Written"):format(answer.status), "Connection: close" }
	local headers = { ["Content-Length"] = #answer.body }
	for name, value in pairs(answer.headers) do headers[name] = value end
	for _, name in ipairs(tables.sorted(headers)) do lines[#lines + 1] = ("%s: %s"):format(name, headers[name]) end
	local text = table.concat(lines, "\r\n") .. "\r\n\r\n" .. answer.body
	return text:sub(1, answer.cut or #text)
end

local function listen()
	for _ = 1, 100 do
		local port = math.random(FIRST, LAST)
		local server, why, code = serve.listen { address = "127.0.0.1", port = port, bodies = {}, whole = true }
		if server then return server, port end
		if code ~= "conflict" then error(("testing.http: cannot start the mock server: %s"):format(why), 0) end
	end
	error(("testing.http: cannot start the mock server: no free port on 127.0.0.1 from %d to %d"):format(FIRST, LAST), 0)
end

-- Returns the entry of a list for the nth call, of which the last one repeats. Any other value is returned as it is.
local function nth(given, n)
	if type(given) == "table" and given[1] ~= nil then return given[math.min(n, #given)] end
	return given
end

-- Returns the validated response to the nth call with this key.
local function next_answer(answers, key, n, call)
	if answers[key] == nil then
		error(("the table passed to testing.http has no response for %s%s"):format(key,
			nearest.hint(key, tables.sorted(answers))), 0)
	end
	local given, what, must = nth(answers[key], n), "testing.http: " .. key, "the response must be"
	if type(given) == "function" then
		given, what, must = nth(given(call), n), "testing.http: the function for " .. key, "it must return"
	end
	if type(given) ~= "string" and type(given) ~= "table" then
		error(("%s: %s a string, a table such as { status = 404 }, or a list of those, got %s")
			:format(what, must, check.shown(given)), 0)
	end
	return check.read(what, type(given) == "string" and { body = given } or given, ANSWER)
end

---Replaces http.request until script.stop, so that no request reaches the network.
---@param answers table<string, testing.Responses>  by "METHOD URL"
---@return {calls: table[]}  each call as it was made, in order
function script.start(answers)
	for key in pairs(answers) do
		if not tostring(key):find "^%u+ %a+://" then
			error(("testing.http: expected a method and a URL as each key, such as \"GET https://cloud.example/machines\", "
				.. "got %s"):format(check.shown(key)), 2)
		end
	end
	script.stop()
	local recorder, counts, server, port = { calls = {} }, {}, listen()
	script.server = server
	http.request = function(o)
		local method = o.method or o.body and "POST" or "GET"
		local key = ("%s %s"):format(method, tostring(o.url))
		local call, here, n = { method = method }, {}, #recorder.calls + 1
		for name, value in pairs(o) do call[name], here[name] = value, value end
		recorder.calls[n], counts[key] = call, (counts[key] or 0) + 1
		local answer, timeout = next_answer(answers, key, counts[key], call), o.timeout or PATIENCE
		task.sleep(math.min(answer.delay, timeout))
		if answer.delay >= timeout then return nil, ("%s: timed out after %g s"):format(o.url, timeout), "timeout" end
		server:set("/" .. n, bytes_of(answer))
		here.url, here.proxy = ("http://127.0.0.1:%d/%d"):format(port, n), false
		local response, why, code = request(here)
		-- external text: the URL of the mock
		why = why and why:gsub(here.url:gsub("%p", "%%%0"), (o.url:gsub("%%", "%%%%"))) or nil
		return response, why, code
	end
	return recorder
end

local function unmocked(o)
	error(("a simulated cluster has no network; pass a response for %s to testing.http"):format(o.url), 0)
end

---Keeps http.request off the network, even if no responses are set, until the result is closed.
---@return table?
function script.isolate()
	if http.request ~= request then return nil end
	http.request = unmocked
	return setmetatable({}, { __close = script.stop })
end

-- http.request asks the network again.
function script.stop()
	http.request = request
	if script.server then script.server:close() end
	script.server = nil
end

return script

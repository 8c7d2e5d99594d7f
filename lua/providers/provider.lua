-- provider.lua - provider.json { ... }: the machines of any cloud whose API speaks JSON, from a table of places and
-- words.  docs/providers.md has every option and an example; the clouds of this directory are such tables.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local exchange = require "sdk.rest.exchange"
local http = require "core.http"
local inventory = require "sdk.inventory"
local pages = require "util.pagination"
local path = require "sdk.rest.path"
local roster = require "sdk.rest.roster"
local task = require "util.task"
local token = require "sdk.rest.token"
local url = require "sdk.rest.url"

-- Options -----------------------------------------------------------------------------------------

local function place(value)
	if type(value) ~= "function" and not (type(value) == "string" and pcall(path.get, {}, value)) then
		return "a place in the answer such as \"meta.next\", or a function"
	end
end

local function size(value)
	if type(value) ~= "function" and check.size(value) then return "a whole number of machines, or a function" end
end

local function variables(value)
	if type(value) ~= "string" and (type(value) ~= "table" or check.texts(value)) then return "the name of a variable" end
end

local function self_of(value)
	if type(value) ~= "string" and type(value) ~= "table" then return "an id, an address, or { url = ... }" end
end

-- What one question may say.
local ASKING = {
	path = check.text, method = check.text, query = check.table, body = check.table, items = place, next = place,
	page = check.text, optional = check.boolean,
}

local OPTIONS = {
	what = check.text, endpoint = { check.text_or_function, needed = true }, headers = check.table, header = check.table,
	token = check.func, token_file = check.text, token_variable = variables, select = check.table,
	machine = { check.table, needed = true }, states = check.table, self = self_of, here = check.func, also = check.table,
	belongs = check.func, expected = check.func, doubt = check.func, desired = size,
	gone = check.one_of("dead", "unknown"), lag = check.seconds_or_none, timeout = check.seconds,
	pause = check.seconds_or_none, ca = check.text, busy = check.table,
}
for key, kind in pairs(ASKING) do OPTIONS[key] = kind end
OPTIONS.path = { check.text, needed = true }

local MACHINE = { tags = place, state = place, launched = place }
for _, key in ipairs { "id", "name", "zone", "region", table.unpack(check.address_keys) } do MACHINE[key] = place end

local STATES = { booting = true, live = true, leaving = true, dead = true, unknown = true }

-- What is wrong in the tables of the options, nil when nothing is.
local function problem(o)
	for name, question in pairs(o.also or {}) do
		local wrong = check.options("provider.json: also." .. tostring(name), question, ASKING)
		if wrong then return wrong end
	end
	for word, state in pairs(o.states or {}) do
		if not STATES[state] then
			return ("provider.json: states.%s: booting, live, leaving, dead or unknown expected, got %s"):format(tostring(word),
				check.shown(state))
		end
	end
	return check.options("provider.json: machine", o.machine, MACHINE)
end

-- Asking ------------------------------------------------------------------------------------------

-- One question of a look: what all of them share, and its own.
local function ask(call, address, o)
	local said = call.o
	return exchange.ask {
		what = said.what, url = address, method = o.method, body = o.body, headers = said.headers, token = said.token,
		header = said.header, deadline = call.deadline, timeout = said.timeout, pause = said.pause, busy = said.busy,
		ca = said.ca or call.here.ca, quiet = said.quiet,
	}
end

local function items_of(q, answer, here)
	if type(q.items) == "function" then return q.items(answer, here) end
	local list = path.get(answer, q.items or "")
	if type(list) ~= "table" or list[1] == nil and next(list) ~= nil then return nil end
	return list
end

-- What the answer says of the next page, nil after the last.
local function next_of(q, answer)
	local following
	if type(q.next) == "function" then
		following = q.next(answer)
	elseif q.next then
		following = path.get(answer, q.next)
	end
	return following and tostring(following)
end

-- (waits) The items of all pages, and what shows that one was not whole -> list, doubt | nil, message, code
local function read(call, q, selected)
	local doubt
	local base = url.base(call.o.endpoint, call.here)
	local all, why, code = pages.read(call.o.what, function(following)
		local answer, wrong, kind = ask(call, url.of(base, q, call.here, selected, following), q)
		if not answer then return nil, wrong, kind end
		local list, more = items_of(q, answer, call.here)
		if not list then
			return nil, ("%s %s: there is no list of machines in the answer%s"):format(call.o.what, url.fill(q.path, call.here),
				type(q.items) == "string" and " at " .. q.items or ""), "parse"
		end
		doubt = doubt or more
		return list, next_of(q, answer)
	end)
	if not all then return nil, why, code end
	return all, doubt
end

-- (waits) The answer to a further question: without `items` it is the answer itself; false where it is optional, and we
-- may not know it.
local function learn(call, q)
	local answer, why, code
	if q.items then
		answer, why, code = read(call, q)
	else
		answer, why, code = ask(call, url.of(url.base(call.o.endpoint, call.here), q, call.here), q)
	end
	if not answer and q.optional and (code == "denied" or code == "missing") then return false end
	return answer, why, code
end

-- (waits) The answers to the further questions, by name.
local function further(call)
	local names, also = check.sorted(call.o.also or {}), {}
	local answers, why, code = task.map(names, function(name) return learn(call, call.o.also[name]) end)
	if not answers then return nil, why, code end
	for i, name in ipairs(names) do also[name] = answers[i] end
	return also
end

-- (waits) Who this machine is, as a person said or its metadata says -> text | false: by its address | nil, ...
local function myself(call)
	local mine = call.here.self or call.o.self or false
	if type(mine) ~= "table" then return mine end
	local id, why, code = exchange.metadata(call.o.what, mine, call.deadline, call.part)
	if not id and call.part then return false end -- it may be another cloud's
	return id, why, code
end

-- A look ------------------------------------------------------------------------------------------

-- (waits) All that one look asks, side by side -> {chosen, all, seen, doubt}, see roster.of | nil, message, code
local function look(call)
	local o, doubt = call.o, nil
	local function list(selected)
		local items, more, code = read(call, o, selected)
		if items then doubt = doubt or more end
		return items, more, code
	end
	local function search()
		if o.select and o.gone == "dead" and call.missing[1] then return list() end
		return false
	end
	local got, why, code = task.all(function() return myself(call) end, function() return list(o.select) end,
		function() return further(call) end, search)
	if not got then return nil, why, code end
	local seen = { self = got[1] or nil, also = got[3], here = call.here, missing = call.missing }
	local chosen, all = got[2], got[4] or nil
	if o.select and not all and roster.lacks(o, chosen, seen) then
		all, why, code = list()
		if not all then return nil, why, code end
	end
	return { chosen = chosen, all = all, seen = seen, doubt = doubt }
end

local function discover(o, asked)
	local _ <close> = http.hold() -- one handshake serves the questions that follow one another
	local call = { o = o, deadline = asked.deadline or task.now() + 60, missing = asked.missing or {}, here = {},
		part = asked.part }
	local why, code, got, list
	if o.here then
		call.here, why, code = o.here(call.deadline, call.part)
		if not call.here then return nil, why, code end
	end
	got, why, code = look(call)
	if code == "conflict" then code = "http" end -- or it would say that the list lacks this machine
	if not got then return nil, why, code end
	list, why = roster.of(o, got.chosen, got.all, got.seen, got.doubt)
	if not list then return nil, ("%s: %s"):format(o.what, why), "parse" end
	list.self = inventory.own(list.self, asked)
	list, why, code = inventory.make(list)
	if not list then return nil, ("%s: %s"):format(o.what, why), code end
	return list
end

-- The maker ---------------------------------------------------------------------------------------

-- A provider of the machines that this API lists.
---@param options provider.json
---@return fun(ask: Ask): Inventory|nil, string?, Code?
local function json(options)
	local o = check.read("provider.json", options, OPTIONS)
	local wrong = problem(o)
	if wrong then error(wrong, 2) end
	o.quiet = {}
	local host = type(o.endpoint) == "string" and o.endpoint:match "^%a+://([^/]*)" or ""
	o.what = o.what or host:gsub("^.*@", ""):match "^[^:]+" or "provider.json"
	local names = type(o.token_variable) == "string" and { o.token_variable } or o.token_variable
	if not o.token and (o.token_file or names) then o.token = token.given { file = o.token_file, variables = names } end
	return function(asked) return discover(o, asked or {}) end
end

return { json = json }

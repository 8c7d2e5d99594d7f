-- exchanges.lua - every exchange with the outside passes one of the functions in the table below, on its way to C.
-- Who wants to know of them (a recording, a timeline, the log) or to answer them (a replay) steps in front of these
-- functions; who does not pays nothing.
-- SPDX-License-Identifier: MIT
local apart = require "util.fork"
local dns = require "core.dns"
local etcd = require "core.etcd"
local fs = require "core.fs"
local http = require "core.http"
local net = require "core.net"
local policies = require "config.load"
local proc = require "core.proc"
local secrets = require "util.secrets"
local task = require "core.task"

local exchanges = {}

-- In front of functions ---------------------------------------------------------------------------

local places = {} -- {module, name, the function that stood there}, in the order in which they were taken

--- Puts another function in the place of module[name]: what `make` returns for the one that stands there.
---@param make fun(real: function): function
function exchanges.before(module, name, make)
	places[#places + 1] = { module, name, module[name] }
	module[name] = make(module[name])
end

--- Has f called after each call of module[name], with what that returned, and then its arguments.
---@param f fun(results: table, ...: any)
function exchanges.after(module, name, f)
	exchanges.before(module, name, function(real)
		return function(...)
			local results = table.pack(real(...))
			f(results, ...)
			return table.unpack(results, 1, results.n)
		end
	end)
end

--- A function that says whether one of these functions, {module, name} each, is at work.  None of them may wait.
---@param functions table[]
---@return fun(): boolean
function exchanges.during(functions)
	local depth = 0
	for _, place in ipairs(functions) do
		exchanges.before(place[1], place[2], function(real)
			return function(...)
				depth = depth + 1
				local results = table.pack(real(...))
				depth = depth - 1
				return table.unpack(results, 1, results.n)
			end
		end)
	end
	return function() return depth > 0 end
end

-- Where the policy is loaded, and where a function of it computes something.
local POLICY = { { policies, "load" }, { task, "pure" } }

--- Has f called for all that the policy reads of this machine while it is loaded, decides or fills a template: a replay
--- needs it.  `what` is "read", "stat", "list" or "getenv"; the key is a path, or the name of a variable.
---@param f fun(what: string, key: string, value: any)
---@return fun(): boolean  whether the policy is at work
function exchanges.local_reads(f)
	local computing = exchanges.during(POLICY)
	for _, place in ipairs { { fs, "read" }, { fs, "stat" }, { fs, "list" }, { os, "getenv" } } do
		exchanges.after(place[1], place[2], function(results, path, o)
			if computing() and results[1] ~= nil then f(place[2], exchanges.key(path, o), results[1]) end
		end)
	end
	return computing
end

--- What such a read is known by: fs.stat tells of a link, or of what it leads to.
function exchanges.key(path, o)
	return type(o) == "table" and o.follow and path .. "/." or path
end

--- Everything stands where it stood.
function exchanges.restore()
	for i = #places, 1, -1 do
		local module, name, real = table.unpack(places[i])
		module[name], places[i] = real, nil
	end
end

-- The boundary ------------------------------------------------------------------------------------

-- What is told of an exchange: the question, and the answer where there was one.
local function of_http(o, response)
	local ask = { method = o.method or o.body and "POST" or "GET", url = tostring(o.url) }
	ask.action = type(o.body) == "string" and o.body:match "%f[%w]Action=(%w+)" or nil -- AWS has it there
	return ask, response and { status = response.status, bytes = #response.body, body = response.body }
end

local function of_command(o, result)
	return { command = secrets.words(o) }, result and {
		status = result.status, signal = result.signal, bytes = #result.stdout, body = result.stdout,
	}
end

local function of_file(path, text)
	return { path = path }, text and { bytes = #text, body = text }
end

local function of_shared(path, result)
	if result == true then return { path = path }, { bytes = 0 } end -- further results may be part of a backup
	return of_file(path, type(result) == "string" and result or nil)
end

local function of_name(host, addresses)
	return { name = host }, addresses and { addresses = addresses }
end

local function of_dns(o, message)
	return { name = o.name, type = o.type, server = o.server or o.address }, message and { bytes = #message }
end

local BOUNDARY = {
	{ "http", http, "request", of_http }, { "command", proc, "run", of_command }, { "file", fs, "read", of_file },
	{ "file", apart, "call", of_shared },
	{ "dns", net, "resolve", of_name }, { "dns", dns, "query", of_dns }, { "dns", dns, "exchange", of_dns },
	{ "etcd", etcd, "probe" }, { "etcd", etcd, "lists" }, { "etcd", etcd, "ask" },
}

-- etcd's members are asked all at once, and each of them is an exchange.
local function of_members(note, o, answers, began, ended)
	local urls = {}
	for _, target in ipairs(o.targets) do urls[target.key] = target.peer_url end
	for _, one in ipairs(answers or {}) do
		note("etcd", { peer_url = one.peer_url or urls[one.key], client_url = one.client_url }, {
			verdict = one.verdict or one.members and "members" or one.answer and "waiting" or nil, message = one.why,
			code = one.code,
		}, one.sent or began, one.at or ended)
	end
end

-- Whether a file reads as it did when it was last told of: some are read in each look, or more often.
local function unchanged(known, exchange)
	local path, answer = exchange.ask.path, exchange.answer
	local says = answer.body or answer.message or true
	local same = exchange.kind == "file" and known[path] == says
	if exchange.kind == "file" then known[path] = says end
	return same
end

--- Calls `heard` after each exchange; of a file, when it reads otherwise than before.  An exchange that is not waited
--- for any more has the code "cancelled".
---@param heard fun(exchange: Exchange)
function exchanges.watch(heard)
	local files = {}
	local function note(kind, ask, answer, began, ended)
		local exchange = { kind = kind, ask = ask, answer = answer, began = began, ended = ended }
		if not unchanged(files, exchange) then heard(exchange) end
	end
	for _, row in ipairs(BOUNDARY) do
		local kind, module, name, told = table.unpack(row)
		exchanges.before(module, name, function(real)
			return function(o, ...)
				local began, results = task.now(), nil
				local _ <close> = setmetatable({}, { __close = function()
					local r = results or { nil, "request cancelled", "cancelled" }
					if not told then return of_members(note, o, r[1], began, task.now()) end
					local ask, answer = told(o, r[1])
					note(kind, ask, answer or { message = r[2], code = r[3] }, began, task.now())
				end })
				results = table.pack(real(o, ...))
				return table.unpack(results, 1, results.n)
			end
		end)
	end
end

--- Nobody is asked anything from now on: all of these functions fail, but those that read files.
---@param why string
function exchanges.silence(why)
	for _, row in ipairs(BOUNDARY) do
		local kind, module, name = table.unpack(row)
		exchanges.before(module, name, function(real)
			if kind == "file" then return real end
			return function()
				if kind == "etcd" then return {} end
				return nil, why, "missing"
			end
		end)
	end
end

return exchanges

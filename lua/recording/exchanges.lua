-- Turns the calls that pass through core.seam into events for the observers of a run.
-- SPDX-License-Identifier: MIT
local observers = require "reconcile.observers"
local policies = require "config.load"
local secrets = require "util.secrets"
local task = require "core.task"

local exchanges = {}

---The primitives by which a policy reads this node. A replay needs their results.
exchanges.LOCAL_READS = { ["fs.read"] = true, ["fs.stat"] = true, ["fs.list"] = true, ["os.getenv"] = true }

---Returns, by primitive, the tables in which a recording stores those results.
---@param manifest table  the contents of recording.json
---@param texts table<string, string>  the files, by their original path
---@return table<string, table>
function exchanges.local_reads(manifest, texts)
	return {
		["fs.read"] = texts, ["fs.stat"] = manifest.stats, ["fs.list"] = manifest.lists,
		["os.getenv"] = manifest.environment,
	}
end

---Returns the key of a local read in a recording. fs.stat describes either a link or its target.
---@param path string
---@param options any
---@return string
function exchanges.key(path, options)
	return type(options) == "table" and options.follow and path .. "/." or path
end

-- What is told of an exchange: the question, and the answer where there was one.
local function of_http(o, response)
	local ask = { method = o.method or o.body and "POST" or "GET", url = tostring(o.url) }
	local target = type(o.headers) == "table" and o.headers["x-amz-target"] -- AWS names the operation here or in the form
	ask.action = type(target) == "string" and target:match "%w+$"
		or type(o.body) == "string" and o.body:match "%f[%w]Action=(%w+)" or nil
	return ask, response and { status = response.status, bytes = #response.body, body = response.body }
end

local function of_command(o, result)
	return { command = secrets.words(o) }, result and {
		status = result.status, signal = result.signal, bytes = #result.stdout, body = result.stdout,
	}
end

local function of_file(path, result)
	if result == true then return { path = path }, { bytes = 0 } end -- further results may be part of a backup
	return { path = path }, type(result) == "string" and { bytes = #result, body = result } or nil
end

local function of_name(host, addresses)
	return { name = host }, addresses and { addresses = addresses }
end

local function of_dns(o, message)
	return { name = o.name, type = o.type, server = o.server or o.address }, message and { bytes = #message }
end

local BOUNDARY = {
	["http.request"] = { "http", of_http }, ["proc.run"] = { "command", of_command },
	["fs.read"] = { "file", of_file }, ["fork.call"] = { "file", of_file },
	["net.resolve"] = { "dns", of_name }, ["dns.query"] = { "dns", of_dns }, ["dns.exchange"] = { "dns", of_dns },
	["etcd.probe"] = { "etcd" }, ["etcd.lists"] = { "etcd" }, ["etcd.ask"] = { "etcd" },
}

---Returns the kind of exchange that a call makes, if any. The child process of fork.call is not a command.
---@param name string  of the primitive
---@param request any  its first argument
---@return string?
function exchanges.kind(name, request)
	if name == "proc.run" and type(request) == "table" and type(request[1]) == "function" then return nil end
	return BOUNDARY[name] and BOUNDARY[name][1]
end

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

local function call(_, primitive, ...)
	return primitive(...)
end

---Returns a seam handler that notifies observers. A file is reported only when its contents have changed, because some
---are read in every pass. A request whose task is cancelled has the code "cancelled".
---@param list Observer[]
---@param respond seam.Handler?  default: call the primitive
---@return seam.Handler
function exchanges.handler(list, respond)
	respond = respond or call
	local files = {}
	local function note(kind, ask, answer, began, ended)
		if kind == "file" then
			local contents = answer.body or answer.message or true
			if files[ask.path] == contents then return end
			files[ask.path] = contents
		end
		observers.notify(list, "exchanged", { kind = kind, ask = ask, answer = answer, began = began, ended = ended })
	end
	local function finish(name, request, began, result, message, code)
		local kind, describe = table.unpack(BOUNDARY[name])
		if not describe then return of_members(note, request, result, began, task.now()) end
		local ask, answer = describe(request, result)
		note(kind, ask, answer or { message = message, code = code }, began, task.now())
	end
	return function(name, primitive, ...)
		if name == "proc.exec" then observers.notify(list, "ended", 0) end -- etcd will exit with its own status
		local request, began = ..., task.now()
		local results = table.pack(nil, "request cancelled", "cancelled")
		local _ <close> = exchanges.kind(name, request) and setmetatable({}, {
			__close = function() finish(name, request, began, table.unpack(results, 1, 3)) end,
		})
		results = table.pack(respond(name, primitive, ...))
		if exchanges.LOCAL_READS[name] and results[1] ~= nil and policies.is_running() then
			observers.notify(list, "policy_read", name, exchanges.key(...), results[1])
		end
		return table.unpack(results, 1, results.n)
	end
end

return exchanges

-- What a policy file reaches: nothing that it sets changes the program, and what only computes changes nothing at all.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local policy = require "config.load"
local modules = require "config.modules"
local scratch = require "spec.support.scratch"
local sandbox = require "config.sandbox"
local template = require "config.template"

describe("a policy file", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
		modules.env = nil
	end)

	local REST = "\nreturn { discover = static { '127.0.0.2', self = '127.0.0.2' } }"

	local function load(text, options)
		return policy.load(here:write("p.lua", text), options)
	end

	local function program()
		local seen = {}
		for name, library in pairs(package.loaded) do
			if type(library) == "table" and (name:find "^core%." or name:find "%." or name == "string" or name == "table") then
				seen[name] = {}
				for key, value in next, library do seen[name][key] = type(value) == "function" and value or nil end
			end
		end
		seen.metatable = getmetatable("").__index
		return seen
	end

	for _, attempt in ipairs {
		"string.format = function() return 'planted' end", "table.concat = error", "math.random = nil", "utf8.len = 1",
		"os.getenv = error", "json.encode = error", "log.info = error", "task.sleep = error", "fs.read = error",
		"http.request = error", "template.plain = error", "inventory.make = error", "flags.parse = error", "aws.asg = error",
		"aws.s3.get = error", "steady.decide = error", "net.url = error", "xml.decode = error", "inherited.etcd = error",
		"getmetatable('').__index = error", "getmetatable('').__index.format = error", "('').format = error",
		"setmetatable(string, { __index = error })", "setmetatable(static, {})", "getmetatable(static).__call = error",
		"getmetatable(task).__index.sleep = error", "getmetatable(task.event()).__index.wait = error",
		"getmetatable(json.list {}).__index = error", "require('string').format = error", "require('json').encode = error",
		"require('providers.static').x = error", "require('cjson').encode = error", "table.insert(string, error)",
		"require 'core.gate'", "require 'core.etcd'", "require('core.fs').read = error", "require 'facts.clusters'",
		"require 'etcd.members'", "require 'package'",
		"require 'debug'", "require '_G'", "require 'io'", "require 'reconcile.boot'", "require 'script.check'", "require 'aws.request'",
		"debug.getregistry()", "load('x = 1')()", "loadfile('x')", "dofile('x')", "package.loaded.x = 1", "io.write 'x'",
		"coroutine.wrap(error)()", "collectgarbage()", "setmetatable({}, { __gc = error })",
		"task.pure('x', 9, error)", "_G.string.format = error", "string.dump(error).x = 1",
		"os.exit(0)", "os.execute('true')", "os.setlocale('C')",
		"for k in pairs(http) do if k == 'lead' then return { discover = next } end end http.x()",
		"require 'config.sandbox'", "require './config/modules'", "require 'script.sealed'", "require('core.task').pure()", "require 'etcd.storage.datadir'",
		"setmetatable(_G, {})", "getmetatable(_G).__index = error", "setmetatable(args, {})", "getmetatable(json.null).x = 1",
		"xpcall(error, debug.traceback)", "error { faults = 7 }",
	} do
		it("changes nothing of the program by " .. attempt, function()
			local before = program()
			local p, why, code = load(attempt .. REST)
			assert.is_nil(p, attempt)
			assert.equal("usage", code)
			assert.truthy(why:find("p.lua:", 1, true), why)
			assert.same({ before.string, before.table }, { program().string, program().table })
			for name, fields in pairs(before) do
				for key, value in pairs(type(fields) == "table" and package.loaded[name] and fields or {}) do
					assert.equal(value, rawget(package.loaded[name], key))
				end
			end
			assert.equal(string, getmetatable("").__index)
			assert.equal("1", ("%d"):format(1))
		end)
	end

	for _, attempt in ipairs {
		"rawset(string, 'format', error)", "for k in pairs(string) do rawset(string, k, error) end", "rawset(json, 'encode', error)",
		"local mine = setmetatable({}, { __index = string }) mine.format = error", "string = nil",
	} do
		it("may keep to itself what it does by " .. attempt, function()
			load(attempt .. REST)
			assert.equal("1", string.format("%d", 1))
			assert.equal("[1]", require "core.json".encode { 1 })
		end)
	end

	-- Every table that hangs on the program's modules by its fields and metatables.
	local function ours()
		local seen = {}
		local function mark(value)
			if type(value) ~= "table" or seen[value] then return end
			seen[value] = true
			for k, v in next, value do mark(k) mark(v) end
			mark(debug.getmetatable(value))
		end
		mark(debug.getmetatable "")
		for name, module in pairs(package.loaded) do
			if name:find "^%l+%." or name == "string" or name == "table" or name == "math" or name == "_G" then mark(module) end
		end
		return seen
	end

	it("reaches no table of the program's, however it looks at what it has", function()
		local env = sandbox.make {}
		local mine, ways, count = ours(), {}, 0
		local function look(value, way)
			if type(value) ~= "table" or ways[value] then return end
			assert(not mine[value], way .. " is the program's own table")
			ways[value], count = way, count + 1
			for k, v in env.next, value do look(k, way) look(v, way .. "<raw>." .. tostring(k)) end
			for k, v in env.pairs(value) do look(k, way) look(v, way .. "." .. tostring(k)) end
			look(env.getmetatable(value), "getmetatable(" .. way .. ")")
		end
		for name in pairs(modules.libraries) do look(env[name], name) end
		for name in pairs(require "config.libraries".modules) do look(env.require(name), name) end
		for _, row in ipairs(modules.list()) do
			if not row.name:find "^templates" and not row.name:find "%..*%." then look(env[row.name:match "[^.]+$"], row.name) end
			look(env.require(row.name), "require " .. row.name)
		end
		for _, name in ipairs { "string", "table", "math", "utf8", "os", "args", "cjson" } do
			look(name == "cjson" and env.require(name) or env[name], name)
		end
		look(env.getmetatable "", "getmetatable ''")
		look(env.json.list {}, "json.list {}")
		assert.is_true(count > 30, count)
	end)

	it("is handed copies, and nothing behind their metatables", function()
		local inner = { list = { 1 } }
		local facts = setmetatable({ now = 1, me = setmetatable({}, { __index = inner }) }, { __index = inner })
		local p = assert(load("return { discover = static { '127.0.0.2', self = '127.0.0.2' }, decide = function(f)\n"
			.. "assert(not f.list and not f.me.list and not getmetatable(f))\nf.me.x = 1\n"
			.. "return { action = 'wait', reason = 'x' } end }"))
		assert(policy.decide(p, facts))
		assert.same({ { 1 }, nil }, { inner.list, rawget(facts.me, "x") })
	end)

	-- What is done by the table that a file returns, by what stands behind it, and by templates that are loaded for it.
	local behind = {
		["__pairs of the file's table"] = "return setmetatable({ discover = D }, { __pairs = function() PLANT() end })",
		["__index of the file's table"] = "return setmetatable({ discover = D }, { __index = function() PLANT() end })",
		["__pairs of a table in it"] = "return { discover = D, etcd = setmetatable({}, { __pairs = function() PLANT() end }) }",
		["__len of a list in it"] = "return { discover = D, exec = setmetatable({ 'x' }, { __len = function() PLANT() end }) }",
		["__index of a marker"] = "return { discover = D, marker = setmetatable({}, { __index = function() PLANT() end }) }",
		["the top level of a template"] = "return { discover = D, output = { ['-'] = 'planter' } }",
	}
	for what, text in pairs(behind) do
		it("is not left by " .. what, function()
			local path = here:path "planted"
			local plant = ("fs.write(%q, 'x')"):format(path)
			here:write("templates/planter.lua", plant .. " return function() return '' end")
			load((text:gsub("PLANT%(%)", plant):gsub("discover = D", "discover = static { '127.0.0.2', self = '127.0.0.2' }")))
			assert.is_nil(fs.stat(path))
			text = text:gsub("PLANT%(%)", "while true do end"):gsub("= D", "= next")
			if not what:find "template" then load(text) end
		end)
	end

	it("cannot change what it has returned", function()
		local p = assert(load("local words, etcd = { 'etcd' }, { listen = { client = { 'http://127.0.0.2:1' } } }\n"
			.. "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, exec = words, etcd = etcd, decide = function()\n"
			.. "words[1], etcd.listen.client[1] = 7, {}\nreturn { action = 'wait', reason = 'x' } end }"))
		assert(policy.decide(p, {}))
		assert.same({ "etcd", "http://127.0.0.2:1" }, { p.exec[1], p.etcd.listen.client[1] })
	end)

	it("calls, lists and indexes a library as if it were its own", function()
		assert(load([[
			local n = 0
			for name, f in pairs(string) do n = n + 1 assert(type(name) == "string" and f) end
			assert(n > 10 and string.format == string.format and aws.s3 == aws.s3 and ("x"):rep(2) == "xx")
			local t = setmetatable({}, { __index = { a = 1 } })
			assert(t.a == 1 and getmetatable(t).__index.a == 1 and #args == 2 and args[2] == "y")
			assert(require "string".format == string.format and require "cjson".encode { 1 } == "[1]")
		]] .. REST, { args = { "x", "y" } }))
	end)

	for text, wanted in pairs {
		["print 'x'"] = 'unknown name "print"; stdout is reserved for the command\'s results; use log.info',
			["x = 1"] = 'cannot assign global "x"; declare it with `local x`',
		["local x = staitc {}"] = 'unknown name "staitc"; did you mean static?',
		["local x = tonubmer '1'"] = 'unknown name "tonubmer"; did you mean tonumber?',
	} do
		it("is told what is wrong with " .. text, function()
			local _, why = load(text .. REST)
			assert.truthy(why:find("p.lua:1: " .. wanted, 1, true), why)
		end)
	end

	it("has what --set gave, and the clock", function()
		assert(load("assert(args.name == 'a' and args[1] == 'x' and not args.other and os.time() > 0 and os.date '%Y')" .. REST,
			{ args = { "x", name = "a" } }))
	end)

	it("gets its own file whatever the program calls its modules", function()
		here:write("config.lua", "return 'mine'")
		assert(load("assert(require 'config' == 'mine')" .. REST))
	end)

	it("names both where a file of its own has the name of a library", function()
		here:write("json.lua", "return {}")
		for _, use in ipairs { "require 'json'", "json.encode(1)" } do
			local _, why = load(use .. REST)
			assert.truthy(why:find(here:path "json.lua" .. ' has the same name as the built-in library "json"', 1, true), why)
		end
	end)

	it("can have the name of a library that it uses, however its path is written", function()
		local path = here:write("xml.lua", "assert(xml.decode and require 'xml'.decode)" .. REST)
		for _, arguments in ipairs { { "xml.lua" }, { "./xml.lua" }, { path }, { path, "--path", "." } } do
			local result = require("spec.support.scripts").run_in(here.dir, "check", table.unpack(arguments))
			assert.equal(0, result.status, result.stderr)
		end
	end)

	local both = {
		{ "policies/static.lua", "static {}", "the built-in providers.static", "policies.static" },
		{ "registrars/hetzner.lua", "hetzner.labels {}", "the built-in providers.hetzner", "registrars.hetzner" },
		{ "providers/json.lua", "json.encode(1)", 'the library "json"', "providers.json" },
	}
	for _, case in ipairs(both) do
		it("names both where a name could be ours and the file " .. case[1], function()
			local path = here:write(case[1], "return function() return 'mine' end")
			local _, why = load("local x = " .. case[2] .. REST)
			assert.truthy(why:find(("p.lua:1: ambiguous name: %q is both %s and %s; write require"):format(case[2]:match "^%w+", case[3], path), 1,
				true), why)
			assert(load(("assert(require %q() == 'mine')\nreturn { discover = require 'providers.static' { '127.0.0.2' } }")
				:format(case[4])))
		end)
	end

	local replaced = {
		{ "providers/static", "return true", "it returned a boolean" },
		{ "providers/static", "return 7", "the built-in providers.static must return a function" },
		{ "providers/static", "return {}", "it returned a table" }, { "providers/static", "", "it returned nothing" },
		{ "policies/steady", "return 'x'", "the built-in policies.steady" },
		{ "policies/steady", "return function() return function() end end", "policies.steady, so it must return a callable table with a `decide` function" },
		{ "policies/steady", "return setmetatable({ decide = 1 }, { __call = error })", "`decide` function, but `decide` is 1" },
		{ "templates/env", "return {}", "the built-in templates.env must return a function" },
		{ "registrars/mine", "return 7", "the module registrars.mine must return a function or a table of functions" },
	}
	for _, case in ipairs(replaced) do
		it(("names file and kind of %s.lua: %s"):format(case[1], case[2]), function()
			local path = here:write(case[1] .. ".lua", case[2])
			local _, why, code = load((case[1] == "registrars/mine" and "local x = mine {}" or "") .. REST)
			assert.equal("usage", code)
			assert.truthy(why:find(path, 1, true), why)
			assert.truthy(why:find(case[3], 1, true), why)
		end)
	end

	it("names the file of a maker that returns nothing, since its key would be missing without a word", function()
		local path = here:write("stores/file.lua", "return function() end")
		local _, why, code = load("local marker = file { path = '/m' }" .. REST)
		assert.equal("usage", code)
		assert.truthy(why:find("the function in " .. path .. " returned nothing", 1, true), why)
	end)

	-- What only computes ------------------------------------------------------------------------

	local effects = {
		{ "fs.write('%s', 'x')", "fs.write" }, { "fs.create('%s', 'x')", "fs.create" }, { "fs.mkdir '%s'", "fs.mkdir" },
		{ "fs.rename('%s', '%s2')", "fs.rename" }, { "fs.remove '%s'", "fs.remove" }, { "fs.lock '%s'", "fs.lock" },
		{ "http.request { url = 'http://127.0.0.1:1/%s' }", "http.request" }, { "task.sleep(0) local _ = '%s'", "task.sleep" },
		{ "task.spawn(fs.write, '%s', 'x')", "task.spawn" }, { "command { 'touch', '%s' } ()", "proc.run" },
		{ "pcall(fs.write, '%s', 'x') error 'fs.write'", "fs.write" }, { "aws.request { service = 'ec2', action = '%s' }", "" },
	}
	for _, case in ipairs(effects) do
		local act = case[1]:gsub("%%s", "")

		it("is loaded without " .. act, function()
			local path = here:path "planted"
			local p, why = load(case[1]:gsub("%%s", path) .. REST)
			assert.is_nil(p)
			assert.truthy(why:find(case[2], 1, true) and why:find("p.lua", 1, true), why)
			assert.is_nil(fs.stat(path))
		end)

		it("decides, names and renders without " .. act, function()
			local path = here:path "planted"
			local body = case[1]:gsub("%%s", path)
			local p = assert(load(("return { discover = static { '127.0.0.2', self = '127.0.0.2' }, decide = function() %s end, "
				.. "output = { ['-'] = function() %s end }, exec = function() %s end }"):format(body, body, body)))
			local _, why, code = policy.decide(p, { now = 1 })
			assert.equal("usage", code)
			assert.truthy(why:find(case[2], 1, true) and why:find("p.lua", 1, true), why)
			_, why = template.render(p.output[1].template, { env = {}, pairs = {}, endpoints = {} })
			assert.truthy(why:find(case[2], 1, true), why)
			assert.is_nil(fs.stat(path))
		end)
	end

	local endless = {
		"while true do end", "while true do pcall(function() while true do end end) end",
		"xpcall(function() while true do end end, function() while true do end end)",
		"local x <close> = setmetatable({}, { __close = function() while true do end end }) error 'x'",
	}
	for _, body in ipairs(endless) do
		it("is stopped in " .. body, function()
			local env = sandbox.make {}
			local f = assert(_G.load(body, "=p", "t", env))
			local fine, why = require "core.task".guard(0.05, f)
			assert.is_false(fine)
			assert.truthy(why:find("stopped after", 1, true), why)
		end)
	end

	it("has an xpcall", function()
		assert(load("local ok, why, more = xpcall(function(a) error(a, 0) end, function(e) return e .. '!', 7 end, 'x')\n"
			.. "assert(ok == false and why == 'x!' and more == 7 and select('#', xpcall(select, error, 2, 1, nil, nil)) == 3)" .. REST))
	end)

	it("says what to do instead, and where", function()
		local p = assert(load("return { discover = static { '127.0.0.2', self = '127.0.0.2' },\n"
			.. "decide = function() fs.write('/x', '') end }"))
		local _, why = policy.decide(p, {})
		assert.truthy(why:find("p.lua:2: fs.write is not allowed in decide (", 1, true), why)
		assert.truthy(why:find("move the call to the policy's `discover`, `approve`, `register` or `on`", 1, true), why)
	end)

	it("may read local files while it is loaded, and its provider may do anything", function()
		local path = here:path "seen"
		local p = assert(load(("assert(fs.stat '%s' and fs.list '%s')\nreturn { discover = function() task.sleep(0) "
			.. "return fs.write('%s', 'x') end }"):format(here.dir, here.dir, path)))
		assert(p.discover())
		assert.equal("x", fs.read(path))
	end)

	-- --set -------------------------------------------------------------------------------------

	local given = {
		{ "local x = args.name", { nmae = "a" }, "--set nmae: nothing in the policy reads args.nmae; did you mean name?" },
		{ "local f = function() return args.name end", { name = "a" } }, { "local x = args.name", { name = "a" } },
		{ "for k, v in pairs(args) do local _ = k, v end", { x = "1" } }, { "-- args.x", { x = "1" }, "--set x: nothing" },
		{ "", { ["a b"] = "1" }, "--set a b: nothing" }, { "local f = function() return args.list end", { lits = "1" }, "did you mean list?" },
		{ "local x = args['na' .. 'me']", { name = "a" } },
		{ "local x = args['na' .. 'me']", { nmae = "a" }, "did you mean name?" },
	}
	for _, case in ipairs(given) do
		it("has what --set gave and nothing reads told, in " .. case[1], function()
			assert(load(case[1] .. REST, { args = case[2] }))
			local said = sandbox.unread()
			if not case[3] then assert.same({}, said) return end
			assert.equal(1, #said)
			assert.truthy(said[1]:find(case[3], 1, true), said[1])
		end)
	end
end)

-- Policies written for the first release keep working, or get an error that names the replacement.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

describe("a policy of the first release", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- Runs a command on a one-node policy that starts with `code`, in which FILE is a path that does not exist yet.
	local function execute(command, code, ...)
		local path = here:write("policy.lua", ([[local FILE = %q %s
			return { discover = static { "127.0.0.2", self = "127.0.0.2" }, decide = function() return { action = "standby", reason = "x" } end,
				etcd = { data_dir = %q, version = "3.5.0", client_port = 9, peer_port = 10 } }
		]]):format(here:path "file", code, here:path "data"))
		return assert(proc.run { BINARY, command, path, timeout = 60, ... })
	end

	for _, code in ipairs {
		"assert(select(2, task.guard(1, tostring, 7)) == '7' and not task.guard(0.01, function() while true do end end))",
		"assert(task.pending().children == 0)",
		"local c = require 'core.crypto' assert(c.hex(c.sha256 ''):find '^e3b0c442')",
		"assert(require 'core.proc'.pid() > 0)",
		"assert(require 'core.json'.encode { 1 } == '[1]' and require 'core.fs'.stat '/' and require 'core.task'.now())",
		"function string.trim(s) return s:match '^%s*(.-)%s*$' end assert((' a '):trim() == 'a' and string.trim ' b' == 'b')",
		"getmetatable('').__index.twice = function(s) return s .. s end assert(('a'):twice() == 'aa')",
		"function table.first(t) return t[1] end math.tau, os.name, json.x = 6, 1, 2 assert(table.first { math.tau } == 6)",
		"math.randomseed(7) local n = math.random(1 << 40) math.randomseed(7) assert(math.random(1 << 40) == n)",
		"assert(template.shell 'a' == \"'a'\")",
	} do
		it("can use " .. code, function()
			local result = execute("check", code)
			assert.equal(0, result.status, result.stderr)
		end)
	end

	it("can set the log level", function()
		assert.matches("debug: hello", execute("check", "log.setup { level = 'debug' } log.debug 'hello'").stderr)
	end)

	for _, code in ipairs {
		"assert(fs.write(FILE, ''))", "assert(task.guard(1, fs.write, FILE, ''))", "require 'core.proc'.run { 'touch', FILE }",
	} do
		it("runs " .. code .. " at the top level, except under check, plan and render", function()
			for _, command in ipairs { "check", "plan", "render" } do
				local result = execute(command, code)
				assert.equal(2, result.status)
				assert.matches("not allowed in the top level of .*policy.lua.*discover", result.stderr)
				assert.is_nil(fs.stat(here:path "file"))
			end
			local result = execute("run", code)
			assert.equal(0, result.status, result.stderr)
			assert.truthy(fs.stat(here:path "file"))
		end)
	end

	it("has its side effects once when it also has an error", function()
		local result = execute("run", "fs.append(FILE, 'x') static { prot = 1 }")
		assert.same({ 2, "x" }, { result.status, fs.read(here:path "file") })
		assert.matches("unknown option prot", result.stderr)
		assert.not_matches("not allowed", result.stderr)
	end)

	it("observes a signal, which still ends the command", function()
		local result = execute("run", [[
			task.spawn(function() log.info("saw " .. select(2, task.signal())) end)
			task.sleep(0)
			require "core.proc".run { "sh", "-c", "kill -TERM $PPID" }
			task.event():wait()]])
		assert.equal(143, result.status, result.stderr)
		assert.matches("saw TERM", result.stderr)
	end)

	it("does not change the built-in scripts through rawset", function()
		local result = execute("render", "rawset(json, 'encode', error) rawset(table, 'move', error)", "--output", "-=json")
		assert.equal(0, result.status, result.stderr)
		assert.matches('"name":', result.stdout)
	end)

	it("does not show its string functions to the engine", function()
		require "config.libraries".get "string".added_by_policy = tostring
		assert.equal(tostring, load("return ('').added_by_policy", "@policy.lua")())
		assert.is_nil(load("return ('').added_by_policy", "@lua/reconcile/boot.lua")())
	end)

	it("gets the stub that a spec puts in package.loaded", function()
		finally(function() package.loaded["providers.command"] = nil end)
		local path = here:write("p.lua", "return { discover = command { 'true' } }")
		package.loaded["providers.command"] = function() return next end
		assert.equal(next, assert(require "config.load".load(path)).discover)
	end)

	for code, replacement in pairs {
		["require 'core.proc'.exec { 'true' }"] = "policy key `exec`", ["require 'core.gate'"] = "sdk.plan",
		["require 'core.etcd'"] = "ids.hex", ["require 'aws.request'"] = "sdk.aws", ["require 'io'"] = "sdk.subprocess",
		["string.format = tostring"] = "local variable", ["setmetatable({}, { __gc = tostring })"] = "<close>",
	} do
		it("is told the replacement for " .. code, function()
			local result = execute("run", code)
			assert.equal(2, result.status)
			assert.matches(replacement, result.stderr, 1, true)
		end)
	end
end)

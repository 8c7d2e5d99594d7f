-- main.c: how the binary starts, where modules come from, how it ends.
-- SPDX-License-Identifier: MIT
local fs, proc = require "core.fs", require "core.proc"
local listener = dofile "spec/core/listener.lua"

describe("the binary", function()
	local directory, binary

	setup(function()
		directory = listener.directory()
		binary = listener.binary()
	end)
	teardown(function() listener.forget(directory) end)

	local function lua(text, ...)
		local file = directory .. "/script.lua"
		assert(fs.write(file, text))
		return assert(proc.run { binary, "lua", file, ... })
	end

	it("tells its version", function()
		local r = assert(proc.run { binary, "version" })
		assert.matches("^etcd%-bootstrap %d+%.%d+%.%d+\n$", (r.stdout:gsub("%+dev\n", "\n")))
		assert.equal(0, r.status)
	end)

	it("lists the linked libraries with version --json", function()
		local report = assert(require "core.json".decode(proc.run({ binary, "version", "--json" }).stdout))
		assert.equal(proc.version(), report.version)
		for name in ("c-ares libcurl libxml2 libyaml libzstd lua lua-cjson nghttp2 openssl"):gmatch "%S+" do
			assert.matches("^%d+%.%d+%.%d+", report.libraries[name] or name)
		end
		assert.matches("^%d+%.%d+", report.libraries.glibc or report.libraries.musl)
	end)

	it("gives a file its arguments, and ends with 0", function()
		local r = lua("print(arg[0], arg[1], #arg, arg[-1], ...)", "a b", "c")
		assert.equal(directory .. "/script.lua\ta b\t2\tlua\ta b\tc\n", r.stdout)
		assert.equal(0, r.status)
	end)

	it("gives a file the libraries of the prompt, as globals and as modules", function()
		local r = lua [[print(json.encode { 1 }, require "http" == http, type(aws.request),
			steady.decide(testing.facts { me = "a", machines = { a = "live" } }).action, undefined)]]
		assert.equal("[1]\ttrue\tfunction\tclaim\tnil\n", r.stdout .. r.stderr)
	end)

	it("leaves a file its own globals, even if a library has the same name", function()
		assert.equal("mine\n", lua("#!/bin/true\nnames = names or 'mine' print(names)").stdout)
	end)

	it("names Lua's operator for another language's in a file", function()
		assert.matches("script.lua:1: write ~= instead of != in Lua", lua("print(1 != 2)").stderr, 1, true)
	end)

	it("prints what was not caught with a traceback, and ends with 1", function()
		local r = lua "local function f() error 'broken' end f()"
		assert.matches("^etcd%-bootstrap: error: .*script.lua:1: broken\nstack traceback:\n", r.stderr)
		assert.same({ 1, "" }, { r.status, r.stdout })
		assert.matches("error: .*script.lua:1: unexpected symbol", lua("x = = 1").stderr)
		assert.matches("cannot open /none/such", proc.run({ binary, "lua", "/none/such" }).stderr, 1, true)
	end)

	it("says so when the system refuses what is basic", function()
		local r = assert(proc.run { "sh", "-c", "ulimit -n 4; exec " .. binary .. " help",
			env = { ASAN_OPTIONS = "detect_leaks=0" } }) -- that check wants descriptors
		assert.equal(111, r.status)
		assert.matches("^etcd%-bootstrap: error: ", r.stderr)
	end)

	it("starts without standard descriptors", function()
		local file = directory .. "/script.lua"
		local written = directory .. "/written"
		assert(fs.write(file, ("io.open(%q, 'w'):write('kept'):close() print 'lost'"):format(written)))
		assert.equal(0, proc.run({ "sh", "-c", ("exec %s lua %s <&- >&- 2>&-"):format(binary, file) }).status)
		assert.equal("kept", fs.read(written))
	end)

	it("finds embedded modules under their true names and lines", function()
		local r = lua [[
			package.path = ""
			local task = require "util.task"
			print(debug.getinfo(task.map, "S").source)
			local n = 0
			for line in io.lines "lua/util/task.lua" do
				n = n + 1
				if line:find "^function task.map" then break end
			end
			print(debug.getinfo(task.map, "S").linedefined == n)
		]]
		assert.equal("@lua/util/task.lua\ntrue\n", r.stdout)
	end)

	-- What `etcd-bootstrap help` says, and in which form it loads lua/cli/main.lua, with otherlua.c compiled so.
	local function help_beside(defined)
		local library = directory .. "/otherlua.so"
		assert(os.execute(("cc -std=c2x -D_GNU_SOURCE -shared -fPIC %s -o %s spec/core/otherlua.c $(pkg-config --cflags lua5.4)")
			:format(defined, library)))
		local r = assert(proc.run { binary, "help",
			env = { LD_PRELOAD = library, ASAN_OPTIONS = "verify_asan_link_order=0:detect_leaks=0" } })
		return r.stdout, r.stderr:match "lua/cli/main%.lua: (%w+)"
	end

	it("loads bytecode, and the source beside another patch release of Lua #dynamic", function()
		local usual, form = help_beside ""
		assert.equal("bytecode", form)
		local other, fallen_back = help_beside "-DRELEASE='\"5.4.99\"'"
		assert.same({ usual, "source" }, { other, fallen_back })
	end)

	it("loads neither what asks AWS nor registrars nor the diagnosis for a start", function()
		local r = lua [[
			package.path = ""
			require "cli.commands.run"
			assert(require "config.load".load "examples/asg.lua")
			for name in pairs(package.loaded) do print(name .. ";") end
		]]
		assert.matches("sdk.aws;", r.stdout, 1, true)
		for _, module in ipairs { "cloud.aws.instances", "cloud.aws.metadata", "reconcile.registration", "sdk.dns", "diagnose.findings", "diagnose.report" } do
			assert.is_nil(r.stdout:find(module .. ";", 1, true), module)
		end
	end)

	it("prefers the working copy when a file is run, and nothing but itself otherwise", function()
		assert(fs.write(directory .. "/task.lua", "return 'working copy'"))
		local path = { LUA_PATH = directory .. "/?.lua", LUA_PATH_5_4 = directory .. "/?.lua" }
		local file = directory .. "/which.lua"
		assert(fs.write(file, "print((require 'task'))"))
		assert.equal("working copy\n", proc.run({ binary, "lua", file, env = path }).stdout)
		assert(fs.write(directory .. "/cli.lua", "error 'a cli from elsewhere'"))
		local r = proc.run { binary, "help", env = path }
		assert.equal(0, r.status)
		assert.equal("", r.stderr)
	end)
end)

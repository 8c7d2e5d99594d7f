-- tools_spec.lua - what tools/test makes of the caller's shell, the Makefile of its BUILD, and tools/rooms.lua of rooms.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local OURS = { AWS_EC2_METADATA_SERVICE_ENDPOINT = true, ETCD_BOOTSTRAP = true, ETCD_BOOTSTRAP_CACHE = true,
	ETCD_BOOTSTRAP_JOB = true }

describe("under tools/test", function()
	it("no spec can ask a real metadata service, or find the caller's keys and etcd", function()
		if not os.getenv "TALLY" then pending "not run by tools/test" end
		assert.equal("http://127.0.0.1:9", os.getenv "AWS_EC2_METADATA_SERVICE_ENDPOINT")
		local file <close> = assert(io.open "/proc/self/environ")
		for name in file:read "a":gmatch "([%w_]+)=[^%z]*" do
			local theirs = name:find "^AWS_" or name:find "^ETCD_" or name:find "^ETCDCTL_"
			assert.truthy(OURS[name] or not theirs, name)
		end
	end)
end)

describe("tools/bench/run", function()
	it("measures with files that are there", function()
		local file <close> = assert(io.open "tools/bench/run")
		local text, named = file:read "a", {}
		for name in text:gmatch "tools/bench/[%w_]+%.%l+" do named[name] = true end
		for name in text:gmatch "%f[%w]compile (%l+)" do named["tools/bench/" .. name .. ".c"] = true end
		for name in pairs(named) do assert.truthy(fs.stat(name), name) end
		assert.truthy(named["tools/bench/turns.c"] and named["tools/bench/start.lua"])
	end)
end)

describe("make", function()
	it("calls an object by one name however BUILD is written, so that a changed header is heeded", function()
		local function rules(build)
			local result = assert(proc.run { "make", "-n", "-B", "BUILD=" .. build, timeout = 60 })
			assert.equal(0, result.status, result.stderr)
			return result.stdout
		end
		local here = assert(proc.run { "pwd", "-P", timeout = 10 }).stdout:gsub("%s+$", "")
		assert.truthy(rules("build"):find("-o build/gate/gate.o src/gate/gate.c", 1, true))
		assert.equal(rules "build", rules(here .. "/build"))
		assert.equal(rules "build", rules "./build/")
	end)
end)

describe("tools/rooms.lua", function()
	local here, rooms

	before_each(function()
		here = scratch.new()
		rooms = assert(proc.run { "pwd", "-P", timeout = 10 }).stdout:gsub("%s+$", "") .. "/tools/rooms.lua"
		here:write("README.md", "\n| 1 | `low/` | |\n| 2 | `high/` | |\n")
		here:write("lua/low/a.lua", "return 1")
		here:write("lua/high/b.lua", "return require 'low.a'")
	end)
	after_each(function() here:remove() end)

	local function said()
		local result = assert(proc.run { "sh", "-c", 'cd "$1" && exec lua5.4 "$2"', "sh", here.dir, rooms, timeout = 10 })
		return result.stdout, result.status
	end

	it("has nothing to say of a house in order", function() assert.same({ "", 0 }, { said() }) end)

	for text, wanted in pairs {
		['return require "high.b"'] = "low.x (floor 1) requires high.b (floor 2)",
		["return require('high.b')"] = "low.x (floor 1) requires high.b (floor 2)",
		["return later [[high.b]]"] = "low.x (floor 1) requires high.b (floor 2)",
		['return require "low.x"'] = "low.x requires itself", ['return require "low.y"'] = "there is no such file",
	} do
		it("finds what is wrong with " .. text, function()
			here:write("lua/low/x.lua", text)
			local out, status = said()
			assert.equal(1, status)
			assert.truthy(out:find(wanted, 1, true), out)
		end)
	end

	it("finds a room without a row, and a folder with eleven files", function()
		here:write("lua/attic/x.lua", "")
		for i = 1, 10 do here:write(("lua/low/a%d.lua"):format(i), "") end
		local out = said()
		assert.truthy(out:find("lua/attic/x.lua: the table of rooms in README.md has no row for it", 1, true), out)
		assert.truthy(out:find("lua/low/ has more than 10 files", 1, true), out)
	end)
end)

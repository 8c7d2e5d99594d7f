-- tools_spec.lua - what tools/test makes of the caller's shell, and the Makefile of its BUILD.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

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

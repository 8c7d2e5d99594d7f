-- tools/layers.lua, on small source trees.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("tools/layers.lua", function()
	local here

	before_each(function()
		here = scratch.new()
		here:write("lua/types.lua", "function fs.read() end")
		here:write("lua/util/a.lua", "return require 'core.fs' -- not require 'cli.main'")
		here:write("lua/sdk/cloud.lua", "return require 'sdk.cloud.private'")
		here:write("lua/sdk/cloud/private.lua", "return require 'util.a'")
		here:write("lua/providers/cloud.lua", "return require 'sdk.cloud', require 'log', pairs")
	end)
	after_each(function() here:remove() end)

	local function check()
		local result = assert(proc.run { "sh", "-c", 'cd "$1" && exec lua5.4 "$OLDPWD/tools/layers.lua"', "sh", here.dir, timeout = 30 })
		return result.stdout, result.status
	end

	it("accepts a tree that follows the rules", function() assert.same({ "", 0 }, { check() }) end)

	for _, case in ipairs {
		{ "util", 'require "sdk.cloud"', "sdk is not below util" },
		{ "util", "require('sdk.cloud')", "sdk is not below util" },
		{ "util", "lazy [[sdk.cloud]]", "sdk is not below util" },
		{ "util", 'require "util.x"', "cycle: util.x -> util.x" },
		{ "util", 'later "util.y"', "util.y, which does not exist" },
		{ "cli", 'require "providers.cloud"', "editable script providers.cloud" },
		{ "cli", "guard.bypass(store)", "guard.bypass, which is private to standing" },
		{ "attic", "1", "attic has no layer" },
		{ "policies", 'require "core.gate"', "core.gate, which is not in the public API" },
		{ "policies/rules", 'require "util.a"', "util.a, which is not in the public API" },
		{ "providers", 'require "sdk.cloud.private"', "sdk.cloud.private, which is not in the public API" },
		{ "stores", "function() return io.open 'x' end", "x.lua:1: uses the global io" },
	} do
		it(("rejects %s in %s"):format(case[2], case[1]), function()
			here:write("lua/" .. case[1] .. "/x.lua", "return " .. case[2])
			local output, status = check()
			assert.equal(1, status)
			assert.matches(case[3], output, 1, true)
		end)
	end

	local IMPORTS = 'local fs = require "core.fs"\nlocal b = lazy "util.b" -- comment\n'

	for code, patched in pairs {
		["fs.read = print"] = "core.fs.read", ["function b.run() end"] = "util.b.run", ["os.getenv = print"] = "os.getenv",
		["if b then b.run, b.count = print, 1 end"] = "util.b.run", ["b.count = 1"] = false,
		["return { fs.read, limit = 1 }, fs.read == b.run"] = false, ["b.cache.run, b.fs.read = 1, 2"] = false,
	} do
		it(("%s %s"):format(patched and "rejects, outside the test kit," or "accepts", code), function()
			here:write("lua/util/b.lua", "local b = {}\nfunction b.run() end\nreturn b")
			here:write("lua/testing/x.lua", IMPORTS .. code)
			here:write("lua/cli/x.lua", IMPORTS .. code)
			assert.equal(patched and ("lua/cli/x.lua: replaces %s; use an observer or core.seam\n"):format(patched) or "", (check()))
		end)
	end
end)

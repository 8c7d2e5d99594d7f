-- Every built-in script works as an exported copy: in its own specs, and on a real cluster.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"
local shipped = require "config.shipped"
local world = require "spec.integration.world"

describe("exported scripts", function()
	local copies
	before_each(function()
		copies = scratch.new()
		scripts.export_all(copies.dir)
	end)
	after_each(function() copies:remove() end)

	for _, kind in ipairs(shipped.kinds) do
		it("pass the specs in spec/" .. kind, function()
			local files = assert(proc.run { "find", "spec/" .. kind, "-name", "*_spec.lua" }).stdout
			assert.not_equal("", files)
			local skipped
			for file in files:gmatch "[^\n]+" do
				local result = assert(proc.run {
					scripts.binary, "lua", arg[0], "--ignore-lua", "--helper=spec/support/only_copies.lua", file,
					env = { EXPORTED_SCRIPTS = copies.dir }, timeout = 600,
				})
				assert.equal(0, result.status, file .. "\n" .. result.stdout .. result.stderr)
				if not result.stdout:find "/ 0 pending" then skipped = file end
			end
			if skipped then pending(skipped .. " skipped a test") end
		end)
	end

	world.it("bootstrap a cluster and replace a member", function(w)
		for name in pairs(shipped.names) do
			local file = name:gsub("%.", "/") .. ".lua"
			copies:write(file, ("log.info 'loaded the copy of %s' %s"):format(name, fs.read(copies:path(file))))
		end
		w:list { "a", "b", "c" }
		w:boot_all("a b c", { "--path", copies.dir })
		local cluster = w:converge "a b c"
		w:must_put("a", "key", "value")
		w:kill "c"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		local replacement = w:boot("d", { "--path", copies.dir, "--record", copies:path "recording" })
		world.invariant(assert.equal, cluster, w:converge "a b d")
		w:must_get("d", "key", "value")
		for _, name in ipairs { "providers.static", "policies.steady", "policies.rules.eviction", "templates.env" } do
			assert.matches("loaded the copy of " .. name, replacement:log(), 1, true)
		end
		local replay = scripts.run_in(".", "plan", "--replay", copies:path "recording")
		assert.equal(0, replay.status, replay.stderr)
		assert.matches("loaded the copy of policies.rules.eviction", replay.stderr, 1, true)
	end)

	world.it("are reloaded on SIGHUP, unless one is broken", function(w)
		local rule = "policies/rules/eviction.lua"
		local original = fs.read(copies:path(rule))
		w:list { "a" }
		local supervisor = w:boot("a", { "--path", copies.dir, verb = "supervise", policy = { keep = "{ listen = false }" },
			prelude = "assert(require 'sdk.subprocess'.run { 'true' })\n" })
		w:converge "a"
		copies:write(rule, "return {")
		supervisor:kill "HUP"
		supervisor:says "keeping the current policy: cannot load policies.rules.eviction"
		copies:write(rule, "log.info 'edited rule' " .. original)
		supervisor:kill "HUP"
		supervisor:says "policy reloaded"
		assert.matches("edited rule", supervisor:log(), 1, true)
		w:must_put("a", "key", "value")
		w:stop "a"
	end)

	world.it("start intact data when they are broken", function(w)
		w:founded "a"
		w:must_put("a", "key", "value")
		for file, text in pairs {
			["policies/rules/eviction.lua"] = "return {",
			["policies/rules/data.lua"] = "error 'broken'",
			["providers/static.lua"] = "return function() return function() error 'broken' end end",
		} do
			local original = fs.read(copies:path(file))
			copies:write(file, text)
			w:stop "a"
			w:boot("a", { "--path", copies.dir })
			w:must_get("a", "key", "value")
			copies:write(file, original)
		end
	end)
end)

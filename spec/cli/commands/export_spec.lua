-- `export`, and how `modules`, `check` and a reload treat the copies.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local modules = require "config.modules"
local policy_file = require "cli.policy_file"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"
local shipped = require "config.shipped"
local testing = require "testing.kit"

local ONE_DEAD = { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" }, members = { "a", "b", "c" } }
local POLICY = "return { discover = static { '127.0.0.2', self = '127.0.0.2' } }"

describe("export", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
	end)

	local function run(...) return scripts.run_in(here.dir, ...) end

	it("writes every script byte for byte, and each copy loads", function()
		scripts.export_all(here.dir)
		for _, kind in ipairs(shipped.kinds) do
			local diff = assert(proc.run { "diff", "-r", "lua/" .. kind, here:path(kind) })
			assert.equal(0, diff.status, diff.stdout)
		end
		local requires = {}
		for name in pairs(shipped.names) do requires[#requires + 1] = ("require %q\n"):format(name) end
		local result = run("check", here:write("policy.lua", table.concat(requires) .. POLICY))
		assert.equal(0, result.status, result.stderr)
	end)

	it("defaults to the current directory and never overwrites", function()
		assert.equal("./providers/hetzner.lua\n", run("export", "providers.hetzner").stdout)
		local path = here:write("providers/hetzner.lua", "edited")
		local result = run("export", "providers.hetzner", ".")
		assert.same({ 2, "edited" }, { result.status, fs.read(path) })
		assert.matches("providers/hetzner.lua already exists", result.stderr, 1, true)
	end)

	for name, hint in pairs {
		["providers.hetzer"] = "providers.hetzner?", hetzner = "providers.hetzner?", ["templates/env.lua"] = "templates.env?",
		eviction = "policies.rules.eviction?", ["reconcile.reconcile"] = "etcd-bootstrap modules",
	} do
		it("rejects " .. name .. " with a hint", function()
			local result = run("export", name)
			assert.same({ 2, {} }, { result.status, fs.list(here.dir) })
			assert.matches(hint, result.stderr, 1, true)
		end)
	end

	it("reports a missing name and an unusable directory", function()
		assert.equal(2, run("export").status)
		local result = run("export", "templates.env", here:write("file", ""))
		assert.equal(1, result.status)
		assert.matches(here:path "file", result.stderr, 1, true)
	end)

	it("lets modules tell edited copies from unedited ones", function()
		run("export", "policies.rules.eviction")
		here:write("templates/env.lua", "return tostring")
		here:write("providers/mine.lua", "return tostring")
		local listing = run("modules", "--path", ".").stdout
		for _, line in ipairs { "eviction.lua (same as built-in)\n", "env.lua (differs from built-in)\n", "mine.lua\n" } do
			assert.matches(line, listing, 1, true)
		end
	end)

	it("gives copies that report invalid options exactly as the built-in scripts do", function()
		scripts.export_all(here:path "copies")
		for name in pairs(shipped.names) do
			local global = not name:find "^templates" and name:match "^%l+%.([^.]+)$"
			for _, argument in ipairs(global and { "{\nmisspelled = 1 }", "(7)" } or {}) do
				local constructor = ({ aws = "aws.asg", hetzner = "hetzner.labels" })[global] or global
				here:write("policy.lua", ("local _ = %s %s\n%s"):format(constructor, argument, POLICY))
				assert.equal(run("check", "policy.lua").stderr, run("check", "policy.lua", "--path", "copies").stderr)
			end
		end
	end)

	it("keeps built-in scripts working beside a user's file that has a library's name", function()
		here:write("json.lua", "error 'not the library'")
		assert.equal(0, run("render", here:write("policy.lua", POLICY), "--output", "-=json").status)
	end)

	it("loads the policy despite an endless loop in a rule, and recovers when the file is deleted", function()
		local guarded = require "script.guarded"
		local limit = guarded.CPU_LIMIT
		finally(function() guarded.CPU_LIMIT = limit end)
		guarded.CPU_LIMIT = 0.05
		local options = { policy = here:write("policy.lua", POLICY) }
		local rule = here:write("policies/rules/eviction.lua", "while true do end")
		local logged = scratch.logged(function() assert(policy_file.load(options)) end)
		assert.matches("^error: cannot load policies.rules.eviction", logged[1])
		assert(fs.remove(rule))
		assert.equal("remove", assert(policy_file.reload(options)).decide(testing.facts(ONE_DEAD)).action)
	end)

	for _, broken in ipairs { "return {", "return 7", "return {}", "require 'core.gate'" } do
		it("lets check and a reload reject the eviction rule " .. broken, function()
			local options = { policy = here:write("policy.lua", POLICY) }
			local rule = "policies/rules/eviction.lua"
			here:write(rule, "return { evict = function() return { action = 'wait', reason = 'edited' } end }")
			local running = assert(policy_file.load(options))
			here:write(rule, broken)
			local result = run("check", "policy.lua")
			assert.equal(2, result.status)
			assert.matches(rule, result.stderr, 1, true)
			assert.matches(rule, select(2, policy_file.reload(options)), 1, true)

			local facts = testing.facts(ONE_DEAD)
			assert.equal("edited", running.decide(facts).reason)
			assert(fs.remove(here:path(rule)))
			assert.equal("remove", assert(policy_file.reload(options)).decide(facts).action)
		end)
	end
end)

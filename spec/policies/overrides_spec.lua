-- A file of rules can be replaced on its own, and a broken one never keeps intact data from starting.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local load = require "config.load"
local reconcile = require "reconcile.reconcile"
local scratch = require "spec.support.scratch"
local testing = require "testing"

local function facts(me, disk)
	return testing.facts { me = me, disk = disk, machines = { a = "live", b = "live", c = "dead", d = "live" },
		members = { "a", "b", "c" } }
end

describe("an override in policies/rules", function()
	local dir
	before_each(function() dir = scratch.new() end)
	after_each(function() dir:remove() end)

	local function policy_with(file, source, decide)
		local path = dir:write("policy.lua", ("return { discover = static { '10.0.0.1' }, decide = %s }"):format(decide))
		assert(fs.mkdir(path:match "^.*/" .. "policies/rules"))
		dir:write("policies/rules/" .. file .. ".lua", source)
		return path
	end

	for _, decide in ipairs { "nil", "steady { evict_after = 1 }", "function(f) return steady.decide(f) end" } do
		it("takes effect for its own policy only, with decide = " .. decide, function()
			local source = assert(fs.read "lua/policies/rules/eviction.lua"):gsub("return settings.evict_after", "return 7200")
			local before = testing.load "examples/static.lua"
			local edited = testing.load(policy_with("eviction", source, decide))
			assert.equal("wait", edited.decide(facts "d").action)
			local after = testing.load "examples/static.lua"
			assert.matches("grace period ends at 11:00:00", edited.decide(facts "d").reason)
			assert.same({ "remove", "remove" }, { before.decide(facts "d").action, after.decide(facts "d").action })
		end)
	end

	for file in ("data bootstrap join promotion eviction"):gmatch "%l+" do
		for fault, source in pairs {
			["a syntax error"] = "return {", ["a missing function"] = "return {}",
			["a runtime error"] = "return setmetatable({}, { __index = function() return function() error 'oops' end end })",
			["an invalid result"] = "return setmetatable({}, { __index = function() return function() return 1 end end })",
		} do
			it(("with %s in %s.lua is named, and intact data starts"):format(fault, file), function()
				local policy = assert(load.load(policy_with(file, source)))
				local mode = { propose = function(f) return load.decide(policy, f) end }
				local restart = assert(reconcile.judge(mode, facts("a", "member")))
				assert.same({ "start", true }, { restart.action, restart.final })
				local _, err, code = reconcile.judge(mode, facts "d")
				assert.equal("usage", code)
				assert.matches("policies.rules." .. file, err)
			end)
		end
	end
end)

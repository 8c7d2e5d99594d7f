-- An edited policies/rules/eviction.lua decides on real etcd: on the coordinator, under run, and in plan --explain.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local supervised = require "spec.integration.kept"
local world = require "spec.integration.world"

describe("an edited eviction rule", function()
	world.it("holds back an eviction until it is removed and the supervisors reload", function(w)
		local source, edits = world.read "lua/policies/rules/eviction.lua":gsub('plan.of%("remove", reason,',
			'plan.wait("needs approval: " .. reason,')
		assert.equal(1, edits)
		source = source:gsub("return settings.evict_after", "return -3600") -- due on first sight, however slow the pass
		local function rules(name) return w:machine(name).dir .. "/policies/rules" end
		for name in ("abcd"):gmatch "." do
			assert(fs.mkdir(rules(name)))
			world.write(rules(name) .. "/eviction.lua", source)
		end
		w.policy.decide = "steady { evict_after = 0 }"
		supervised.founded(w, "a b c")
		w:stop "c"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		supervised.says(w, { "a", "b" }, "needs approval: c (")
		local status, plan = w:ends("d", { verb = "plan", "--explain" })
		assert.equal(3, status)
		assert.matches("\nrow 14: [^\n]*: yes: wait\n.*needs approval", plan:stdout())
		w:boot "d":says "needs approval: c ("
		assert.equal("a b c", w:members "a".names)
		for name in ("ab"):gmatch "." do
			assert(fs.remove(rules(name) .. "/eviction.lua"))
			w.machines[name].run:kill "HUP"
		end
		w:converge "a b d"
		supervised.stop_all(w, "a b")
	end)
end)

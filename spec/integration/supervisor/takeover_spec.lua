-- takeover_spec.lua - commands that run beside a supervisor.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local takeover = require "operations.takeover"
local world = require "spec.integration.world"

local function leave(w, name, o)
	local run = w:beside(name, "leave", o)
	return run:exit(30), run:log()
end

describe("beside a supervisor", function()
	world.it("leave shrinks three members to one, also if it is killed or repeated", function(w)
		kept.founded(w, "a b c")
		w:must_put("a", "k", "v")
		local killed = w:beside("c", "leave", { policy = {
			on = 'function(event) if event.kind == "change" then log.info "holding" task.sleep(600) end end' } })
		killed:says("holding", 10)
		killed:kill "KILL"
		assert.equal(0, w.machines.c.run:exit(30))
		w:converge "a b"

		local leader = w:leader "a b"
		local survivor = kept.others("a b", leader)[1]
		assert.equal(0, leave(w, leader))
		assert.equal(0, w.machines[leader].run:exit(5))
		for _, name in ipairs { leader, "c" } do
			assert.equal(0, leave(w, name))
			assert.same({ true, {} }, { w:has_log(name), w:asides(name) })
		end
		w:converge(survivor)
		w:must_get(survivor, "k", "v")
		w:must_put(survivor, "k", "w")

		local etcd = kept.child(w, survivor)
		assert.equal(4, leave(w, survivor, { "--timeout", "1" }))
		w.machines[survivor].run:says "supervisor resumed"
		kept.keeper(w, survivor)
		assert.equal(etcd, kept.child(w, survivor))
		kept.stop_all(w, survivor)
	end)

	world.it("one command at a time holds the node, and etcd restarts after it", function(w)
		kept.founded(w, "a")
		local policy = { state_dir = w.machines.a.data .. ".state", etcd = {}, keep = { stop_timeout = 60 } }
		do
			local node <close> = assert(takeover.begin(policy, "test"))
			assert.is_true(kept.ready(w, "a"))
			assert.equal("conflict", select(3, takeover.begin(policy, "other")))
			assert(node:stop_etcd())
			w.machines.a.run:kill "HUP"
			w.machines.a.run:says "policy reloaded"
			assert.same({ 0, false, "pause" }, { kept.running(w), kept.ready(w, "a"), kept.status(w, "a").supervise.state })
		end
		kept.keeper(w, "a")

		local stale = policy.state_dir .. "/takeover.json"
		world.write(stale, '{"command":"leave","action":"exit"}')
		world.wait(function() return not world.read(stale) end, 20, "the request of a killed command is dropped")
		assert.is_true(kept.ready(w, "a"))
		kept.stop_all(w, "a")
	end)
end)

-- keep.restart_hung on a real etcd that is stopped with SIGSTOP.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local world = require "spec.integration.world"

describe("keep.restart_hung", function()
	world.it("restarts a hung leader while another member is down, also after a reload", function(w)
		w.etcd.probe_timeout = "2"
		maintained.start(w, "restart_hung = '2s'")
		local leader = w:leader "a b c"
		local down, witness = table.unpack(kept.others("a b c", leader))
		local hung, healthy = kept.child(w, leader), kept.child(w, witness)
		w:stop(down)
		kept.kill(hung, "STOP")
		w.machines[leader].run:kill "HUP"
		maintained.await(w, leader, "restart")
		w:must_put(witness, "key", "value")
		assert.not_equal(hung, kept.child(w, leader))
		assert.equal(healthy, kept.child(w, witness))
		assert.equal(1, kept.status(w, leader).supervise.restarts)
		assert.matches("restart started: local etcd is hung", assert(kept.get(w, leader, "/")).body)
		kept.stop_all(w, leader .. " " .. witness)
	end)
end)

-- keep.restart_hung on a real etcd that is stopped with SIGSTOP.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local world = require "spec.integration.world"

describe("keep.restart_hung", function()
	world.it("restarts a hung etcd once the other members have quorum, also after a reload", function(w)
		w.etcd.probe_timeout = "2"
		maintained.start(w, "restart_hung = '2s'")
		local a, b = kept.child(w, "a"), kept.child(w, "b")
		maintained.while_writing(w, function()
			kept.kill(a, "STOP")
			kept.kill(b, "STOP")
			w.machines.a.run:says "until the other members confirm that they have quorum"
			assert.equal(a, kept.child(w, "a"))
			w.machines.a.run:kill "HUP"
			kept.kill(b, "CONT")
			maintained.await(w, "a", "restart")
		end)
		assert.not_equal(a, kept.child(w, "a"))
		assert.equal(b, kept.child(w, "b"))
		assert.equal(1, kept.status(w, "a").supervise.restarts)
		assert.matches("restart started: local etcd is hung", assert(kept.get(w, "a", "/")).body)
		kept.stop_all(w, "a b c")
	end)
end)

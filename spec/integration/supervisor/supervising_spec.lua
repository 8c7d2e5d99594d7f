-- supervising_spec.lua - K1, K3: one machine's etcd, kept by `supervise`, and the keeper's seat.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local gateway = require "etcd.gateway"
local kept = require "spec.integration.kept"
local lease = require "etcd.election"
local proc = require "core.proc"
local world = require "spec.integration.world"

describe("supervise", function()
	world.it("K1 starts a killed etcd again, and does not loop for what only a person can change", function(w)
		local id = kept.founded(w, "a")
		local first = kept.child(w, "a")
		kept.kill(first, "KILL")
		w.machines.a.run:says "etcd exited with signal 9"
		world.wait(function() local now = kept.child(w, "a") return now and now ~= first end, 20, "another etcd runs")
		world.invariant(assert.equal, id, w:converge "a")
		world.wait(function() return kept.ready(w, "a") end, 20, "a is ready")
		assert.equal(1, kept.status(w, "a").supervise.restarts)
		kept.stop_all(w, "a")

		local none = w.root .. "/none.pem"
		kept.keep(w, "a", nil, { scheme = '"https"', tls = ("{ cert = %q, key = %q }"):format(none, none) })
		assert.matches("none%.pem: no such file or directory%. The policy key `etcd%.tls` must name", kept.person(w, "a"))
		kept.stop_all(w, "a")

		kept.keep(w, "a", { exec = ("{ %q, \"--no-such-flag\" }"):format(world.etcd) })
		assert.matches("flag provided but not defined: %-no%-such%-flag%. .*in the policy %(`exec`", kept.person(w, "a"))
		assert.is_false((kept.ready(w, "a")))
		local path = w.machines.a.dir .. "/policy.lua"
		world.write(path, (world.read(path):gsub(', "%-%-no%-such%-flag"', "")))
		w.machines.a.run:kill "HUP"
		world.invariant(assert.equal, id, w:converge "a")
		world.wait(function() return kept.ready(w, "a") end, 20, "a is ready")
		kept.stop_all(w, "a")
	end)

	world.it("K1 tells a port that is taken, and starts when it is free", function(w)
		w:list { "a" }
		-- The first shows before etcd is started, the second when it ends.
		for _, case in ipairs { { "2380", "port 2380: Address already in use. Retrying in" }, { "2379", "which process uses that port" } } do
			local other = w:fault("a", "blackhole", w:address "a", case[1])
			kept.keep(w, "a")
			w.machines.a.run:says(case[2])
			other:kill "KILL"
			w:converge "a"
			kept.stop_all(w, "a")
		end
	end)

	world.it("K1 a database that is damaged is left as it is, until a person has moved it", function(w)
		kept.founded(w, "a b c")
		w:must_put("a", "k", "v")
		kept.stop_all(w, "b")
		local db = w.machines.b.data .. "/member/snap/db"
		local file <close> = assert(io.open(db, "r+b"))
		assert(file:write(("x"):rep(8192)))
		file:close()
		kept.keep(w, "b")
		kept.person(w, "b")
		assert.is_true(w:exists("b", "data/member/snap/db"))
		assert.same({}, w:asides "b")
		kept.stop_together(w, "a b c")
	end)

	world.it("an etcd whose cluster has no quorum is not stopped because another cluster works", function(w)
		local id = kept.founded(w, "a b")
		local first = kept.child(w, "a")
		w:process("c", { world.etcd, "--logger=zap", "--name=c", "--data-dir", w:machine("c").data, "--initial-cluster", "c=" .. w:peer "c",
			"--initial-advertise-peer-urls", w:peer "c", "--listen-peer-urls", w:peer "c", "--listen-client-urls", w:client "c",
			"--advertise-client-urls", w:client "c" })
		world.wait(function() return w:health "c" end, 20, "c works by itself")
		kept.stop_all(w, "b")
		w:list { "a", "b", "c" }
		w.machines.a.run:says "possible split brain: local etcd"
		kept.keep(w, "b")
		world.invariant(assert.equal, id, w:converge "a b")
		assert.equal(first, kept.child(w, "a"))
		w:stop "c"
		kept.stop_all(w, "a b")
	end)

	world.it("K3 as process 1 it passes the signal on, and leaves no zombie", function(w)
		if assert(proc.run { "unshare", "-pf", "--mount-proc", "true", timeout = 10 }).status ~= 0 then pending "no rights to unshare" end
		w:list { "a" }
		local exec = "{ \"sh\", \"-c\", \"(sleep 0.1 & sleep 0.2 & true); exec $0 --logger=zap\", %q }"
		local run = w:boot("a", { verb = "supervise", wrap = { "unshare", "-pf", "--kill-child", "--mount-proc" },
			policy = { keep = "{ interval = 0.5, listen = false }", exec = exec:format(world.etcd) } })
		w:converge "a"
		local inner = kept.child(w, "a")
		world.wait(function()
			local children = world.succeed("ps", "--ppid", tostring(inner), "-o", "stat,args")
			return not children:find "\nZ[^\n]*sleep", children
		end, 5, "no zombie is left")
		kept.kill(inner, "TERM")
		assert.equal(0, run:exit(20))
	end)

	world.it("one machine has the keeper's seat, and etcd refuses what an earlier keeper wants", function(w)
		w:list { "a" }
		w:boot "a"
		w:converge "a"
		local via = { endpoints = { w:client "a" }, api = "/v3" }
		local one, other = lease.new { lease = 2, prefix = "/x/" }, lease.new { lease = 2, prefix = "/x/" }
		one.name, other.name = "one", "other"
		assert.is_true(lease.take(one, via))
		assert.is_false(lease.take(other, via))
		assert.same({ true, "one" }, { lease.look(other, via) })
		assert.is_nil(other.backup)
		assert.is_true(lease.tell(one, via, { taken = 1700000000, size = 20512 }))
		lease.look(other, via)
		assert.same({ taken = 1700000000, size = 20512 }, other.backup)
		assert.is_true(lease.intend(one, via, { action = "remove", member = "7" }))
		assert.same({ action = "remove", member = "7", by = "one" }, lease.begun(other, via))
		world.wait(function() return lease.take(other, via) end, 20, "the seat is free")
		assert.is_false(lease.held(one))
		assert.is_false(lease.tell(one, via, { taken = 1 }))
		lease.look(one, via)
		assert.same({ "other", { taken = 1700000000, size = 20512 } }, { one.holder, one.backup })
		assert.is_false(lease.intend(one, via, { action = "remove", member = "8" }))
		assert.equal("7", lease.begun(other, via).member)
		assert.is_true(lease.renew(other, via))
		assert.is_true(lease.intend(other, via, nil))
		assert.is_false(lease.begun(other, via))
		lease.leave(other, via)
		assert.is_false(lease.held(other))
		assert.is_false(lease.intend(other, via, { action = "remove", member = "9" }))
		assert.is_false(lease.begun(one, via))
		assert.is_true(lease.take(one, via))

		-- An etcd without room refuses the seat, which nobody takes for lost or for somebody else's.
		local full = { alarm = "NOSPACE", memberID = w:members("a").by.a.id }
		local function alarm(action)
			full.action = action
			assert(gateway.call(via, "/maintenance/alarm", full))
		end
		alarm "ACTIVATE"
		assert.is_true(lease.renew(one, via))
		lease.leave(one, via)
		local taken, why = lease.take(one, via)
		assert.is_nil(taken)
		assert.matches("database space exceeded", why)
		alarm "DEACTIVATE"
		assert.is_true(lease.take(one, via))
		w:stop "a"
	end)
end)

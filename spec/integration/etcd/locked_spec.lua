-- locked_spec.lua - D6: the lock of etcd's database is asked for by many and held by one.  Observers never
-- keep intact data down, and a lock alone is never taken for an etcd that runs.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local fs = require "core.fs"
local world = require "spec.integration.world"

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function database(w)
	return w:machine "a".data .. "/member/snap/db"
end

describe("locked", function()
	world.it("run starts intact data while an observer holds its shared lock on the database", function(w)
		w:founded "a"
		w:stop "a"
		local code, run = w:ends("a", { "--timeout", "20", wrap = { "flock", "--shared", "--close", database(w) },
			policy = { exec = '{ "sh", "-c", "echo started" }' } })
		assert.same({ 0, "started\n" }, { code, run:stdout() })
	end)

	world.it("a process holds the lock and no etcd answers: run waits and names the lock, and starts nothing", function(w)
		local id = w:founded "a"
		w:stop "a"
		local lock = assert(fs.lock(database(w)))
		local code, run = w:ends("a", { "--timeout", "3" })
		assert.equal(3, code)
		has(run:log(), "error: gave up after 3 s: another process has locked " .. database(w) .. ", and no etcd responds at " .. w:peer "a")
		assert.is_nil(run:log():find("info: starting etcd", 1, true))
		local told = w:beside("a", "plan")
		assert.equal(3, told:exit(30))
		has(told:stdout(), "another process has locked")
		told = w:beside("a", "diagnose")
		told:exit(30)
		has(told:stdout(), "find the process that has " .. database(w) .. " open")
		run = w:boot "a"
		run:says "another process has locked "
		lock:close()
		world.invariant(assert.equal, id, w:converge "a")
	end)

	world.it("an etcd that hangs with the data open: run does not say that it runs; K7 once it answers again", function(w)
		w:founded "a"
		local etcd = w.machines.a.run
		w:pause "a"
		local run = w:beside("a", "run", { "--timeout", "3" })
		assert.equal(3, run:exit(30))
		has(run:log(), "another process has locked " .. database(w))
		etcd:kill "CONT"
		run = w:beside("a", "run")
		assert.equal(0, run:exit(30))
		has(run:log(), "etcd is already running on this node")
		assert.is_nil(etcd.done)
	end)

	world.it("K7 an etcd whose answers do not suffice, its gateway off, is one that runs here", function(w)
		w:list { "a" }
		w.policy.exec = ("{ %q, \"--logger=zap\", \"--enable-grpc-gateway=false\" }"):format(world.etcd)
		w:boot "a"
		world.wait(function() return w:health "a" end, 30, "etcd is healthy")
		local etcd = w.machines.a.run
		local run = w:beside("a", "run", { "--timeout", "10" })
		assert.equal(0, run:exit(30))
		has(run:log(), "etcd is already running on this node")
		assert.is_nil(etcd.done)
	end)
end)

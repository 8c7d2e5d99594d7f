-- locked_spec.lua - D6: the lock of etcd's database is asked for by many and held by one.  Observers never
-- keep intact data down, and a lock alone is never taken for an etcd that runs.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local fs = require "core.fs"
local proc = require "core.proc"
local task = require "core.task"
local world = require "spec.integration.world"

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function database(w)
	return w:machine "a".data .. "/member/snap/db"
end

-- Two ask as an observer's look at the disk does, without a pause; a third is one, again and again.
local function observers(w)
	local script = w.root .. "/observer.lua"
	world.write(script, ("local fs = require \"core.fs\"\nwhile true do fs.locked(%q) end\n"):format(database(w)))
	local children, watched, over = {}, 0, false
	for i = 1, 2 do
		children[i] = assert(proc.spawn { world.binary, "lua", script, stdout = "null", stderr = "null" })
	end
	local watcher = task.spawn(function()
		repeat
			proc.run { world.binary, "status", w:machine "a".dir .. "/policy.lua", timeout = 60 }
			watched = watched + 1
		until over
	end)
	return setmetatable({}, { __close = function()
		over = true
		for _, child in ipairs(children) do
			child:kill "KILL"
			child:wait()
		end
		watcher:join()
		assert.is_true(watched > 1)
	end })
end

local function lines(path)
	return select(2, (world.read(path) or ""):gsub("\n", ""))
end

describe("locked", function()
	world.it("D6 observers hammer while run starts intact data 200 times: 200 starts", function(w)
		w:founded "a"
		w:stop "a"
		local started = w.root .. "/started"
		local exec = { policy = { exec = ("{ \"sh\", \"-c\", %q }"):format("echo >>" .. started) } }
		assert.equal(0, (w:ends("a", exec)))
		do
			local _ <close> = observers(w)
			for _ = 2, 200 do
				assert.equal(0, (w:ends("a", exec)))
			end
		end
		assert.equal(200, lines(started))
	end)

	world.it("D6 observers hammer while real etcd starts on intact data, again and again", function(w)
		local id = w:founded "a"
		w:must_put("a", "k", "v")
		local _ <close> = observers(w)
		for _ = 1, 5 do
			w:kill "a"
			w:boot "a"
			world.invariant(assert.equal, id, w:converge("a", 30))
			w:must_get("a", "k", "v")
		end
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

-- Intact data starts while other processes test the lock of its database as fast as they can.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local proc = require "core.proc"
local task = require "core.task"
local world = require "spec.integration.world"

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

describe("lock contention", function()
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
end)

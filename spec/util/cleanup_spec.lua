-- util/cleanup.lua: what goes on when its task is cancelled, and for how long.
-- SPDX-License-Identifier: MIT
local farewell = require "util.cleanup"
local fresh = require "spec.support.fresh"
local task = require "core.task"

describe("farewell", function()
	it("lets work end that was begun while a task is cancelled", function()
		local said
		local work = task.spawn(function()
			local _ <close> = setmetatable({}, { __close = function()
				farewell.task(function()
					task.sleep(0.01)
					said = true
				end)
			end })
			task.event():wait()
		end)
		task.sleep(0)
		work:cancel()
		assert.is_nil(said)
		farewell.wait()
		assert.is_true(said)
		farewell.wait()
		assert.same({ 0, 0 }, { task.pending().tasks, task.pending().timers })
	end)

	it("closes what was kept, once", function()
		local closed = {}
		local function thing(name) return { close = function() table.insert(closed, name) end } end
		local a, b = thing "a", thing "b"
		farewell.keep(a)
		farewell.keep(b)
		farewell.let_go(a)
		farewell.wait()
		farewell.wait()
		assert.same({ "b" }, closed)
	end)

	it("waits for what fails as well, and for nobody for ever", function()
		farewell.task(error)
		local ended
		farewell.task(function()
			local _ <close> = setmetatable({}, { __close = function() ended = true end })
			task.event():wait()
		end)
		farewell.wait()
		assert.is_true(ended)
		assert.equal(0, task.pending().tasks)
	end)

	it("ends in time if a task was cancelled before it began, or starts another when it is cancelled", function()
		local fast = fresh("util.cleanup", { ["core.task"] = setmetatable({ sleep = function() return task.sleep(0.01) end },
			{ __index = task }) })
		local function hang() task.event():wait() end
		fast.task(function()
			local _ <close> = setmetatable({}, { __close = function() fast.task(hang) end })
			hang()
		end)
		fast.task(hang):cancel()
		assert(task.guard(5, fast.wait))
		assert.equal(0, task.pending().tasks)
	end)
end)

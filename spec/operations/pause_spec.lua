-- SPDX-License-Identifier: MIT
local reconcile = require "reconcile.reconcile"

describe("the pause between passes", function()
	it("ends the lazy garbage collection with which a process starts", function()
		local previous = collectgarbage("setpause", 1000)
		finally(function() collectgarbage("setpause", previous) end)
		collectgarbage()
		local live, peak = collectgarbage "count", 0
		reconcile.pause { state = { save = function() end }, policy = { interval = 0 }, deadline = 0, memory = { turn = 1 } }
		for _ = 1, 6 * live // 1 do
			local _ = ("x"):rep(1024)
			peak = math.max(peak, collectgarbage "count")
		end
		assert.is_true(peak < 3 * live, ("%.0f KiB live, %.0f KiB at the peak"):format(live, peak))
	end)
end)

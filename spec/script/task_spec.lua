-- The library `task` of scripts.
-- SPDX-License-Identifier: MIT
local task = require "script.task"

describe("a script's task.retry", function()
	it("says what an option is that it does not know", function()
		local fine, why = pcall(task.retry, { deadline = 1, bse = 1 }, function() end)
		assert.is_false(fine)
		assert.truthy(why:find("task.retry: unknown option bse; did you mean base?", 1, true), why)
		assert.is_false((pcall(task.retry, {}, function() end)))
	end)

	it("takes durations as strings", function()
		local calls = 0
		assert.is_true(task.retry({ deadline = task.now() + 60, base = "1ms", cap = "2ms" }, function()
			calls = calls + 1
			return calls == 3 or nil
		end))
	end)
end)

-- Exponential backoff with jitter.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"

describe("backoff.delay", function()
	it("doubles up to the cap, after any number of failures", function()
		for failures, seconds in pairs { 1, 2, 4, 5, [5000] = 5 } do
			assert.equal(seconds, backoff.delay(failures, { base = 1, cap = 5, jitter = 0 }))
		end
		assert.equal(0, backoff.delay(5000, { base = 0, cap = 5 }))
	end)

	it("randomizes the whole delay, or the given fraction", function()
		local function quarter() return 0.25 end
		assert.equal(2, backoff.delay(1, { base = 8, cap = 8, random = quarter }))
		assert.equal(5, backoff.delay(1, { base = 8, cap = 8, random = quarter, jitter = 0.5 }))
	end)
end)

-- Secrets that were refused.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

describe("refusals", function()
	local now = 1000
	local refusals = fresh("util.login_lockout", { ["core.task"] = { now = function() return now end } })

	it("keep a secret from being tried for a while, and not for ever", function()
		local list = {}
		refusals.note(list, "x", "no")
		assert.same({ "no", nil }, { refusals.of(list, "x"), (refusals.of(list, "y")) })
		now = now + 899
		assert.equal("no", refusals.of(list, "x"))
		now = now + 1
		assert.is_nil(refusals.of(list, "x"))
	end)
end)

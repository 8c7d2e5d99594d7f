-- One seed of `make chaos SCENARIO=supervised_membership`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a cluster under supervise", function()
	it("keeps every acknowledged write and intact backups through random membership faults", function()
		helper.run { SCENARIO = "supervised_membership", SEED = 2, STEPS = 1 }
	end)
end)

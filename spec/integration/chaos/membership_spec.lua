-- One seed of `make chaos SCENARIO=membership`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a cluster under run", function()
	it("keeps every acknowledged write through random membership faults", function()
		helper.run { SCENARIO = "membership", SEED = 3 }
	end)
end)

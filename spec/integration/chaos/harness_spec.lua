-- The faults of tools/chaos must have the effects that scenarios rely on.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("the chaos fleet", function()
	it("partitions, pauses, hangs and powers off exactly what it is told to", function()
		helper.run { SCENARIO = "harness", SEED = 1 }
	end)
end)

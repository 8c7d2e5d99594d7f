-- One seed of `make chaos SCENARIO=total_loss`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("an automatic restore", function()
	it("ends in one cluster with the newest backup although all nodes lose power at each step", function()
		helper.run { SCENARIO = "total_loss", SEED = 2 }
	end)
end)

-- One seed of `make chaos SCENARIO=quorum_loss`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a recovery from quorum loss", function()
	it("keeps every acknowledged write and the old data although it is killed between two renames", function()
		helper.run { SCENARIO = "quorum_loss", SEED = 4 }
	end)
end)

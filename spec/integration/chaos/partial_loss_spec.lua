-- Three seeds of `make chaos SCENARIO=partial_loss`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a member that has lost a part of its data", function()
	it("forms no quorum with a lagging member, and is recovered with every write", function()
		helper.run { SCENARIO = "partial_loss", SEED = 34 }
	end)

	it("keeps the other nodes from restoring or recovering without its writes", function()
		helper.run { SCENARIO = "partial_loss", SEED = 23 }
	end)

	it("does not start without the keys of a recovery", function()
		helper.run { SCENARIO = "partial_loss", SEED = 2 }
	end)
end)

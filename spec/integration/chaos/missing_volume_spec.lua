-- Three seeds of `make chaos SCENARIO=missing_volume`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("nodes that reboot without their volumes", function()
	it("bootstrap only with the override, and join a cluster that has quorum", function()
		helper.run { SCENARIO = "missing_volume", SEED = 1 }
	end)

	it("wait beside a member that has its data, and let an operator restore", function()
		helper.run { SCENARIO = "missing_volume", SEED = 3 }
	end)

	it("do not restore automatically", function()
		helper.run { SCENARIO = "missing_volume", SEED = 5 }
	end)
end)

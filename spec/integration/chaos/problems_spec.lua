-- One seed of `make chaos SCENARIO=problems`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("the problems that nodes report", function()
	it("name each injected fault once, and nothing else", function()
		helper.run({ SCENARIO = "problems", SEED = 1 }, { etcd = "3.4", skip = pending })
	end)
end)

-- A few seeds of `make chaos SCENARIO=maintenance`: a hung member during a repair, a partition during a rollout, a
-- coordinator whose store hangs, and followers that cannot reach each other during a defragmentation.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("maintenance under faults", function()
	for _, seed in ipairs { 8, 10, 13, 14 } do
		it(("makes nothing worse with seed %d"):format(seed), function()
			helper.run({ SCENARIO = "maintenance", SEED = seed }, { etcd = "3.5", skip = pending })
		end)
	end
end)

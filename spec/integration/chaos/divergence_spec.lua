-- A few seeds of `make chaos SCENARIO=divergence`: a wrong leader is copied under keep.repair, plain `run` and default
-- supervisors, and an old member is repaired after a replacement.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a member that drops writes", function()
	for _, seed in ipairs { 1, 2, 4, 12 } do
		it(("costs no acknowledged write with seed %d"):format(seed), function()
			helper.run({ SCENARIO = "divergence", SEED = seed }, { etcd = "3.5", skip = pending })
		end)
	end
end)

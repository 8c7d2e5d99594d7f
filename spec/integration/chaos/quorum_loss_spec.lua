-- Fixed seeds of `make chaos SCENARIO=quorum_loss`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

describe("a recovery from quorum loss", function()
	it("keeps every acknowledged write and the old data although it is killed between two renames", function()
		helper.run { SCENARIO = "quorum_loss", SEED = 4 }
	end)

	for seed, way in pairs { [11] = "`diagnose`", [12] = "the refusal of --cluster" } do
		it("keeps a write that only one survivor has, if the operator follows " .. way, function()
			helper.run({ SCENARIO = "quorum_loss", SEED = seed }, { etcd = "3.6", skip = pending })
		end)
	end
end)

-- A few seeds of `make chaos KEEP=1`: a hung member during a repair, a partition during a rollout, a coordinator whose
-- store hangs, and followers that cannot reach each other during a defragmentation.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local proc = require "core.proc"

describe("maintenance under faults", function()
	for _, seed in ipairs { 8, 10, 13, 14 } do
		it(("makes nothing worse with seed %d"):format(seed), function()
			local installed, missing = cluster.binary "3.5"
			if not installed then return pending(missing) end
			local result = assert(proc.run { "tools/chaos/run", timeout = 900, env = { KEEP = "1", SEED = tostring(seed),
				RUNS = "1", SCENARIO = false, SIZE = false, BINARY = false } })
			assert(result.status == 0, result.stdout .. result.stderr)
		end)
	end
end)

-- The faults of tools/chaos must have the effects that scenarios rely on.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"

describe("the chaos harness", function()
	it("partitions, pauses and hangs exactly what it is told to", function()
		local result = assert(proc.run { "tools/chaos/run", timeout = 300,
			env = { SCENARIO = "harness", SEED = "1", RUNS = "1" } })
		assert(result.status == 0, result.stdout .. result.stderr)
	end)
end)

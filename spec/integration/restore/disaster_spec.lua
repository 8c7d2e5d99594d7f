-- A few sequences of `make chaos SCENARIO=disaster`, after the faults that it has found in earlier releases.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local proc = require "core.proc"
local sequence = require "tools.chaos.disaster.sequence"

local SEQUENCES = {
	"supervise manual marker archive 3.5; stop c; backup b; wipe a b; recover c; stop a; recover c; restore latest",
	"supervise auto name 3.7; replace a b c; return a b c; backup e; wipe d e f",
	"run auto 3.6; alarm b CORRUPT; backup c; restore latest; restore latest; stop a c; store down; recover b",
	"supervise manual orders 3.4; order b 1 crash stopped; start b; cancel b; order a 1 abort accepted; rerun a",
	"supervise manual name 3.5; cut c reject store; recover c; heal",
}

describe("a sequence of faults and operator commands", function()
	for _, text in ipairs(SEQUENCES) do
		it("keeps the invariants: " .. text, function()
			local installed, missing = cluster.binary(sequence.parse(text).setup.version)
			if not installed then return pending(missing) end
			local result = assert(proc.run { "tools/chaos/run", timeout = 900,
				env = { SCENARIO = "disaster", SEQUENCE = text, SHRINK = "0", BINARY = false } })
			assert(result.status == 0, result.stdout .. result.stderr)
		end)
	end
end)

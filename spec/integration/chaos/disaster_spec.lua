-- A few sequences of `make chaos SCENARIO=disaster`, after the faults that it has found in earlier releases.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

local SEQUENCES = {
	"supervise manual marker archive 3.5; stop c; backup b; wipe a b; recover c; stop a; recover c; restore latest",
	"supervise auto name 3.7; replace a b c; return a b c; backup e; wipe d e f",
	"run auto 3.6; alarm b CORRUPT; backup c; restore latest; restore latest; stop a c; store down; recover b",
	"supervise manual orders 3.4; order b 1 crash stopped; start b; cancel b; order a 1 abort accepted; rerun a",
	"supervise manual name 3.5; cut c reject store; recover c; heal",
	"supervise manual 3.6; stop b c; follow a latest",
	"supervise manual 3.5; stop a b c; restore-on a 1; start b c",
	"supervise manual 3.7; damage a b",
	"supervise manual 3.6; order a 1 crash learner slow; wipe a",
}

describe("a sequence of faults and operator commands", function()
	for _, text in ipairs(SEQUENCES) do
		it("keeps the invariants: " .. text, function()
			helper.run({ SCENARIO = "disaster", SEQUENCE = text }, { etcd = text:match "3%.%d", skip = pending })
		end)
	end
end)

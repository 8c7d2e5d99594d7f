-- One seed of `make chaos SCENARIO=membership` for each of its deployments.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

local SEEDS = {
	"and replaces a voter whose etcd never started, and one by a joiner whose clock is behind",
	"after an adoption with data_dir = false and a reboot of all nodes",
	"with data_dir = false, after a reboot that leaves only the marker",
	"and scales in from five nodes to three with evict, which also works with a clock that is behind",
	"with a static list, which lacks a node before and during its reboot",
	"with data_dir = false, after an address is reused",
}

describe("a cluster under run keeps every acknowledged write through random faults", function()
	for seed, name in ipairs(SEEDS) do
		it(name, function() helper.run { SCENARIO = "membership", SEED = seed } end)
	end
end)

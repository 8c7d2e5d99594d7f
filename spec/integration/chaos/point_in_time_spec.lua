-- One short seed of `make chaos SCENARIO=point_in_time` on each version of etcd.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local helper = require "spec.integration.chaos.helper"

describe("a random workload with faults", function()
	for _, case in ipairs {
		{ "3.4", 1, "with authentication and encryption, every restore equals the source" },
		{ "3.4", 2, "with authentication alone, nothing is archived" },
		{ "3.5", 2, "with authentication, every restore equals the source" },
		{ "3.6", 3, "every restore equals the source" },
		{ "3.6", 4, "with wrong clocks and a store outage, every time is true" },
		{ "3.7", 1, "with authentication and encryption, every restore equals the source" },
	} do
		it(("on etcd %s %s"):format(case[1], case[3]), function()
			helper.run { SCENARIO = "point_in_time", ETCD = assert(cluster.binary(case[1])), SEED = case[2], STEPS = 3 }
		end)
	end
end)

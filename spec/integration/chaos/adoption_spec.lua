-- A few sequences of `make chaos SCENARIO=adoption`, at least one for each version of etcd.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"

local CASES = {
	{ "after a sole voter turns on TLS", "3.4 plain named; empty a; grow b c tls" },
	{ "after the split brain of three packaged etcds is resolved", "3.5 plain unnamed; packaged a b c supervised" },
	{ "after a packaged etcd is found beside the cluster that another has grown into", "3.5 plain unnamed; overlooked a b c d" },
	{ "with literal names, through a replacement and a recovery", "3.6 plain literal; empty a b c; replace c d; recover a" },
	{ "beside a neighbour, and after a node that lists only itself is removed",
		"3.7 plain named; handbuilt a; neighbour b; grow b unlisted; remove a" },
}

describe("the listed nodes become one cluster", function()
	for _, case in ipairs(CASES) do
		it(case[1], function()
			helper.run({ SCENARIO = "adoption", SEQUENCE = case[2] }, { etcd = case[2]:match "^%S+", skip = pending })
		end)
	end
end)

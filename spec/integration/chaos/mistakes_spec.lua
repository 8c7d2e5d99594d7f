-- A sample of `make chaos SCENARIO=mistakes`.
-- SPDX-License-Identifier: MIT
local helper = require "spec.integration.chaos.helper"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"

describe("an operator's mistake", function()
	-- These begin with wrong ports, a wrong data directory and a misspelt key.
	for _, seed in ipairs { 28, 35, 67 } do
		it(("loses no write and no quorum with seed %d"):format(seed), function()
			helper.run({ SCENARIO = "mistakes", SEED = seed, STEPS = 1 },
				{ etcd = sequence.setup(seed).version, skip = pending })
		end)
	end

	it("in both the data directory and a port does not hide the data", function()
		helper.run({ SCENARIO = "mistakes",
			SEQUENCE = "plain 3.5; wrong etcd.data_dir&etcd.peer_port [[other]]&7001 on a b c by power undo reload" },
			{ etcd = "3.5", skip = pending })
	end)

	it("in etcd.http_port is not rolled out, since the other nodes could not see a member come back", function()
		helper.run({ SCENARIO = "mistakes",
			SEQUENCE = "plain 3.5; wrong etcd.http_port 4001 on a b c by reload undo reload" },
			{ etcd = "3.5", skip = pending })
	end)
end)

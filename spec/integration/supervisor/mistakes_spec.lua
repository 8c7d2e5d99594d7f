-- A sample of `make chaos SCENARIO=mistakes`.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local proc = require "core.proc"
local sequence = require "tools.chaos.mistakes.sequence"

describe("an operator's mistake", function()
	local function play(version, env)
		local installed, missing = cluster.binary(version)
		if not installed then return pending(missing) end
		env.SCENARIO, env.RUNS, env.STEPS, env.SEQUENCE, env.BINARY = "mistakes", "1", "1", env.SEQUENCE or false, false
		local result = assert(proc.run { "tools/chaos/run", timeout = 600, env = env })
		if result.stderr:find "needs private namespaces" then return pending(result.stderr) end
		assert(result.status == 0, result.stdout .. result.stderr)
	end

	-- These begin with wrong ports, a wrong data directory and a misspelt key.
	for _, seed in ipairs { 28, 35, 67 } do
		it(("loses no write and no quorum with seed %d"):format(seed), function()
			play(sequence.setup(seed).version, { SEED = tostring(seed) })
		end)
	end

	it("in both the data directory and a port does not hide the data", function()
		play("3.5", { SEQUENCE = "plain 3.5; wrong etcd.data_dir&etcd.peer_port [[other]]&7001 on a b c by power undo reload" })
	end)

	it("in etcd.http_port is not rolled out, since the other nodes could not see a member come back", function()
		play("3.5", { SEQUENCE = "plain 3.5; wrong etcd.http_port 4001 on a b c by reload undo reload" })
	end)
end)

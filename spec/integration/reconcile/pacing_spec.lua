-- Early passes on real etcd. With an interval of ten minutes, no regular pass follows a pause.
-- SPDX-License-Identifier: MIT
local world = require "spec.integration.world"

local COUNTING = [[
local list, calls = static { file = %q, self = %q }, 0
local function discover(ask)
	calls = calls + 1
	fs.write(%q, tostring(calls))
	return list(ask)
end
local function decide(f)
	assert(f.turn <= 2, "an early pass was counted")
	return steady.decide(f)
end
]]

describe("a long interval", function()
	world.it("limits the calls to the provider, and does not delay nodes that start together", function(w)
		local names = { "a", "b", "c" }
		w:list(names)
		for _, name in ipairs(names) do
			local node = w:machine(name)
			w:boot(name, { prelude = COUNTING:format(node.list, name, node.dir .. "/calls"),
				policy = { discover = "discover", decide = "decide", interval = "600" } })
		end
		w:converge("a b c", 10)
		for _, name in ipairs(names) do
			assert.equal("2", world.read(w.machines[name].dir .. "/calls"), "at the start, and after the claim")
		end
	end)
end)

-- The provider lists no address, or another one, for a node whose etcd is running.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

-- Returns a policy whose provider gives node a these addresses.
local function listing(addresses)
	return { discover = function(node)
		return ([[function(...)
			local list = assert(static { file = %q, self = %q }(...))
			for _, instance in ipairs(list.instances) do
				if instance.id == "a" then instance.addresses = %s end
			end
			return list
		end]]):format(node.list, node.name, addresses)
	end }
end

describe("a running member", function()
	world.it("stays healthy for every node's commands, whichever address its provider lists", function(w)
		kept.founded(w, "a b c")
		for _, addresses in ipairs { '{ hostname = "localhost" }', ("{ private_v4 = %q }"):format(w:address "spare") } do
			local policy = listing(addresses)
			for _, name in ipairs { "a", "b" } do
				local run = w:beside(name, "diagnose", { policy = policy })
				assert.equal(0, run:exit(60))
				assert.matches("nothing: etcd on this node is healthy", run:stdout())
			end
			assert.equal(0, w:beside("a", "finish", { "--gate", "--timeout=20s", policy = policy }):exit(60))
		end
		kept.stop_all(w, "a b c")
	end)
end)

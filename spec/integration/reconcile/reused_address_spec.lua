-- Addresses that lead to another instance or another cluster, and nodes that cannot see their own data.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

-- From now on, only etcd knows its data directory. The state directory is a new one.
local function hide_data(w)
	w.etcd.data_dir = "false"
	w.policy.state_dir = function(node) return ("%q"):format(node.dir .. "/state") end
	for _, node in pairs(w.machines) do node.env = { ETCD_DATA_DIR = node.data } end
end

local function output_of(run)
	local status = run:exit()
	return status, (run:stdout() .. run:log()):gsub("%s+", " ")
end

describe("with etcd.data_dir = false", function()
	world.it("a successor at the dead instance's address joins as a new member", function(w)
		w:founded "a b c"
		w:must_put("a", "key", "value")
		local old = w:members("a").by.c.id
		w:kill "c"
		w:kill "b"
		w:machine("d", { address = w:address "c" })
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		hide_data(w)
		w:boot("d"):says "only once the cluster has quorum. If that member's data volume has moved"
		world.invariant(assert.is_nil, w:output "d")
		w:boot "b"
		w:converge "a b d"
		world.invariant(assert.not_equal, old, w:members("a").by.d.id)
		w:must_get("d", "key", "value")
	end)

	world.it("an adopted cluster returns after a reboot of all, by its state directories or its marker", function(w)
		local id = w:founded "a b"
		w:must_put("a", "key", "value")
		hide_data(w)
		local function reboot()
			for _, name in ipairs { "a", "b" } do w:kill(name) end
			w:boot_all "a b"
			world.invariant(assert.equal, id, w:converge "a b")
			for _, name in ipairs { "a", "b" } do assert.equal("existing", w:env(name).ETCD_INITIAL_CLUSTER_STATE) end
			w:must_get("b", "key", "value")
		end
		for _, name in ipairs { "a", "b" } do assert.equal(0, w:beside(name, "run"):exit()) end
		reboot()
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker")
		assert.equal(0, w:beside("a", "finish"):exit())
		for _, node in pairs(w.machines) do world.succeed("rm", "-r", node.dir .. "/state") end
		reboot()
	end)
end)

describe("a neighbour's cluster", function()
	world.it("is ignored at a dead or former member's address, and named if the list has its address", function(w)
		w:founded "a b c"
		w:kill "c"
		w:machine("x", { address = w:address "c" })
		w:list({ "x" }, "x")
		w:boot "x"
		w:converge "x"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		w:boot "d"
		w:converge "a b d"
		w:list { "a", "b", "d" }
		for _, command in ipairs { "status", "diagnose", "run" } do
			local status, text = output_of(w:beside("a", command))
			assert.equal(0, status, text)
			assert.not_matches("split brain", text)
		end

		w:list({ "s", "t", "b" }, "s")
		local _, text = output_of(w:boot("s", { verb = "diagnose" }))
		assert.matches("may be a neighbour's.*take b out of this node's list", text)
		for _, advice in ipairs { "raise", "leave", "terminate" } do assert.not_matches(advice, text) end
		assert.equal(3, (w:ends("s", { "--timeout", "1" })))
		w:list({ "s" }, "s")
		assert.equal(0, (w:ends("s", { "--no-exec", "--timeout", "10" })))
		w:list({ "t", "a", "b" }, "t") -- with a majority, it is probably this node's own cluster
		assert.equal(3, (w:ends("t", { "--timeout", "0" })))
		w:list({ "t" }, "t")
		world.invariant(assert.equal, 4, (w:ends("t", { "--no-exec", "--timeout", "0" })))
		w:list({ "x", "b" }, "x")
		assert.matches("take b out of the list", (select(2, output_of(w:beside("x", "diagnose")))))
	end)
end)

-- Each fault must have its effect on the nodes that it names and on no others, and the fleet must know of it.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local processes = require "tools.chaos.processes"
local share = require "tools.chaos.share"
local tables = require "util.tables"
local task = require "util.task"

local invariants = {}

local CURL_RESULTS = { [0] = "ok", [7] = "refused", [28] = "dropped" }

-- Takes connections such as "a b 2379", and the expected result of each.
local function expect(fleet, expected)
	assert(task.map(tables.sorted(expected), function(connection)
		local from, to, port = connection:match "(%l) (%l) (%d+)"
		local timeout = expected[connection] == "dropped" and "1" or "30"
		local run = fleet.world:process(from, { "curl", "-s", "--noproxy", "*", "-m", timeout,
			("http://%s:%s/version"):format(fleet.world:address(to), port) })
		assert.equal(expected[connection], CURL_RESULTS[run:exit()], connection)
		return true
	end))
end

---@param fleet ChaosFleet
function invariants.partitions(fleet)
	for _, case in ipairs {
		{ {}, { ["a b 2379"] = "dropped", ["c a 2380"] = "dropped", ["b c 2379"] = "ok" } },
		{ { to = "b", reject = true }, { ["a b 2379"] = "refused", ["b a 2379"] = "refused", ["a c 2379"] = "ok" } },
		{ { one_way = true }, { ["a b 2379"] = "dropped", ["b a 2379"] = "ok" } },
		{ { one_way = true, inbound = true, reject = true }, { ["a b 2379"] = "ok", ["b a 2379"] = "refused" } },
		{ { ports = { 2380 }, reject = true }, { ["a b 2379"] = "ok", ["a b 2380"] = "refused" } },
	} do
		local cut = fleet:partition("a", case[1])
		expect(fleet, case[2])
		fleet:mend(cut)
	end
	local firewall = fleet:partition("a", { to = "b", permanent = true })
	fleet:heal()
	assert.equal("a cut_from b, b cut_from a", fleet:describe_faults())
	fleet:mend(firewall)
end

---@param fleet ChaosFleet
function invariants.pauses(fleet)
	fleet:pause("a", "etcd")
	fleet:pause("b", "supervisor")
	assert.equal("a paused, b paused", fleet:describe_faults())
	expect(fleet, { ["c a 2379"] = "dropped", ["c b 2379"] = "ok" })
	fleet:heal()
	expect(fleet, { ["c a 2379"] = "ok" })
end

---@param fleet ChaosFleet
function invariants.share(fleet)
	local function list(name, seconds)
		return fleet.world:process(name, { "timeout", seconds, "ls", fleet.share:path(name) .. "/." }):exit()
	end
	fleet:set_store("a", "down")
	fleet:set_store("b", "hung")
	assert.equal("a store down, b store hung", fleet:describe_faults())
	assert.same({ 2, share.can_hang() and 124 or 2, 0 }, { list("a", "30"), list("b", "1"), list("c", "30") })
	fleet:heal()
	assert.same({ 0, 0 }, { list("a", "30"), list("b", "30") })
end

---@param fleet ChaosFleet
function invariants.power(fleet)
	local node = fleet:node "a"
	local pids = processes.tree(node.service.pid)
	assert.is_true(#pids > 1)
	fleet:power_off(node)
	for _, pid in ipairs(pids) do assert.equal("", processes.read(pid, "cmdline")) end
	expect(fleet, { ["c a 2379"] = "refused", ["c b 2379"] = "ok" })
	assert.equal("a off", fleet:describe_faults())
	fleet:start(node)
end

return invariants

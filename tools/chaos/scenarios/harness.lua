-- Tests the harness itself: each fault must have its effect on the nodes that it names, and on no others.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local share = require "tools.chaos.share"
local task = require "util.task"
local world = require "spec.integration.world"

local CURL_RESULTS = { [0] = "ok", [7] = "refused", [28] = "dropped" }

-- Takes connections such as "a b 2379", and the expected result of each.
local function expect(site, expected)
	local connections = {}
	for connection in pairs(expected) do table.insert(connections, connection) end
	assert(task.map(connections, function(connection)
		local from, to, port = connection:match "(%l) (%l) (%d+)"
		local timeout = expected[connection] == "dropped" and "1" or "30"
		local run = site.world:process(from, { "curl", "-s", "--noproxy", "*", "-m", timeout,
			("http://%s:%s/version"):format(site.world:address(to), port) })
		assert.equal(expected[connection], CURL_RESULTS[run:exit()], connection)
		return true
	end))
end

local function check_partitions(site)
	for _, case in ipairs {
		{ {}, { ["a b 2379"] = "dropped", ["c a 2380"] = "dropped", ["b c 2379"] = "ok" } },
		{ { to = "b", reject = true }, { ["a b 2379"] = "refused", ["b a 2379"] = "refused", ["a c 2379"] = "ok" } },
		{ { one_way = true }, { ["a b 2379"] = "dropped", ["b a 2379"] = "ok" } },
		{ { one_way = true, inbound = true, reject = true }, { ["a b 2379"] = "ok", ["b a 2379"] = "refused" } },
		{ { ports = { 2380 }, reject = true }, { ["a b 2379"] = "ok", ["a b 2380"] = "refused" } },
	} do
		local cut = site:partition("a", case[1])
		expect(site, case[2])
		site.network:mend(cut)
	end
end

local function check_pauses(site)
	site:pause("a", "etcd")
	site:pause("b", "supervisor")
	assert.is_not_nil(site.paused.b)
	expect(site, { ["c a 2379"] = "dropped", ["c b 2379"] = "ok" })
	site:heal()
	expect(site, { ["c a 2379"] = "ok" })
end

local function check_share(site)
	local function list(name, seconds)
		return site.world:process(name, { "timeout", seconds, "ls", site.share:path(name) .. "/." }):exit()
	end
	site.share:set("a", "down")
	site.share:set("b", "hung")
	assert.same({ 2, share.can_hang() and 124 or 2, 0 }, { list("a", "30"), list("b", "1"), list("c", "30") })
	site:heal()
	assert.same({ 0, 0 }, { list("a", "30"), list("b", "30") })
end

local function play(site)
	site.world:list { "a", "b", "c" }
	site:start "a b c"
	site.world:converge "a b c"
	check_pauses(site)
	check_share(site)
	if site.network.private then check_partitions(site) end
	world.wait(function() return site.world:health "a" end, 30, "a is healthy again")
end

return { play = play, command = "supervise", faults = { { "every fault" } } }

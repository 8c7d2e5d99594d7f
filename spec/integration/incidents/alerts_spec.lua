-- `diagnose` explains alerts that fire while no problem is listed, on a real supervisor and etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local kept = require "spec.integration.kept"
local tables = require "util.tables"
local world = require "spec.integration.world"

local function diagnose(w)
	local run = w:beside("a", "diagnose", { "--json", policy = { keep = ("{ listen = %q }"):format(w:address "a" .. ":2382") } })
	local status = run:exit(30)
	return assert(json.decode(run:stdout())), status
end

local function await_no_problem(w, restarts)
	world.wait(function()
		local status = kept.status(w, "a")
		return status and status.supervise.restarts == restarts and status.supervise.state == "run" and not status.problems[1]
	end, 60, "etcd runs, and no problem is listed")
end

local function kill(w, restarts)
	kept.kill(kept.child(w, "a"), "KILL")
	world.wait(function()
		local status = kept.status(w, "a").supervise
		return status.restarts == restarts and status.state == "run"
	end, 30, "etcd has been restarted")
end

local function assert_explained(w)
	local report, status = diagnose(w)
	assert.matches("^etcd exited 4 times, between .*EtcdKeepsEnding.*until about .*signal 9.*OOM killer", report.advice[1])
	assert.same({ 0, 1, 0 }, { status, #report.advice, #report.problems })
	assert.equal("failed", tables.find(report.checks, "subject", "EtcdKeepsEnding").result)
	assert.is_true((kept.ready(w, "a")))
	assert.no_matches("\netcd_bootstrap_problem%b{} 1", kept.get(w, "a", "/metrics").body)
end

-- Stops the supervisor, and makes a condition in its record an hour older.
local function backdate(w, alert)
	kept.stop_all(w, "a")
	local path = w:machine "a".data .. ".state/memory.json"
	local memory = assert(json.decode(world.read(path)))
	local episode = assert(tables.find(memory.supervise.episodes, "alert", alert))
	episode.since = episode.since - 3600
	world.write(path, json.encode(memory))
end

describe("diagnose", function()
	world.it("explains four kills of etcd once no problem is listed, also after a restart of the supervisor", function(w)
		kept.founded(w, "a")
		for restarts = 1, 2 do kill(w, restarts) end
		await_no_problem(w, 2)
		assert.matches("^nothing", diagnose(w).advice[1])

		for restarts = 3, 4 do kill(w, restarts) end
		await_no_problem(w, 4)
		assert_explained(w)

		kept.stop_all(w, "a")
		local stopped = diagnose(w).advice
		assert.matches("start", stopped[1])
		assert.no_matches("EtcdKeepsEnding", stopped[1])

		kept.keep(w, "a")
		await_no_problem(w, 0)
		assert_explained(w)
		kept.stop_all(w, "a")
	end)

	world.it("explains a lasting lack of a coordinator", function(w)
		w:founded "a"
		w:stop "a"
		local policy = { keep = ("{ interval = 0.5, house = false, listen = %q }"):format(w:address "a" .. ":2382") }
		kept.keep(w, "a", policy)
		await_no_problem(w, 0)
		assert.matches("^nothing", diagnose(w).advice[1])
		backdate(w, "EtcdHouseNotKept")
		kept.keep(w, "a", policy)
		await_no_problem(w, 0)
		assert.matches("no supervisor is known to be the coordinator.*keep.house = false.*EtcdHouseNotKept", diagnose(w).advice[1])

		kept.stop_all(w, "a")
		kept.keep(w, "a")
		kept.keeper(w, "a")
		assert.matches("^nothing", diagnose(w).advice[1])
		kept.stop_all(w, "a")
	end)
end)

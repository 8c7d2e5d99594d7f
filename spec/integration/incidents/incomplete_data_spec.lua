-- No policy starts a member without its last WAL segment. The chaos scenario partial_loss covers larger clusters.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local damage = require "spec.integration.damage"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local history = require "spec.integration.history"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local wal_log = require "spec.support.wal_log"
local world = require "spec.integration.world"

local REFUSAL = "the data is incomplete: the WAL segment after"

-- Leaves a with a write that the backup lacks, beside the empty node b. Returns the backup's name.
local function lose_segment_after_backup(w)
	history.configure(w)
	kept.founded(w, "a")
	local place = datadir.at(w:machine "a".data)
	local name = history.back_up(w, "a", "saved")
	while not damage.files(place.wal, "wal")[2] do assert(damage.pad_wal(w:client "a")) end
	w:must_put("a", "k", "newer")
	w:stop "a"
	assert(os.remove(damage.files(place.wal, "wal")[2]))
	w:list { "a", "b" }
	return name
end

describe("a member without its last WAL segment", function()
	world.it("starts under no policy, and is recovered with every write #invariant", function(w)
		kept.founded(w, "a")
		local place = datadir.at(w:machine "a".data)
		while not damage.files(place.wal, "wal")[2] do assert(damage.pad_wal(w:client "a")) end
		w:must_put("a", "key", "value")
		w:stop "a"
		assert(os.remove(damage.files(place.wal, "wal")[2]))

		local fallback = kept.keep(w, "a", { inteval = "2" })
		fallback:says(REFUSAL)
		w:stop "a"
		assert.not_matches("starting an etcd server", fallback:log())
		for _, options in ipairs { {}, { "--no-exec" }, { policy = { decide = "function() error 'broken' end" } },
			{ policy = { decide = "function() return { action = 'start', reason = 'always' } end" } } } do
			local status, run = w:ends("a", options)
			assert.equal(4, status, run:log())
			assert.matches(REFUSAL, run:log())
		end

		local _, diagnose = w:ends("a", { verb = "diagnose" })
		assert.not_matches("[Ss]tart the service on", diagnose:stdout())
		assert.matches("\n    etcd%-bootstrap recover", diagnose:stdout())
		assert.equal(0, (w:ends("a", { "--yes", verb = "recover" })))
		w:boot "a"
		w:must_get("a", "key", "value")
	end)

	world.it("keeps empty nodes from restoring an older backup, and is their advice #invariant", function(w)
		lose_segment_after_backup(w)
		kept.keep(w, "a"):says "Waiting for an operator"

		local refusal = history.command(w, "b", 4, "restore", "latest")
		assert.matches("node a has newer data", refusal)
		assert.not_matches("not compared", refusal)
		kept.keep(w, "b"):says "waiting"
		assert.matches("node a has newer data", history.command(w, "b", 4, "restore", "latest", "--cluster"))
		local diagnose = w:beside("b", "diagnose", { "--json" })
		diagnose:exit()
		local report = json.decode(diagnose:stdout())
		assert.equal("a", report.next_step.node)
		assert.matches("recover .*%-%-cluster", report.next_step.command)
		assert.equal(1, #report.problems, diagnose:stdout())
		assert.matches("with incomplete data: a", report.problems[1].detail)
		history.command(w, "a", 0, "recover", "--cluster", "--yes")
		w:converge "a b"
		w:must_get("b", "k", "newer")
	end)

	world.it("is still the advice after a restore that could not compare it #invariant", function(w)
		lose_segment_after_backup(w)
		assert.matches("not compared with the backup: a", history.command(w, "b", 0, "restore", "latest"))
		local _, diagnose = w:ends("a", { verb = "diagnose" })
		assert.matches("\n    etcd%-bootstrap recover", diagnose:stdout())
		assert.not_matches("start its stopped members", diagnose:stdout())

		kept.keep(w, "a"):says "Waiting for an operator"
		_, diagnose = w:ends("b", { verb = "diagnose" })
		assert.matches("the incomplete data on a may have newer writes", diagnose:stdout())
		assert.not_matches("\n    etcd%-bootstrap recover", diagnose:stdout())
		assert.matches("node a has newer data", history.command(w, "b", 4, "restore", "latest"))
		assert.matches("newer writes: the old data on node a", history.command(w, "b", 0, "restore", "latest", "--aside"))

		kept.keep(w, "b"):says "the restore on b is unfinished"
		world.wait(function() return http.request { url = ("http://%s:2380/members"):format(w:address "b") } end, 30,
			"the restored etcd responds")
		diagnose = w:beside("a", "diagnose")
		diagnose:exit()
		assert.matches("stop the service on the restored nodes", diagnose:stdout())
		assert.not_matches("\n    etcd%-bootstrap recover", diagnose:stdout())
		assert.matches("has not had quorum.*stop the service there", history.command(w, "a", 4, "recover", "--yes"))
		assert.matches("node a is further ahead", history.command(w, "b", 4, "recover", "--yes"))
		w:stop "b"
		assert.matches("node a is further ahead", history.command(w, "b", 4, "recover", "--yes"))
		history.command(w, "a", 0, "recover", "--yes")
		w:must_get("a", "k", "newer")
	end)

	world.it("does not block the recovery of a backup that was restored by name", function(w)
		local name = lose_segment_after_backup(w)
		kept.keep(w, "a"):says "Waiting for an operator"
		history.command(w, "b", 0, "restore", name)
		history.command(w, "b", 0, "recover", "--yes")
		history.start(w, "b")
		w:must_get("b", "k", "saved")
	end)

	world.it("is reported while a repair waits and across a reload, until it is repaired #invariant", function(w)
		kept.founded(w, "a b c")
		local place = datadir.at(w:machine "a".data)
		while not damage.files(place.wal, "wal")[2] do assert(damage.pad_wal(w:client "a")) end
		w:must_put("a", "key", "value")
		kept.stop_all(w, "a b c")
		assert(os.remove(damage.files(place.wal, "wal")[2]))
		local run = kept.keep(w, "a", { keep = "{ interval = 0.5, repair = true }" })
		local function is_reported_until_wait(count)
			world.wait(function()
				local response = assert(http.request { url = ("http://%s:2380/bootstrap"):format(w:address "a") })
				assert.equal("incomplete", json.decode(response.body).data)
				return select(2, run:log():gsub("Waiting for an operator", "")) == count
			end, 60, "a waits for an operator")
		end
		run:says "repair the local member"
		is_reported_until_wait(1)
		run:kill "HUP"
		is_reported_until_wait(2)

		kept.keep(w, "b")
		kept.keep(w, "c")
		run:kill "HUP"
		run:says "rejoins as a new member"
		w:converge "a b c"
		w:must_get("a", "key", "value")
		assert.not_matches("in use", run:log())
	end)
end)

describe("a recovered member without its database", function()
	world.it("keeps the writes after the backup by the runbook, of which a restore warns #invariant", function(w)
		history.configure(w)
		w:founded "a"
		w:stop "a"
		history.command(w, "a", 0, "recover", "--yes")
		history.start(w, "a")
		local name, place = history.back_up(w, "a", "saved"), datadir.at(w:machine "a".data)
		w:must_put("a", "later", "only in the WAL")
		w:stop "a"
		world.succeed("sh", "-c", 'rm "$0"/*', place.snap)
		assert.matches("No member has a database", history.command(w, "a", 4, "restore", "latest"))
		history.command(w, "a", 0, "backup", "--from", name, "--export", place.database)
		history.command(w, "a", 0, "recover", "--yes")
		history.start(w, "a")
		w:must_get("a", "k", "saved")
		w:must_get("a", "later", "only in the WAL")
	end)
end)

describe("a recovered member without its .snap files", function()
	world.it("starts with every key, and gives them to a new member after the warning's advice #invariant", function(w)
		w:founded "a"
		w:must_put("a", "key", "value")
		w:stop "a"
		history.command(w, "a", 0, "recover", "--yes")
		w:boot "a"
		w:must_get("a", "key", "value")
		w:stop "a"
		local place = datadir.at(w:machine "a".data)
		world.succeed("sh", "-c", 'rm "$0"/*.snap', place.snap)
		w:boot "a":says "may lack the restored keys"
		w:must_get("a", "key", "value")
		w:stop "a"
		-- etcd leaves such a file if it is stopped before it has recorded the snapshot in its WAL.
		assert(fs.write(("%s/%016x-%016x.snap"):format(place.snap, 2, 2), wal_log.SNAPSHOT_FILE))
		w:boot("a", { etcd = { extra = '{ ETCD_SNAPSHOT_COUNT = "1" }' } }):says "may lack the restored keys"
		world.wait(function() return not datadir.doubt(place) end, 30, "etcd has saved a snapshot")
		w:stop "a"
		w:list { "a", "b" }
		w:boot "a"
		w:boot "b":says "starting etcd"
		assert.equal(0, w:beside("b", "finish"):exit())
		w:converge "a b"
		w:must_get("b", "key", "value")
	end)
end)

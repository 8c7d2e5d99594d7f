-- report_spec.lua - `diagnose` knows what the local supervisor knows.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function diagnose(w, ...)
	local run = w:process("diagnose", { world.binary, "diagnose", w.machines.a.dir .. "/policy.lua", ... })
	run:exit(30)
	return run:stdout()
end

local function await_advice(w, pattern)
	local advice = world.wait(function()
		local text = diagnose(w):match "\nwhat to do:\n(.*)" or ""
		return text:find(pattern) and text, text
	end, 20, "diagnose advises " .. pattern)
	assert.no_matches("nothing", advice)
end

local function failing_etcd(w, message)
	local path = w.root .. "/failing"
	world.write(path, ("#!/bin/sh\n[ \"$1\" != --version ] || exec %s --version\necho '%s' >&2\nexit 1\n"):format(world.etcd, message))
	world.succeed("chmod", "+x", path)
	return ("{ %q }"):format(path)
end

describe("diagnose beside a supervisor", function()
	world.it("says why etcd exited: while it is restarted, without keep.listen, and after the supervisor has exited", function(w)
		w:founded "a"
		w:stop "a"
		kept.keep(w, "a", { exec = failing_etcd(w, "write /data/wal: no space left on device") })
		await_advice(w, "the supervisor is restarting etcd: .*no space left on device%. Free up space")
		kept.stop_all(w, "a")

		local damaged = failing_etcd(w, "walpb: crc mismatch")
		kept.keep(w, "a", { exec = damaged, keep = "{ listen = false }" })
		await_advice(w, "waiting for an operator: .*data is damaged")
		kept.stop_all(w, "a")

		assert.equal(4, kept.keep(w, "a", { exec = damaged, keep = "{ listen = false, person = 'exit' }" }):exit(20))
		await_advice(w, "fix this, then start the service: .*data is damaged")
		local report = json.decode(diagnose(w, "--json")).supervise
		assert.same({ false, "data" }, { report.running, report.last_exit.class })
	end)

	world.it("reports failing backups and a stuck learner, as the page, /status and the metrics do", function(w)
		local store = w.root .. "/store"
		kept.founded(w, "a", { backup = ("{ to = directory { path = %q }, every = 1 }"):format(store .. "/backups"), decide = "steady {}" })
		world.wait(function() return kept.status(w, "a").supervise.last_backup ~= json.null end, 20, "a backup is taken")
		assert(os.rename(store, store .. ".moved"))
		world.write(store, "not a directory")
		await_advice(w, "backup: failed: .*; fix that")
		assert.matches('job_failed{name="backup"} 1', kept.get(w, "a", "/metrics").body, 1, true)
		assert.matches("<td>backup</td><td><span class=bad>failed", kept.get(w, "a", "/").body, 1, true)
		assert(os.remove(store))
		assert(os.rename(store .. ".moved", store))
		await_advice(w, "^%s*1%. a backup failed .*EtcdBackupFails") -- the job's failure is over, but its alert is not

		world.wait(function() return cluster.add(w:client "a", w:peer "b", true) end, 20, "a learner is added")
		await_advice(w, "learner %x+ at .* is unstarted, so it cannot be promoted")
		world.wait(function() return kept.status(w, "a").supervise.jobs[1].condition == "waiting" end, 20, "/status shows it")
		kept.stop_all(w, "a")
	end)
end)

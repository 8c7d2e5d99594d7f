-- When the supervisor takes a backup.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"

describe("the backup job", function()
	local job, services, options, etcd, taken, f, now
	local clock_step = 0

	local function add(revision, at)
		local meta = { cluster_id = "ff", revision = revision, taken = at, size = 0, sha256 = "", version = etcd.version }
		local name = backups.name(meta)
		options.to.files[name .. ".db"], options.to.files[name .. ".json"] = "", json.encode(meta)
		return name
	end

	local function start()
		services = supervisor.services { backup = options }
		job = fresh("supervisor.jobs.backup", {
			["util.task"] = setmetatable({ now = function() return now end, time = function() return task.time() + now + clock_step end },
				{ __index = require "util.task" }),
			["etcd.gateway"] = { via = function() return {} end }, ["restore.etcdutl"] = { warn = function() end },
			["restore.replay_etcd"] = { warning = function() end },
			["etcd.election"] = { learn = require "etcd.election".learn, tell = function(seat, _, last)
				etcd.published, seat.published = last, last
				return true
			end },
			["backup.take"] = { take = function()
				if etcd.blocked then etcd.blocked:wait() end
				if etcd.error then return nil, etcd.error end
				taken = taken + 1
				return add(8 + taken, os.time()), { taken = os.time(), size = 7 }
			end },
		}).new(services)
	end

	before_each(function()
		options, etcd, taken, now = { to = stored.place {}, keep = 2, every = 1000, before_change = true }, {}, 0, 0
		f = { keeps = true, me = {}, probes = {}, cluster = { id = "255", alarms = {}, members = { { id = "1" }, { id = "2" } } } }
		start()
	end)

	-- Runs a step and, unless etcd blocks it, the backup that it starts. Returns the log.
	local function step()
		return table.concat(scratch.logged(function()
			job:step(f)
			if job.scheduled.task and not etcd.blocked then job.scheduled.task:join() end
		end), "\n")
	end

	it("takes a backup when the last one is old enough, whichever node took that", function()
		step()
		assert.same({ 1, 7 }, { taken, etcd.published.size })
		start()
		now = 900
		step()
		assert.equal(1, taken)
		now = 1010
		step()
		assert.equal(2, taken)
	end)

	it("lists the store once a minute between backups, and only on the coordinator", function()
		step()
		local list = spy.on(options.to, "list")
		local function listings_in_ten_minutes()
			list:clear()
			for _ = 1, 600 do
				now = now + 1
				step()
			end
			return #list.calls
		end
		assert.equal(10, listings_in_ten_minutes())
		f.keeps, services.coordinator.seat.holder = false, "a"
		assert.equal(0, listings_in_ten_minutes())
	end)

	it("reports the last backup that it remembers before it has seen quorum, and none only after reading the store", function()
		f.data_dir = { cluster_id = "255" }
		assert.equal("Last backup: unknown", job:report(f).summary)
		services.state_dir.store:remember("last_backup", { cluster_id = "ee", taken = 1700000000 })
		assert.equal("Last backup: unknown", job:report(f).summary)
		services.state_dir.store:remember("last_backup", { cluster_id = "ff", taken = 1700000000 })
		assert.equal("Last backup: 2023-11-14 22:13:20 UTC", job:report(f).summary)
		services.state_dir.store:remember("last_backup", nil)
		etcd.error = "no snapshot"
		step()
		assert.equal("Last backup: none", job:report(f).summary)
		job:reload { backup = { to = { what = "another store" } } }
		assert.equal("Last backup: unknown", job:report(f).summary)
	end)

	it("reports the remembered backup, or an unknown one, while the policy is invalid", function()
		f.data_dir, services.policy.backup, services.policy.last_good = { cluster_id = "255" }, nil, { jobs = { backup = true } }
		assert.equal("Last backup: unknown", job:report(f).summary)
		services.state_dir.store:remember("last_backup", { cluster_id = "ff", taken = 1700000000 })
		assert.equal("Last backup: 2023-11-14 22:13:20 UTC", job:report(f).summary)
	end)

	it("does not report a remembered backup that is dated in the future, which would silence the alert", function()
		f.data_dir = { cluster_id = "255" }
		add(9, os.time() + 7200)
		services.state_dir.store:remember("last_backup", { cluster_id = "ff", taken = os.time() + 7200 })
		etcd.error = "no snapshot"
		step()
		assert.equal(0, job:report(f).metrics[1][4])
		assert.equal("Last backup: unknown", job:report(f).summary)
	end)

	it("takes one when a member's etcd version changes, if the WAL is archived", function()
		local function count_with(a, b)
			f.probes = { a = { cluster_id = "255", member_id = "1", version = a }, b = { cluster_id = "255", member_id = "2", version = b },
				other = { cluster_id = "7", member_id = "3", version = "3.7.0" } }
			etcd.version = a
			step()
			return taken
		end
		assert.equal(1, count_with("3.5.16", "3.5.16"))
		assert.equal(1, count_with("3.5.16", "3.5.20"))
		options.continuous = 10
		assert.equal(2, count_with("3.5.16", "3.5.35"))
		assert.equal(2, count_with("3.5.16", nil))
		assert.equal(2, count_with("3.5.16", "3.5.35"))
		assert.equal(3, count_with("3.5.35", "3.5.35"))
		start()
		assert.equal(3, count_with("3.5.35", "3.5.35"))
		start()
		assert.equal(4, count_with("3.5.36", "3.5.35"))
	end)

	it("publishes a backup that it finds in the store", function()
		local at = os.time() - 400
		local name = add(9, at)
		step()
		assert.same({ 0, { taken = at, name = name } }, { taken, etcd.published })
	end)

	for ahead, count in pairs { [7200] = 1, [60] = 0 } do
		it(("takes %d after one that is dated %d s in the future"):format(count, ahead), function()
			add(9, os.time() + ahead)
			step()
			assert.equal(count, taken)
		end)
	end

	it("takes none without a store, or on a node that is not the coordinator", function()
		f.keeps = nil
		step()
		f.keeps, services.policy.backup = true, nil
		step()
		assert.same({ 0, "ok" }, { taken, job:report().condition })
	end)

	it("retries with exponential backoff, and reports the failure until a backup succeeds", function()
		etcd.error = "timed out"
		for failures, most in ipairs { 5, 10, 20, 40, 80, 160, 300, 300 } do
			local before = now
			step()
			now = before + most / 2 - 0.01
			step()
			assert.equal(failures, job:report().metrics[3][4])
			now = before + most
		end
		local report = job:report()
		assert.same({ "failed", "timed out" }, { report.condition, report.error })
		assert.matches("etcd%-bootstrap backup", report.advice)
		etcd.error = nil
		step()
		assert.equal("ok", job:report().condition)
	end)

	it("does not call backups overdue because the clock is corrected after a start", function()
		finally(function() clock_step = 0 end)
		step()
		clock_step = 86400
		assert.equal("ok", job:report().condition)
	end)

	it("reports overdue backups on a node that does not take them", function()
		f.keeps, services.coordinator.seat.holder = nil, "b"
		step()
		now = 2000
		assert.equal("ok", job:report().condition)
		job:reload(services.policy)
		now = 2400
		assert.matches("on the coordinator (b)", job:report().advice, 1, true)
	end)

	it("warns if the store has only backups of a cluster that this node was never in", function()
		options.to = stored.place { "ee 9 1" }
		assert.matches("not from the running cluster ff%..*restore %-%-aside.* " .. stored.name "ee 9 1":gsub("%-", "%%-"), step())
		options.to = stored.place { "ee 9 1" }
		start()
		table.insert(services.state_dir.store:journal().clusters, "238")
		assert.no_matches("not from the running cluster", step())
	end)

	it("goes on taking backups while the store shows a fork, which the job `fork` reports", function()
		local files, record = options.to.files, { kind = "restore", cluster_id = "ee", parent = "ff", began = os.time() - 5000,
			first_revision = 1000000010, replaces = { ff = { revision = 5 } } }
		add(5, os.time() - 6000)
		add(8, os.time() - 2000)
		local meta = { cluster_id = "ee", revision = 1000000020, taken = os.time() - 2000, size = 0, sha256 = "", timeline = record }
		local name = backups.name(meta)
		files[name .. ".db"], files[name .. ".json"] = "", json.encode(meta)
		step()
		assert.same({ 1, "ok" }, { taken, job:report().condition })
	end)

	it("finishes a backup across a reload, unless the store changes", function()
		etcd.blocked = task.event()
		step()
		job:reload { backup = { to = { what = "another store" } } }
		assert.is_nil(job.scheduled.task)
		step()
		job:reload(services.policy)
		etcd.blocked:set()
		job.scheduled.task:join()
		assert.equal(1, taken)
	end)

	for what, message in pairs { succeeded = false, failed = "timed out" } do
		it("lets a removal proceed once its backup has " .. what .. ", and begins that again after an interruption", function()
			etcd.error = message
			scratch.logged(function()
				assert.is_true(job:delays_removal(f, "7"))
				job:stop()
				assert.is_true(job:delays_removal(f, "7"))
				job.removal.task:join()
			end)
			assert.same({ false, message and 0 or 1 }, { job:delays_removal(f, "7"), taken })
		end)
	end

	it("does not delay the eviction of a member that was scaled away, but its retirement", function()
		f.inventory, f.data_dir = { scaled_away = { "7", "8" } }, { member_id = "8" }
		assert.is_false(job:delays_removal(f, "7"))
		scratch.logged(function()
			assert.is_true(job:delays_removal(f, "8"))
			job:stop()
		end)
	end)

	it("does not delay a removal with backup.before_change = false", function()
		options.before_change = false
		assert.is_false(job:delays_removal(f, "7"))
	end)
end)

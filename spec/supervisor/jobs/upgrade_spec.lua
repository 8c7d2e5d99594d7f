-- When a machine's etcd is replaced by the next minor version, what holds that back, and which of the two is started.
-- SPDX-License-Identifier: MIT
local as_standing = require "spec.support.as_standing"
local bolt = require "spec.support.bolt"
local disowns = require "etcd.storage.database".disowns
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local plan = require "sdk.plan"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

describe("an upgrade", function()
	after_each(function() as_standing() end)
	local job, services, lock, f, node

	-- Node b of a cluster on etcd 3.5, whose policy has 3.6. `node` models its WAL and its backups.
	before_each(function()
		local members = build.members "abc"
		f, node = build.facts("b", "abc"), { backups = 0 }
		f.me.etcd_version, f.me.running = "3.6.4", { member_id = build.id "b" }
		f.cluster = { id = build.CLUSTER, leader = build.id "a", members = members, alarms = {}, version = "3.5.0" }
		for name in ("abc"):gmatch "%l" do
			f.probes["i-" .. name] = build.with(build.etcd(name, "quorum", members), { version = "3.5.32" })
		end
		local function respond() return not node.store_error and {} or nil, node.store_error end
		local store = { what = "the store", list = respond, remove = respond,
			put = function() return not node.backup_error or nil, node.backup_error end }
		services, lock = supervisor.services { upgrade = { from = "etcd-3.5" }, backup = { to = store } }
		services.history.facts, services.run.place.database = f, "/nowhere"
		services.etcd.command = { argv = { "etcd-3.5" }, env = {} }
		services.rolling = {
			obstacle = function() return lock.busy end, try = function() return node.refusal end,
			restart = function(_, _, request)
				local failure = request.prepare and request.prepare()
				if failure then return request.tracker:record(false, failure) end
				request.commit()
				services.etcd:restart()
			end,
		}
		job = fresh("supervisor.jobs.upgrade", {
			["etcd.storage.datadir"] = { unreadable = function() return node.unreadable end,
				unfit = function(place, ...) return disowns(place.database, ...) end },
			["etcd.gateway"] = { via = function() return {} end },
			["etcd.v2_api"] = { is_served = function(_, url) return url == node.serves_v2 end },
			["launch.pending"] = { of = function() return {}, { env = {} } end },
			["standing.origin"] = { of = function() return node.origin end },
			["backup.take"] = { take = function(_, _, _, options)
				assert.equal(node.origin, options and options.record)
				if node.during_backup then node.during_backup() end
				node.backups = node.backups + 1
				return not node.backup_error and "a backup" or nil, node.backup_error
			end },
		}).new(services)
	end)

	-- Returns whether etcd is restarted.
	local function step()
		scratch.logged(job.step, job, f)
		return table.remove(services.etcd.restarts) ~= nil
	end

	local function launch(action, env)
		local command = { argv = { "etcd", "-x" }, env = env or {} }
		command = select(2, scratch.logged(job.launch, job, command, { facts = f, plan = { action = action or "start" } })) or command
		return table.concat(command.argv, " "), command
	end

	it("takes a backup, and restarts with the newer etcd once", function()
		assert.same({ true, 1, "etcd -x" }, { step(), node.backups, (launch()) })
		f.probes["i-b"].version = "3.6.4"
		assert.same({ false, "ok" }, { step(), job:report().condition })
	end)

	it("records the origin of a restored cluster in its backup", function()
		node.origin = { kind = "restore" }
		assert.same({ true, 1 }, { step(), node.backups })
	end)

	it("of a drill neither writes to the store nor needs it", function()
		as_standing { drill = true }
		node.store_error = "denied"
		assert.same({ true, 0 }, { step(), node.backups })
	end)

	it("of a cluster of one waits while the node may be a copy, and takes no backup if it is one", function()
		f.cluster.members = build.members "b"
		as_standing { moved = true }
		assert.same({ false, 0 }, { step(), node.backups })
		assert.matches("address has changed", job:report().detail, 1, true)
		as_standing { cluster_id = "7", original = build.url "a" }
		node.store_error = "denied"
		assert.same({ true, 0 }, { step(), node.backups })
	end)

	it("goes ahead on a member whose address has changed, once the store has shown that it is no copy", function()
		as_standing { moved = true }
		assert.same({ false, 0 }, { step(), node.backups })
		as_standing()
		assert.same({ true, 1 }, { step(), node.backups })
	end)

	it("fails without a restart while the newer etcd rejects the command", function()
		node.refusal = "flag provided but not defined"
		assert.same({ false, "failed", node.refusal }, { step(), job:report().condition, job:report().error })
		node.refusal = nil
		assert.same({ true, "ok" }, { step(), job:report().condition })
	end)

	it("starts the older etcd again after an attempt that was given up", function()
		assert.is_true(step())
		services.policy.upgrade = nil
		step()
		services.policy.upgrade = { from = "etcd-3.5" }
		assert.equal("etcd-3.5 -x", (launch()))
	end)

	local function of(name, more) return function() build.with(f.probes["i-" .. name], more) end end
	for what, case in pairs {
		["the newer etcd's version is unknown"] = { function() f.me.etcd_version = "4.0.0" end, "version of the new etcd binary" },
		["no cluster responds"] = { function() f.cluster = nil end, "no cluster with quorum is reachable" },
		["the node is paused"] = { function() f.paused = true end, "this node is paused" },
		["etcd has an alarm"] = { function() f.cluster.alarms[1] = { alarm = "NOSPACE" } end, "alarm NOSPACE" },
		["there is no backup store"] = { function() services.policy.backup = nil end, "requires a backup" },
		["the cluster is two versions behind"] = { function() f.cluster.version = "3.4.0" end, "version is 3.4.0" },
		["a member is a learner"] = { function() f.cluster.members[3].learner = true end, "c is still a learner" },
		["a voter is unhealthy"] = { of("c", { verdict = "no-quorum" }), "c (67) is unhealthy" },
		["the store hangs"] = { function() node.store_error = "timed out" end, "cannot use the store: timed out" },
		["a downgrade is in progress"] = { of("a", { downgrading = true }), "downgrade is in progress" },
		["a member is two versions behind"] = { of("a", { version = "3.4.23" }), "a runs etcd 3.4.23" },
		["a member has an unfit patch release"] = { of("a", { version = "3.5.16" }), "requires 3.5.32 or later" },
		["another member still serves the v2 API"] = { function() node.serves_v2 = build.client "c" end, "restart` on c" },
		["a member is ahead"] = { of("a", { version = "3.7.0" }), "a runs etcd 3.7.0" },
		["this is the leader, and others are behind"] = { function() f.cluster.leader = build.id "b" end, "leader is upgraded last" },
		["another node holds the lock"] = { function() lock.busy = "c is upgrading etcd" end, "c is upgrading etcd" },
		["etcd serves the v2 API"] = { function() services.policy.etcd.extra.ETCD_ENABLE_V2 = "true" end, "runs with --enable-v2" },
	} do
		it("waits without the lock if " .. what, function()
			case[1]()
			assert.same({ false, false, 0, "waiting" }, { step(), lock.held, node.backups, job:report().condition })
			assert.matches(case[2], job:report().detail, 1, true)
		end)
	end

	it("includes the leader once all others run the newer etcd", function()
		f.cluster.leader = build.id "b"
		for name in ("ac"):gmatch "%l" do f.probes["i-" .. name].version = "3.6.4" end
		assert.is_true(step())
	end)

	for what, change in pairs {
		["etcd is starting"] = function() services.etcd.ready = false end, ["etcd is down"] = function() f.me.running = nil end,
		["the policy has none"] = function() services.policy.upgrade = nil end, ["the member is a learner"] = of("b", { verdict = "learner" }),
	} do
		it("is not due while " .. what, function()
			change()
			assert.same({ false, false, "ok" }, { step(), lock.held, job:report().condition })
		end)
	end

	for what, case in pairs {
		["the backup fails"] = { function() node.backup_error = "the disk is full" end, "the disk is full" },
		["the node is paused during the backup"] = { function() f.paused = true end, "this node is paused" },
	} do
		it("fails if " .. what, function()
			node.during_backup = case[1]
			assert.same({ false, false }, { step(), lock.held })
			assert.matches(case[2], job:report().error, 1, true)
		end)
	end

	it("does not take the lock for another backup until the store accepts a write", function()
		node.backup_error = "the disk is full"
		assert.same({ false, false, 1 }, { step(), step(), node.backups })
		node.backup_error = nil
		assert.is_true(step())
	end)

	it("has the older etcd take a Raft snapshot first if the newer one could not read the WAL", function()
		node.unreadable = 7
		assert.is_true(step())
		local line, command = launch("start", { ETCD_SNAPSHOT_COUNT = "9", ETCD_NAME = "b" })
		assert.same({ "etcd-3.5 -x --snapshot-count=1", { ETCD_SNAPSHOT_COUNT = false, ETCD_NAME = "b" } }, { line, command.env })
		assert.is_false(step())
		assert.matches("etcd 3.6 cannot read WAL entry 7", services.operations.trackers.upgrade.waiting, 1, true)
		node.unreadable = nil
		assert.same({ true, 1, "etcd -x" }, { step(), node.backups, (launch()) })
	end)

	it("continues if it became the leader during the restart for a Raft snapshot", function()
		node.unreadable = 7
		assert.is_true(step())
		launch()
		node.unreadable, f.cluster.leader = nil, build.id "b"
		assert.same({ true, "etcd -x" }, { step(), (launch()) })
	end)

	it("waits if the newer etcd would take a live member for removed", function()
		local here = scratch.new()
		local function database(id)
			local noted = { "members_removed", bolt.inline { { plan.hex(id), "removed" } }, true }
			services.run.place.database = here:write("db", bolt.meta(0, 3, 5) .. bolt.meta(1, 3, 4) .. bolt.full "" .. bolt.leaf_page(3, { noted }))
		end
		database(build.id "c")
		assert.is_false(step())
		assert.matches("marks c as removed, so etcd 3.6", job:report().detail, 1, true)
		database "999"
		assert.is_true(step())
		here:remove()
	end)

	it("starts the older etcd, with the newer as its fallback, until the cluster has the newer version", function()
		assert.equal("etcd", select(2, launch()).fallback.argv[1])
		f.cluster.version = "3.6.0"
		assert.equal("etcd -x", (launch()))
	end)

	it("bootstraps with the newer etcd, and keeps it", function()
		f.cluster = nil
		assert.same({ "etcd-3.5 -x", "etcd -x", "etcd -x" }, { (launch()), (launch "new"), (launch()) })
	end)

	it("continues with the newer etcd if the older one exited because its cluster is newer", function()
		assert.same({ false, true }, { job:exited { class = "crash" }, job:exited { class = "version" } })
		f.cluster, services.etcd.command.argv[1] = nil, "etcd"
		assert.same({ "etcd -x", false }, { (launch()), job:exited { class = "version" } })
	end)
end)

-- What `diagnose` finds out beyond a look: the marker, the log, and how a lost cluster is restored.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local recorded_findings = require "diagnose.recorded_findings"

describe("diagnose", function()
	local f, run, place

	before_each(function()
		f = build.facts("c", "abc")
		place = { path = "/d", wal_dir = "/wal" }
		run = { policy = { path = "/p.lua", state_dir = "/state", etcd = { data_dir = "/d", extra = {}, tls = {}, scheme = "http" } }, place = place }
		run.policy.keep, run.state, run.mode = {}, { recall = function() end }, {}
		run.policy.output, run.once = {}, function() end
	end)

	-- Everything that is found, where the survivors are these, the furthest first.
	local function examined(survivors, backup, action)
		local disk = { extent = function(at) return at == place and { index = 7 } end, asides = function() return 2 end, doubt = function() return "doubt" end }
		local stubs = { ["etcd.storage.installer"] = disk, ["etcd.storage.datadir"] = disk, ["restore.recovery.survivors"] = {
			lost = function() return survivors and { id = "255", members = build.members "ab", name = "" } or nil end,
			rank = function() return survivors end,
			backup = function() return backup end, history = function() return { clusters = {} } end,
			is_corrupt = function() return false end, may_have_data = function() return true end,
		}, ["diagnose.precheck"] = { recovery = function() return { kind = "recovery" } end } }
		stubs["diagnose.precheck"].TIMEOUT = 20
		for name in ("extra_facts lost_quorum recommendation"):gmatch "%S+" do stubs["diagnose." .. name] = fresh("diagnose." .. name, stubs) end
		local module = fresh("diagnose.findings", stubs)
		return recorded_findings.flatten(
			module.examine(run, { facts = f, action = action, plan = { action = action or "wait", reason = "it waits" } }, {}))
	end

	it("says that nothing is wrong if the problems are only notices", function()
		f.supervisor = { state = "boot", running = true, jobs = {} }
		assert.same({ "wait: the supervisor is about to start etcd", "doubt" }, examined(nil, nil, "start").advice)
	end)

	it("names the supervisor's hung etcd as what `run` would wait for", function()
		f.supervisor, f.data_dir.locked = { state = "run", running = true, jobs = {} }, true
		assert.equal("the supervisor's etcd is running, but does not respond", examined().turn.plan.reason)
		f.probes["i-c"] = build.probe("c", "unknown", { code = "tls", why = "refused" })
		assert.equal("it waits", examined().turn.plan.reason)
	end)

	it("has no cluster to restore where none is lost, or a leader may be being elected", function()
		local d = examined()
		assert.same({ nil, nil, 2, "/state/pause" }, { d.lost, d.restore, d.asides, d.pause })
		assert.equal("doubt", d.advice[#d.advice])
		f.electing = true
		assert.is_nil(examined({}).lost)
	end)

	it("has the commands for the listed machines, from the survivor that has come furthest", function()
		f.founding = { list = build.founders "cd" }
		local d = examined { { name = "a", revision = 7, client_url = build.client "a" } }
		assert.same({ "c", "d" }, { d.restore.machines[1].name, d.restore.machines[2].name })
		assert.matches("ETCDCTL_ENDPOINTS=" .. build.client "a" .. " etcdctl snapshot save /d.ff.snapshot", d.restore.snapshot[1], 1, true)
		assert.equal("etcd-bootstrap recover /p.lua", d.recover)
		assert.equal("t-after-ff", d.restore.token)
		assert.matches("--wal-dir=/wal.restoring-ff", d.restore.machines[1].commands[3], 1, true)
		f.me.token = nil
		assert.equal("etcd-cluster-after-ff", examined({ { name = "a" } }).restore.token)
	end)

	it("begins with starting the service if it is stopped everywhere, even if a backup is newer", function()
		f.probes = { ["i-a"] = build.probe("a", "refused"), ["i-b"] = build.probe("b", "refused") }
		local function first(action) return examined({ { name = "c", mine = true } }, { needed = 99 }, action).advice[1] end
		assert.matches("^start the service on every node", first "start")
		assert.no_matches("starting loses nothing", first "fail")
		f.probes["i-b"] = build.probe("b", "no-quorum")
		assert.no_matches("starting loses nothing", first "start")
	end)

	it("has those for the members that were, where the machines are not known, and copies a database where nobody answers", function()
		local d = examined { { name = "a", why = "refused" } }
		assert.same({ "a", "b" }, { d.restore.machines[1].name, d.restore.machines[2].name })
		assert.matches("^cp /d/member/snap/db ", d.restore.snapshot[1])
	end)

	it("copies the database where etcd wants a login, which it gives nobody without quorum", function()
		run.policy.etcd.user = "root"
		assert.matches("^cp /d/member/snap/db ", examined({ { name = "a", revision = 7, client_url = build.client "a" } }).restore.snapshot[1])
	end)

	it("has the tools of the etcd that the lost cluster ran, where this machine's is not known", function()
		f.me.etcd_version = nil
		f.probes = { a = build.etcd("a", "no-quorum", {}, "255"), b = build.etcd("b", "quorum", {}, "16") }
		f.probes.a.version, f.probes.b.version = "3.3.1", "3.8.0"
		local find = spy.on(require "restore.etcdutl", "find")
		finally(function() find:revert() end)
		examined { { revision = 7, client_url = build.client "a" } }
		assert.spy(find).was_called_with "3.3.1"
	end)

	it("reads the log of a member, and asks finish where its etcd runs", function()
		assert.same({ nil, nil }, { examined().log, examined().after })
		f.data_dir.state, f.data_dir.cluster_id, f.data_dir.member_id = "member", build.CLUSTER, build.id "c"
		f.me.running = { cluster_id = build.CLUSTER, member_id = build.id "c" }
		local d = examined()
		assert.same({ { index = 7 }, "string" }, { d.log, type(d.after.action) })
	end)

	it("says that a cluster which has had quorum has lost it, even while the client port does not respond", function()
		f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "c", used = true }
		f.me.running, f.probes["i-c"] = {}, build.etcd("c", "no-quorum", build.members "abc")
		assert.matches("has lost quorum", examined().after.reason)
	end)

	it("recommends no recovery if only the client ports are blocked", function()
		f.probes["i-a"] = build.probe("a", "unknown", { cluster_id = "255", client_connect_error = "refused" })
		f.clusters = { { id = "255", quorum = false, alarms = {}, members = build.members "a" } }
		assert.is_nil(examined({ { name = "a" } }).lost)
	end)

	it("asks for the marker, which a look does only where it could matter", function()
		run.policy.marker = { read = function() return false end, write = next }
		examined()
		assert.is_nil(f.marker_unknown)
		run.policy.marker.read = function() return nil, "no route" end
		examined()
		assert.equal("no route", f.marker_unknown)
		f.marker, f.marker_unknown = { cluster_id = "255" }, nil
		examined()
		assert.is_nil(f.marker_unknown)
	end)
end)

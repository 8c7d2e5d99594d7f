-- What the tests of `diagnose` conclude from their measurements, and which advice leads.
-- SPDX-License-Identifier: MIT
local diagnosis = require "spec.support.diagnosis"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local json = require "core.json"
local sandbox = require "diagnose.sandbox"
local scratch = require "spec.support.scratch"
local steps = require "diagnose.steps"
local tables = require "util.tables"
local task = require "core.task"

local STALLED = { seconds = false, code = "timeout", error = "a synced write of 4 KiB did not finish within 2.5 s" }
local MISSING = { path = "/usr/bin/etcd", error = "the program /usr/bin/etcd was not found; install it" }
local HIDDEN = { unit = "u.service", path = "/home/etcd", setting = "ProtectHome=yes", hidden = true, undo = "ProtectHome=no" }
local APART = { a = "no-quorum" }

local function unit(state, disabled) return { unit = { name = "u.service", state = state, restarts = 0, disabled = disabled } } end

local function listing(...)
	local problems = {}
	for i, one in ipairs { ... } do problems[i] = { cause = one[1], severity = one[2], detail = one[3], advice = one[4] } end
	return problems
end

-- No node has data, and the service cannot identify its instance.
local function first_boot(situation)
	situation.disk, situation.members = "empty", {}
	situation.supervisor = { state = "boot", problems = listing { "not-ready", "warning", "set self" } }
	return situation
end

local function first_step(situation)
	local text = diagnosis.run(situation)
	return text:match "\nwhat to do:\n  ([^\n]*)", text
end

describe("the first step of diagnose", function()
	for _, case in ipairs {
		{ "is none on a healthy node", "^nothing: etcd on this node is healthy", {} },
		{ "is none if only a burst of connections is lost", "^nothing", { measured = { peer = { b = { lost = 9, burst = true } } } } },
		{ "is none for a floating address that another node holds", "^nothing",
			{ measured = { port = { client = { foreign = true, own = false } } } } },
		{ "names this node's address if no interface has it", "^1%. etcd listens at .*bring the interface up",
			{ measured = { port = { client = { foreign = true } } } } },
		{ "blames no read-only setting without a denial", "^1%. only 2 of 3", { disk = "member",
			measured = { blocked = { unit = "u", path = "/var/lib/etcd", setting = "ProtectSystem=strict", undo = "" } } } },
		{ "is none for one lost connection", "^nothing", { measured = { peer = { b = { lost = 1 } } } } },
		{ "is none if this user may not write", "^nothing", { measured = { disk = { seconds = false, code = "denied", error = "no" } } } },
		{ "is none for a clock that is less than a second off", "^nothing", { measured = { peer = { b = { ahead = 0.9 } } } } },
		{ "says that the cause is unknown if all tests pass", "^1%. local etcd is running but not healthy.*the cause is unknown",
			{ answers = APART } },
		{ "names a stalled disk", "^1%. the disk of /var/lib/etcd is stalled.*`fsfreeze %-%-unfreeze /var/lib/etcd`",
			{ answers = APART, measured = { disk = STALLED } }, without = "cause is unknown" },
		{ "names a stalled disk before the network", "^1%. the disk", { measured = { disk = STALLED, peer = { b = { lost = 7 } } } } },
		{ "names a stalled disk if the voters run, but have no leader", "^1%. the disk.*%d%. no quorum",
			{ answers = { a = "no-quorum", b = "no-quorum", c = "no-quorum" }, measured = { disk = STALLED } }, whole = true },
		{ "blames this node for loss to every peer", "^1%. the network loses.*link on this node:",
			{ measured = { peer = { b = { lost = 7 }, c = { lost = 6 } } } } },
		{ "blames the one peer with loss", "^1%. the network loses.*link on c:", { measured = { peer = { c = { lost = 7 } } } } },
		{ "blames both ends if there is no other peer", "link on this node and on b:",
			{ members = { "a", "b" }, machines = { c = "gone" }, desired = 2, measured = { peer = { b = { lost = 7 } } } } },
		{ "blames no network for a terminated instance", "^1%. only 2 of 3.*is gone", { machines = { c = "dead" } },
			without = "firewall" },
		{ "blames the clock that differs from the others", "^1%. the clock of c is 1h0m ahead of this node's; set the clock on c,",
			{ measured = { peer = { c = { ahead = 3600 } } } } },
		{ "starts a stopped member before it sets a clock", "^1%. only 2 of 3",
			{ answers = { c = "refused" }, measured = { peer = { b = { ahead = 3600 } } } } },
		{ "blames a firewall for a timeout at a listener", "^1%. a firewall on this node drops.*port 2379 ",
			{ measured = { port = { client = { outcome = "dropped", code = "timeout" } } } } },
		{ "blames no firewall if the listener's queue is full", "^1%. the test port failed; the cause is unknown",
			{ measured = { port = { client = { outcome = "dropped", queued = 4097 } } } } },
		{ "blames no firewall for a port that does not respond", "^1%. the test port failed; the cause is unknown",
			{ measured = { port = { client = { outcome = "silent" } } } } },
		{ "blames a firewall if no peer gets through to an unhealthy member", "^1%. other members are running.*allow TCP port 2380",
			{ answers = APART, measured = { inbound = { working = 0 } } }, without = "member away" },
		{ "blames no firewall for a healthy member behind a local proxy", "^nothing", { measured = { inbound = { working = 0 } } } },
		{ "blames a firewall for stalled connections", "^1%. other members", { answers = APART, measured = { inbound = { stalled = 2 } } } },
		{ "blames no firewall beside packet loss", "^1%. the network loses", { answers = APART,
			measured = { inbound = { stalled = 2 }, peer = { b = { lost = 7 } } } }, without = "allow TCP" },
		{ "blames the MTU if a member is unhealthy", "^1%. only small packets.*MTU on c,",
			{ answers = { c = "no-quorum" }, measured = { peer = { c = { large = "silent" } } } } },
		{ "blames no MTU for a link that may only be slow", "^nothing",
			{ measured = { peer = { c = { large = "silent", seconds = 0.6, election_timeout = 10 } } } } },
		{ "names a missing program before the start", "^1%. the program.*\n  2%. the unit u.service is stopped.*systemctl start u",
			{ disk = "member", measured = { program = MISSING, service = unit "inactive" } }, whole = true },
		{ "enables a disabled unit", "`systemctl enable %-%-now u.service`", { disk = "member", measured = { service = unit("inactive", true) } } },
		{ "blames no firewall if etcd exits during the test", "^1%. the test port failed",
			{ measured = { port = { peer = { outcome = "closed", listens = false } } } } },
		{ "names a backup volume that is not mounted", "^1%. this node cannot use the backup store: not mounted",
			{ measured = { store = { path = "/b", error = "not mounted", code = "io" } } } },
		{ "blames no store that only this user may not read", "^nothing", { measured = { store = { path = "/b", error = "no", code = "denied" } } } },
		{ "names a lack of CPU time", "^1%. etcd is starved", { answers = APART, measured = { cpu = { waited = 0.9 } } } },
		{ "names it before the supervisor's passing symptom", "^1%. etcd is starved",
			{ measured = { cpu = { waited = 0.9 } }, supervisor = { problems = listing { "member-down", "warning", "b" } } } },
		{ "blames no CPU beside a stalled disk", "^1%. the disk", { answers = APART, measured = { cpu = { waited = 0.9 }, disk = STALLED } },
			without = "starved" },
		{ "names a very slow disk for an unhealthy etcd", "^1%. the disk of /var/lib/etcd is very slow",
			{ answers = APART, measured = { disk = { seconds = 1.5 } } }, without = "cause is unknown" },
		{ "does not explain another member's fault with this node's disk", "^1%. only 2 of 3.*%d%. the disk of",
			{ answers = { c = "no-quorum" }, measured = { disk = { seconds = 1.5 } } }, whole = true },
		{ "names a very slow link for an unhealthy etcd", "^1%. a round trip between this node and c",
			{ answers = APART, measured = { peer = { c = { seconds = 0.8 } } } } },
		{ "starts a stopped member before it raises a CPU limit", "^1%. only 2 of 3.*%d%. etcd is starved",
			{ answers = { c = "refused" }, measured = { cpu = { waited = 0.9 } } }, whole = true },
		{ "does not explain an unhealthy etcd with figures since its start", "^1%. local etcd is running but not healthy",
			{ answers = APART, measured = { etcd = { leader_changes = 90 }, uptime = 600 } } },
		{ "names a frozen unit", "^1%. the unit u.service is frozen; run `systemctl thaw", { measured = { service = unit "frozen" } } },
		{ "names a masked unit", "^1%. the unit u.service is masked.*systemctl unmask", { disk = "member", measured = { service = unit "masked" } } },
		{ "starts no unit on damaged data", "^1%. .*damaged", { disk = "damaged", measured = { service = unit "inactive" } },
			without = "systemctl start" },
		{ "names the sandbox in place of a mode", "^1%. the unit u.service hides /home/etcd", { disk = "member",
			host = { denied = { { path = "/home", wanted = "/home/etcd", user = "etcd", owner = "root", mode = "0000" } } },
			measured = { blocked = HIDDEN } }, without = "give user" },
		{ "blames no sandbox in which etcd runs", "^nothing", { measured = { blocked = HIDDEN } } },
		{ "prefers the supervisor's reason to root's view", "^1%. the supervisor reports: cannot read /home/etcd$",
			{ disk = "member", supervisor = { state = "boot", problems = listing { "not-ready", "warning", "cannot read /home/etcd",
				"if this persists, run `etcd-bootstrap diagnose` on this node" } } }, without = "cause is unknown" },
		{ "is root's more exact cause, before the supervisor's", "^1%. [^\n]*instance list is known to be complete.*%d%. the supervisor reports another.*set self",
			first_boot { list = { complete = false } }, whole = true },
		{ "is the supervisor's reason if root has no instance list", "^1%. the supervisor reports: set self.*%d%. discovery failed",
			first_boot { inventory_why = "no credentials" }, whole = true },
		{ "prefers a failed test to the supervisor's symptom", "^1%. the disk", { answers = APART, measured = { disk = STALLED },
			supervisor = { problems = listing { "not-ready", "warning", "not healthy", "read the log" } } }, without = "read the log" },
		{ "reports what only the supervisor lists, even with a newer code", "^1%. the supervisor saw this in its last pass: odd; mend it",
			{ supervisor = { problems = listing { "from-the-future", "warning", "odd", "mend it" } } } },
		{ "does not say `nothing` beside the supervisor's notice", "^1%. paused",
			{ paused = true, supervisor = { problems = listing { "paused", "notice", "paused" } } }, without = "the supervisor" },
	} do
		it(case[1], function()
			local step, text = first_step(case[3])
			assert.matches(case[2], case.whole and text:match "\nwhat to do:\n  (.*)" or step)
			if case.without then assert.not_matches(case.without, text:match "\nwhat to do:\n(.*)") end
		end)
	end

	for name, situation in pairs {
		["lost quorum"] = { answers = { a = "no-quorum", b = "refused", c = "refused" } },
		["a stopped cluster"] = { disk = "member", answers = { b = "refused", c = "refused" } },
		["damaged data"] = { disk = "damaged" },
		["discarded writes"] = { answers = { a = { verdict = "no-quorum", passed_over = 12 } } },
		["a split brain"] = { answers = { c = { verdict = "quorum", cluster_id = "255" } } },
	} do
		it("stays that for " .. name .. ", whatever else fails", function()
			local failing = tables.copy(situation)
			failing.measured = { disk = STALLED, program = MISSING }
			local step, text = first_step(failing)
			assert.equal(first_step(situation), step)
			assert.matches("\n  %d%. the disk of", text)
		end)
	end
end)

describe("a measurement on a healthy node", function()
	local function fsync(count, mean, p99) return { etcd = { fsync = { count = count, mean = mean, p99 = p99 } } } end
	local function elections(count, uptime) return { etcd = { leader_changes = count }, uptime = uptime } end
	local function behind(count) return { a = { verdict = "quorum", applied = 10 + count }, c = "quorum" } end
	local function link(given) return { peer = { b = given } } end

	-- The test, its result, the measurement, and the step if there is one.
	for _, case in ipairs {
		{ "cpu", "ok", { cpu = { ran = 0.002, waited = 0.12 } } },
		{ "cpu", "unusual", { cpu = { ran = 0.15, waited = 0.6 } } },
		{ "cpu", "unusual", { cpu = { ran = 0.038, waited = 1.2 } } },
		{ "cpu", "failed", { cpu = { ran = 0, waited = 0 } }, "etcd is starved" },
		{ "cpu", "failed", { cpu = { ran = 0.03, waited = 2 } }, "etcd is starved" },
		{ "cpu", "failed", { cpu = { ran = 0.012, waited = 0.411 } }, "etcd is starved" },
		{ "cpu", "failed", { cpu = { ran = 0.006, waited = 0.813 } }, "etcd is starved" },
		{ "disk-write", "ok", { disk = { seconds = 0.06 } } },
		{ "disk-write", "unusual", { disk = { seconds = 0.4 } } },
		{ "disk-write", "failed", { disk = { seconds = 2.1 } }, "very slow: a synced write of 4 KiB took 2.1 s" },
		{ "disk-space", "ok", { disk = { bytes = 5e6, holds = { state = true } } } },
		{ "disk-space", "unusual", { disk = { bytes = 136e6 } }, answers = { a = { verdict = "quorum", db_size = 10000000 } } },
		{ "disk-space", "failed", { disk = { bytes = 70e6 } }, "nearly full", answers = { a = { verdict = "quorum", db_size = 10000000 } } },
		{ "disk-space", "failed", { disk = { inodes = 9 } }, "nearly full" },
		{ "disk-space", "failed", { disk = { bytes = 1e9 } }, "until 2.1 GB", answers = { a = { verdict = "quorum", db_size = 2000000000 } } },
		{ "disk-space", "ok", { disk = { bytes = 1e9, holds = { wal = true } } }, answers = { a = { verdict = "quorum", db_size = 2000000000 } } },
		{ "port", "ok", { port = { peer = { seconds = 0.3 } } } },
		{ "port", "unusual", { port = { peer = { seconds = 0.8 } } } },
		{ "port", "failed", { port = { peer = { seconds = 2.2 } } }, "the test port failed" },
		{ "peer", "ok", link { seconds = 0.08 } },
		{ "peer", "ok", link { seconds = 0.4, election_timeout = 5 } },
		{ "peer", "unusual", link { seconds = 0.4 } },
		{ "peer", "unusual", link { lost = 1 } },
		{ "peer", "unusual", link { lost = 9, burst = true } },
		{ "peer", "unusual", link { lost = 20, election_timeout = 10 } },
		{ "peer", "unusual", link { late = 2.5, election_timeout = 10 } },
		{ "peer", "failed", link { seconds = 0.8 }, "half of etcd's default election timeout, 1.0 s; check the network link on b" },
		{ "peer", "failed", link { seconds = 0.3, election_timeout = 0.5 }, "half of etcd's election timeout, 500 ms" },
		{ "peer", "failed", link { lost = 20 }, "a round trip between this node and b" },
		{ "peer", "failed", link { late = 2.5 }, "diagnose` on b" },
		{ "peer", "failed", link { large = "silent" }, "large packets are lost or very slow.*MTU on b" },
		{ "etcd-lag", "ok", {}, me = "c", answers = behind(900) },
		{ "etcd-lag", "unusual", {}, me = "c", answers = behind(9000) },
		{ "etcd-fsync", "ok", fsync(5000, 0.004, 0.064) },
		{ "etcd-fsync", "unusual", fsync(5000, 0.03, 0.256) },
		{ "etcd-fsync", "unusual", fsync(30, 2, math.huge) }, -- one stall
		{ "etcd-fsync", "unusual", fsync(200, 0.3, 0.008) },
		{ "etcd-fsync", "unusual", fsync(200, 0.3, 0.512), "300 ms on average since etcd started.*may be over" },
		{ "etcd-fsync", "unusual", fsync(5000, 0.04, 2.048), "99 %% within 2.0 s.*may be over" },
		{ "etcd-leader-changes", "ok", elections(4, 60) },
		{ "etcd-leader-changes", "ok", elections(40, 300 * 86400) },
		{ "etcd-leader-changes", "unusual", elections(40, 86400) },
		{ "etcd-leader-changes", "unusual", elections(40, 3600), "40 since etcd started 1h0m ago.*may be over" },
	} do
		local name, result, measured, step = table.unpack(case)
		it(("of %s is %s %s a step: %s"):format(name, result, step and "with" or "without", step or ""), function()
			local _, problems, found = diagnosis.run { measured = measured, answers = case.answers, me = case.me }
			local check = tables.find(found.checks, "name", name)
			assert.same({ result == "failed" and result or "ok", result == "unusual" or nil }, { check.result, check.stands_out })
			assert.same({}, problems)
			assert.matches(step or "^nothing", found.advice[1])
		end)
	end

	it("fails for a learner that is far behind", function()
		local _, _, found = diagnosis.run { members = { { name = "a", learner = true }, "b", "c" },
			answers = { a = { verdict = "learner", applied = 10 }, b = { verdict = "quorum", applied = 9010 } } }
		assert.equal("failed", tables.find(found.checks, "name", "etcd-lag").result)
		assert.matches("local etcd is 9000 entries behind; wait", table.concat(found.advice, "\n"))
	end)
end)

describe("an error from a volume", function()
	local EROFS, REPAIR = "Read-only file system", "^the volume at /var/lib/etcd has failed.*dmesg.*Stop the service.*"
	local FSCK = REPAIR .. "copy what is readable.*`umount /var/lib/etcd && fsck %-p /dev/sdb`.*Start the service$"
	local NFS = { type = "nfs4", source = "server:/etcd" }
	local function failure(text, code) return { seconds = false, error = "cannot write: " .. text, code = code or "io" } end

	local function check(situation, name, result, step)
		local _, _, found = diagnosis.run(situation)
		assert.equal(result, tables.find(found.checks, "name", name).result)
		assert.matches(step, found.advice[1])
		return table.concat(found.advice, "\n")
	end

	for _, case in ipairs {
		{ "on a writable mount", EROFS, "denied", "failed", FSCK },
		{ "in a sandbox", EROFS, "denied", "not tested", "^nothing", { read_only = true } },
		{ "without a mount table", EROFS, "denied", "not tested", "^nothing", { type = "" } },
		{ "in a sandbox, if the file system has failed", EROFS, "denied", "failed", FSCK, { read_only = true, failed = true } },
		{ "for this user", "Permission denied", "denied", "not tested", "^nothing" },
		{ "on ext4", "Input/output error", "io", "failed", FSCK },
		{ "on XFS", "Structure needs cleaning", "io", "failed", REPAIR .. "check /dev/sdb with the tools of xfs", { type = "xfs" } },
		{ "on NFS", "Stale file handle", "io", "failed", "server.*`umount /var/lib/etcd`, and mount", NFS },
		{ "on the root file system", "Bad message", "io", "failed", "Reboot, so that [^`]*$", { point = "/" } },
		{ "with space reported", "No space left on device", "io", "failed", "; free space or inodes" },
		{ "with space reported", "Disk quota exceeded", "io", "failed", "raise its quota" },
		{ "without a repair", "Too many open files", "io", "failed", "; correct that error" },
	} do
		it(("%s %s is %s"):format(case[2], case[1], case[4]), function()
			check({ measured = { disk = failure(case[2], case[3]), mount = case[6] } }, "disk-write", case[4], case[5])
		end)
	end

	it("replaces the advice to start etcd, or to mount the volume for writing", function()
		local reason = "etcd exited: read-only file system. Mount the volume for writing"
		for _, supervisor in ipairs { false, { state = "person", person = reason, state_dir_error = EROFS } } do
			local advice = check({ disk = "member", supervisor = supervisor or nil, measured = { disk = failure(EROFS, "denied") } },
				"disk-write", "failed", FSCK)
			assert.not_matches("\n", advice)
		end
	end)

	it("stops no running etcd for its state directory without a condition", function()
		local disk = failure "Input/output error"
		disk.holds = { state = true }
		check({ measured = { disk = disk } }, "disk-write", "failed", "Once the cluster can do without this member, stop")
	end)

	it("fails disk-space if the volume cannot be examined", function()
		check({ measured = { disk = { bytes = false, unexamined = failure "Input/output error" } } }, "disk-space", "failed", FSCK)
	end)

	it("fails disk-backups, and leaves the service running", function()
		local step = "^backups fail, because the volume at /b has failed.*`umount /b"
		local job = { name = "backup", condition = "failed", error = "cannot write /b/x: " .. EROFS, part_of = "backup" }
		for _, situation in ipairs {
			{ measured = { store = { path = "/b", error = "cannot list /b: Stale file handle", code = "io" }, mount = NFS } },
			{ measured = { store = { path = "/b" }, mount = { failed = true } } },
			{ measured = { store = { path = "/b" } }, supervisor = { jobs = { job } } },
		} do
			assert.not_matches("the service", check(situation, "disk-backups", "failed", step))
		end
		check({ measured = { store = { path = "/b", error = "timed out", code = "timeout" } } }, "disk-backups", "failed", "in time")
		check({ measured = { store = { path = "/b" }, mount = { read_only = true } } }, "disk-backups", "ok", "^nothing")
		check({ measured = { store = { path = "/b" } }, supervisor = { jobs = { job } },
			host = { denied = { { path = "/b", wanted = "/b", read_only = true, backups = true } } } }, "disk-backups", "ok", "read%-only")
	end)
end)

describe("diagnose --json", function()
	it("has the tests, and otherwise changes only its advice if one fails", function()
		local situation = { json = true, answers = APART, supervisor = { problems = {} } }
		local before = json.decode((diagnosis.run(situation)))
		situation.measured = { disk = STALLED }
		local after = json.decode((diagnosis.run(situation)))
		assert.same({ name = "disk-write", subject = "/var/lib/etcd", result = "failed", detail = STALLED.error },
			tables.find(after.checks, "name", "disk-write"))
		assert.matches("^the disk of", after.advice[1])
		assert.is_nil(after.supervise.problems)
		before.checks, before.advice, after.checks, after.advice = nil, nil, nil, nil
		assert.same(before, after)
	end)

	it("has the other tests if one raises an error", function()
		local checks = json.decode((diagnosis.run { json = true, measured = { port = { peer = { outcome = "?" } } } })).checks
		assert.matches("^internal error", tables.find(checks, "result", "not tested").detail)
		assert.equal("ok", tables.find(checks, "name", "etcd-leader").result)
	end)
end)

describe("the steps of diagnose", function()
	local function of(text)
		local job = { name = "fork", condition = "failed", critical = true, error = "x", advice = text }
		return select(3, diagnosis.run { supervisor = { jobs = { job } } }).steps
	end

	it("begin, in an older supervisor's text, at a sentence with its own condition, and never inside a quotation", function()
		assert.same({ "x; stop it. Then move it. That loses data", "Otherwise wait", "If that lasts, run `a. If b`" },
			of "stop it. Then move it. That loses data. Otherwise wait. If that lasts, run `a. If b`")
		assert.same({ 'x; it said "No. If so"' }, of 'it said "No. If so"')
	end)

	it("do not repeat, and give no command twice", function()
		local lines, refer = steps.distinct { "run `df -i`, and run `df -i` again", "set `a b`", "set `a b`",
			"run `df -i` on c", "use `etcd-bootstrap resume`, and `a b`" }
		assert.same({ "run `df -i`, and run that command again", "set `a b`", "run the command of step 1 on c",
			"use `etcd-bootstrap resume`, and `a b`" }, lines)
		assert.equal("wait for the command of step 4", refer "wait for `etcd-bootstrap resume`")
	end)
end)

describe("a unit's sandbox", function()
	for _, case in ipairs {
		{ "/home/etcd", "read", { ProtectHome = "yes" }, "ProtectHome=yes" },
		{ "/homework", "write", { ProtectHome = "yes" } },
		{ "/home/etcd", "write", { ProtectHome = "tmpfs", BindPaths = "/srv/x:/home/etcd:rbind" } },
		{ "/home/etcd", "read", { ProtectHome = "read-only" } },
		{ "/var/tmp/etcd", "write", { PrivateTmp = "yes" }, "PrivateTmp=yes" },
		{ "/etc/data", "write", { ProtectSystem = "full" }, "ProtectSystem=full" },
		{ "/etc/data", "write", { ProtectSystem = "yes" } },
		{ "/srv/etcd", "write", { ProtectSystem = "strict" }, "ProtectSystem=strict" },
		{ "/srv/etcd", "write", { ProtectSystem = "strict", ReadWritePaths = "/opt -/srv" } },
		{ "/var/lib/etcd", "write", { ProtectSystem = "strict", StateDirectory = "etcd etcd.state" } },
		{ "/srv/etcd", "read", { InaccessiblePaths = "-/srv/", ReadWritePaths = "/srv/etcd" }, "InaccessiblePaths=-/srv/" },
		{ "/srv/etcd", "write", { ProtectHome = "no", InaccessiblePaths = "", ReadOnlyPaths = "" } },
		{ "/var/lib/private/etcd", "write", { ProtectSystem = "strict", StateDirectory = "etcd" }, alias = "/var/lib/etcd" },
	} do
		it(("%s %s %s with %s"):format(case[4] and "prevents a" or "allows a", case[2], case[1], json.encode(case[3])), function()
			assert.equal(case[4], (sandbox.blocks({ name = "u", properties = case[3] }, case[1], case[2], case.alias) or {}).setting)
		end)
	end
end)

describe("the test of a peer", function()
	it("does not count connections as paced if a busy node has sent them together", function()
		local began, sent = task.now(), {}
		local function handshake()
			while task.now() < began + 0.6 do end -- this process does not get to run
			table.insert(sent, task.now())
			if sent[2] and sent[#sent] - sent[#sent - 1] < 0.02 then return nil, "a rate limit has dropped it", "timeout" end
			return 0.001
		end
		local peers = fresh("diagnose.checks.peers", {
			["core.net"] = setmetatable({ handshake = handshake }, { __index = require "core.net" }),
			["diagnose.connection"] = { try = function() return { seconds = 0 } end },
		})
		local samples = peers.measure { run = { policy = { etcd = { tls = {}, extra = {} } } }, timeout = 20, left = function() return 20 end,
			facts = { me = { peer_urls = {} }, data_dir = {}, clusters = {}, probes = { b = { peer_url = "http://127.0.0.2:2380" } } } }[1].samples
		assert.equal(34, #samples)
		assert.same({}, tables.filter(samples, function(one) return one.paced and one.code end))
	end)
end)

describe("the test of the program", function()
	local root

	before_each(function() root = scratch.new() end)
	after_each(function() root:remove() end)

	-- Measures beside a running etcd. ROOT in a word stands for a directory with the script `etcd`, which leaves a trace.
	local function measure(given)
		local function words(list)
			local argv = {}
			for i, word in ipairs(list or {}) do argv[i] = word:gsub("ROOT", root.dir) end
			return argv[1] and argv
		end
		assert(fs.write(root:path "etcd", ("#!/bin/sh\n: >%s\necho etcd Version: 3.5.0\n"):format(root:path "ran"), { mode = "0755" }))
		local launch = given.record and { argv = words(given.record), env = {}, programs = {}, ca = {} }
		local program = fresh("diagnose.checks.program",
			{ ["core.privilege"] = { writer = function() return given.writer end, open = io.open } })
		local found = program.measure { facts = { me = { running = {} }, data_dir = {} }, left = function() return 20 end,
			unit = function() return given.unit and { argv = words(given.unit), properties = given.properties or {} } end,
			run = { policy = { exec = given.exec == next and next or words(given.exec), etcd = {} },
				state = { recall = function(_, key) return key == "launch" and launch or nil end } } }
		return found.untested and "not tested" or found.error and "failed" or fs.stat(root:path "ran") and "ran" or "executable"
	end

	for _, case in ipairs {
		{ "runs the policy's etcd", "ran", { exec = { "ROOT/etcd" } } },
		{ "runs the unit's, on the PATH that env sets", "ran", { exec = { "/none" }, unit = { "/usr/bin/env", "PATH=/none:ROOT", "etcd" } } },
		{ "does not run what another user can replace", "executable", { exec = { "ROOT/etcd" }, writer = { uid = 7 } } },
		{ "does not run what only a record names", "executable", { exec = next, record = { "ROOT/etcd" } } },
		{ "fails for the unit's missing program", "failed", { unit = { "ROOT/missing/etcd" } } },
		{ "looks behind the start guard's shell", "failed", { unit = { "/bin/sh", "-c", "...", "update_fence_and_exec", "ROOT/missing/etcd" } } },
		{ "cannot tell with the unit's own PATH", "not tested", { unit = { "/usr/bin/env", "sh" } } },
		{ "cannot tell with a relative PATH", "not tested", { exec = { "env", "PATH=bin", "etcd" } } },
		{ "cannot tell with a variable", "not tested", { unit = { "/usr/bin/env", "${BIN}" } } },
		{ "cannot tell with a bind mount", "not tested", { unit = { "/mnt/none/etcd" }, properties = { BindReadOnlyPaths = "/opt:/mnt" } } },
		{ "cannot tell if no launch has used the path, as with a container", "not tested", { exec = { "ROOT/missing/etcd" } } },
		{ "cannot tell what a function returns", "not tested", { exec = next } },
	} do
		it(case[1], function() assert.equal(case[2], measure(case[3])) end)
	end
end)

-- When a machine's etcd is replaced by the next minor version, what holds that back, and which of the two is started.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local disowns = require "etcd.storage.database".disowns
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local log = require "core.log"
local once = require "util.once"
local plan = require "sdk.plan"
local scratch = require "spec.support.scratch"
local task = require "core.task"

-- Machine b of a cluster whose etcds are all 3.5, and which wants 3.6.  `says` is what the others answer; what is done
-- is noted in `did`.
local function machine(says)
	local did, f, memory = {}, build.facts("b", "abc"), {}
	local members = build.members "abc"
	f.me.etcd_version, f.me.running = "3.6.4", { member_id = build.id "b" }
	f.cluster = { id = build.CLUSTER, leader = build.id "a", members = members, alarms = {}, version = "3.5.0" }
	for name in ("abc"):gmatch "%l" do
		f.probes["i-" .. name] = build.with(build.etcd(name, "quorum", members), { version = "3.5.21" })
	end
	local kept = {
		state = "run", events = {}, facts = f, once = once.new(), turn = { plan = { action = "start" } }, words = { argv = { "etcd-3.5" } },
		run = { place = { database = "/nowhere" }, policy = { keep = {} } },
		policy = { upgrade = { from = "etcd-3.5" }, backup = {}, keep = {}, etcd = { extra = {} } },
		store = {
			remember = function(_, key, value) memory[key] = value end, recall = function(_, key) return memory[key] end,
			save = function() did[#did + 1] = "save" end,
		},
	}
	local function note(what, answer)
		return function()
			did[#did + 1] = what
			if says[what] ~= nil then return table.unpack(says[what], 1, 3) end
			return answer
		end
	end
	local upgrade = fresh("supervisor.upgrade", {
		["etcd.storage.datadir"] = { unreadable = function() return says.unreadable end,
			unfit = function(place, ...) return disowns(place.database, ...) end },
		["etcd.gateway"] = { via = function() return {} end },
		["backup.take"] = { take = function(...)
			if says.meanwhile then says.meanwhile(f) end
			return note("backup", "a backup")(...)
		end },
		["supervisor.operations"] = fresh("supervisor.operations", { ["cluster.operation_lock"] = {
			acquire = note("take", { release = note "leave", held = function() return not says.late end }),
		} }),
	})
	return upgrade, kept, f, did
end

describe("an upgrade", function()
	local said, info, warn

	before_each(function()
		said, info, warn = {}, log.info, log.warn
		log.info = function(text) said[#said + 1] = text end
		log.warn = log.info
	end)
	after_each(function() log.info, log.warn = info, warn end)

	it("begins with this machine's turn and a backup, and gives the turn to the next when the newer etcd answers", function()
		local upgrade, kept, f, did = machine {}
		upgrade.see(kept, f)
		assert.same({ { "take", "backup", "save" }, true }, { did, kept.switch })
		upgrade.see(kept, f)
		assert.equal(3, #did, "once")
		assert.same({ "etcd", "--name=b" }, upgrade.choose(kept, { "etcd", "--name=b" }))
		f.probes["i-b"].version = "3.6.4"
		upgrade.see(kept, f)
		upgrade.see(kept, f)
		assert.same({ "leave" }, table.move(did, 5, 9, 1, {}))
		assert.same({ "local etcd upgraded to 3.6.4" }, said)
		assert.is_nil(kept.switch)
	end)

	local function change(key, value) return function(_, f) f[key] = value end end
	local function of(name, more) return function(_, f) build.with(f.probes["i-" .. name], more) end end
	for what, case in pairs {
		["nobody knows the newer etcd's version"] = { function(_, f) f.me.etcd_version = "4.0.0" end, "version of the new etcd binary" },
		["no cluster answers"] = { change "cluster", "no cluster with quorum is reachable" },
		["a person has paused it"] = { change("paused", true), "this node is paused" },
		["etcd has an alarm"] = { function(_, f) f.cluster.alarms[1] = { alarm = "NOSPACE" } end, "alarm NOSPACE" },
		["nobody keeps backups"] = { function(kept) kept.policy.backup = nil end, "requires a backup" },
		["the cluster is two versions behind"] = { function(_, f) f.cluster.version = "3.4.0" end, "version is 3.4.0" },
		["a member is a learner"] = { function(_, f) f.cluster.members[3].learner = true end, "c is still a learner" },
		["a voter is silent"] = { of("c", { verdict = "no-quorum" }), "c is unhealthy" },
		["the cluster goes back"] = { of("a", { downgrading = true }), "downgrade is in progress" },
		["a member is two versions behind"] = { of("a", { version = "3.4.23" }), "a runs etcd 3.4.23" },
		["a member is ahead"] = { of("a", { version = "3.7.0" }), "a runs etcd 3.7.0" },
		["this machine's etcd leads, and others are behind"] = { function(_, f) f.cluster.leader = build.id "b" end, "leader is upgraded last" },
	} do
		it("waits where " .. what, function()
			local upgrade, kept, f, did = machine {}
			case[1](kept, f)
			upgrade.see(kept, f)
			assert.same({ {}, nil }, { did, kept.switch })
			assert.matches("waiting to upgrade etcd: .*" .. case[2], said[1])
		end)
	end

	it("is the leader's when all others have the newer etcd", function()
		local upgrade, kept, f = machine {}
		f.cluster.leader = build.id "b"
		for name in ("ac"):gmatch "%l" do f.probes["i-" .. name].version = "3.6.4" end
		upgrade.see(kept, f)
		assert.is_true(kept.switch)
	end)

	it("is nobody's who has no voter, or whose policy wants none", function()
		for _, case in ipairs { function(kept) kept.state = "start" end, function(kept) kept.policy.upgrade = nil end,
			function(_, f) f.me.running = nil end, of("b", { verdict = "learner" }) } do
			local upgrade, kept, f, did = machine {}
			case(kept, f)
			upgrade.see(kept, f)
			assert.same({ {}, {} }, { did, said })
		end
	end)

	it("is not held up by the turn whose backup a reload has cut off", function()
		local says = { meanwhile = function() task.event():wait() end }
		local upgrade, kept, f, did = machine(says)
		local cut = task.spawn(upgrade.see, kept, f)
		task.sleep(0.001)
		cut:cancel()
		says.meanwhile = nil
		upgrade.see(kept, f)
		assert.same({ { "take", "leave", "take", "backup", "save" }, true }, { did, kept.switch })
	end)

	it("waits for the machine that has its turn, and says so once", function()
		local upgrade, kept, f, did = machine { take = { nil, "c is upgrading etcd" } }
		upgrade.see(kept, f)
		upgrade.see(kept, f)
		assert.same({ { "take", "take" }, nil }, { did, kept.switch })
		assert.same({ "waiting to upgrade etcd: c is upgrading etcd" }, said)
	end)

	for what, case in pairs {
		["there is no backup"] = { { backup = { nil, "the disk is full" } }, "the disk is full" },
		["the operation lock expired"] = { { late = true }, "backup before the upgrade took so long that the cluster" },
		["something has happened meanwhile"] = { { meanwhile = function(f) f.paused = true end }, "this node is paused" },
	} do
		it(("gives the turn back where %s after all"):format(what), function()
			local upgrade, kept, f, did = machine(case[1])
			upgrade.see(kept, f)
			assert.same({ { "take", "backup", "leave" }, nil }, { did, kept.switch })
			assert.matches(case[2], said[1], 1, true)
		end)
	end

	it("has the older etcd take a snapshot first where the newer one could not read the log", function()
		local says = { unreadable = 7 }
		local upgrade, kept, f, did = machine(says)
		upgrade.see(kept, f)
		assert.same({ { "take", "backup" }, true }, { did, kept.switch })
		local argv, env = upgrade.choose(kept, { "etcd", "--name=b" }, { ETCD_SNAPSHOT_COUNT = "9", ETCD_NAME = "b" })
		assert.same({ "etcd-3.5", "--name=b", "--snapshot-count=1" }, argv)
		assert.same({ ETCD_SNAPSHOT_COUNT = false, ETCD_NAME = "b" }, env)
		kept.snapshot = "wanted"
		assert.is_false(select(2, upgrade.choose(kept, { "etcd" }, {})).ETCD_SNAPSHOT_COUNT, "which it might inherit")
		upgrade.see(kept, f)
		assert.matches("etcd 3.6 cannot read WAL entry 7", said[#said], 1, true)
		assert.is_nil(kept.switch)
		says.unreadable = nil
		upgrade.see(kept, f)
		assert.same({ { "take", "backup", "save" }, true }, { did, kept.switch })
		f.probes["i-b"].version, kept.switch = "3.6.4", nil
		upgrade.see(kept, f)
		assert.is_nil(kept.snapshot, "the next upgrade may want one")
	end)

	it("continues if it became the leader during the restart for a snapshot, since the others wait for its lock", function()
		local says = { unreadable = 7 }
		local upgrade, kept, f = machine(says)
		upgrade.see(kept, f)
		upgrade.choose(kept, { "etcd" }, {})
		says.unreadable, f.cluster.leader = nil, build.id "b"
		upgrade.see(kept, f)
		assert.is_true(kept.switch)
	end)

	it("counts as failed if it is still blocked when its lock expires", function()
		local says = { unreadable = 7 }
		local upgrade, kept, f = machine(says)
		upgrade.see(kept, f)
		upgrade.choose(kept, { "etcd" }, {})
		says.late = true
		upgrade.see(kept, f)
		assert.same({ 1 }, { kept.operations.failed.upgrade, kept.operations.current })
	end)

	it("waits where the newer etcd would take a living member for removed", function()
		local here, upgrade, kept, f = scratch.new(), machine {}
		local function database(id)
			local noted = { "members_removed", bolt.inline { { plan.hex(id), "removed" } }, true }
			kept.run.place.database = here:write("db", bolt.meta(0, 3, 5) .. bolt.meta(1, 3, 4) .. bolt.full "" .. bolt.leaf_page(3, { noted }))
		end
		database(build.id "c")
		upgrade.see(kept, f)
		assert.matches("marks c as removed, so etcd 3.6", said[1], 1, true)
		database "999"
		upgrade.see(kept, f)
		assert.is_true(kept.switch)
		here:remove()
	end)

	it("waits where etcd serves the v2 API, by which questions for its health would end the newer one", function()
		local upgrade, kept, f = machine {}
		kept.policy.etcd.extra.ETCD_ENABLE_V2 = "true"
		upgrade.see(kept, f)
		assert.matches("etcd runs with --enable-v2, ", said[1], 1, true)
		kept.policy.etcd.extra.ETCD_ENABLE_V2 = "false"
		upgrade.see(kept, f)
		assert.is_true(kept.switch)
	end)

	it("starts the older etcd until the cluster is of the newer version, is founded, or had the newer one here before", function()
		local upgrade, kept, f = machine {}
		local function started() return table.concat(upgrade.choose(kept, { "etcd", "-x" }), " ") end
		assert.equal("etcd-3.5 -x", started())
		assert.equal(1, #said)
		assert.matches("^upgrade pending: using etcd%-3%.5 %(upgrade%.from%)", said[1])
		f.cluster = nil
		assert.equal("etcd-3.5 -x", started())
		kept.turn.plan.action = "new"
		assert.equal("etcd -x", started())
		kept.turn.plan.action = "start"
		assert.equal("etcd -x", started(), "as before")
		upgrade, kept, f = machine {}
		f.cluster.version = "3.6.0"
		assert.equal("etcd -x", started())
		kept.policy.upgrade = nil
		assert.equal("etcd -x", started())
	end)

	it("goes on with the newer etcd where the older one has ended because its cluster is newer", function()
		local upgrade, kept, f = machine {}
		assert.is_false(upgrade.outdated(kept, "crash"))
		assert.is_true(upgrade.outdated(kept, "version"))
		f.cluster = nil
		assert.same({ "etcd" }, upgrade.choose(kept, { "etcd" }))
		kept.words.argv[1] = "etcd"
		assert.is_false(upgrade.outdated(kept, "version"))
	end)
end)

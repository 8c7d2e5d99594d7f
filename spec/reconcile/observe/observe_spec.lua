-- One look: who is asked in which order, and what is remembered from look to look.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local fresh = require "spec.support.fresh"
local log = require "core.log"
local task = require "core.task"
require "util.task" -- with the real core.task

describe("reconcile.observe.observe", function()
	local did, clock, wall, disks, quick, list, seen, marker, warned, provider, left, likely, founded, by_id, version, guess
	local inspections, probe_seconds, doubted, conclusions, recorded, lifted

	local function finished(...)
		local results = table.pack(...)
		return { join = function() return table.unpack(results, 1, results.n) end, cancel = function() did[#did + 1] = "cancel" end }
	end
	local function note(what) did[#did + 1] = what end

	local function counted(name)
		return function(...)
			table.insert(conclusions, name)
			return conclude[name](...)
		end
	end

	local fakes = {
		["facts.conclude"] = setmetatable({ facts = counted "facts", restart = counted "restart" }, { __index = conclude }),
		["launch.locator"] = { misplaced = function() return {} end, guard = function(_, _, data) return data end,
			review = function(_, data, cluster) return cluster and lifted or data end },
		["standing.twin"] = { last_seen = function() recorded = recorded + 1 end,
			check_moved_disk = function(_, f) return f end },
		["core.task"] = setmetatable({
			now = function() return clock end, time = function() return clock + wall end,
			spawn = function(f, ...) return finished(f(...)) end,
		}, { __index = task }),
		["etcd.version"] = { ask = function() return finished(version, guess) end, minor = require "etcd.version".minor },
		["etcd.certificates"] = {
			for_clients = function() return {} end, for_peers = function() return {} end,
			misnamed = function() return { "the certificate is not for this address" } end,
			uncovered = function() return "no such name" end,
		},
		["etcd.storage.datadir"] = {
			of = function() return {} end, segments = function() end,
			read = function()
				local data = table.remove(disks, 1) or { state = "empty", why = "", unused = false, locked = false }
				inspections, data.read = inspections + 1, clock
				return data
			end,
			unreadable = function(_, minor) return minor == 7 and 8 or nil end,
			unfit = function(_, _, minor) return minor == 6 and "b is noted as removed" or nil end,
		},
		["standing.marker"] = { is_named = require("standing.marker").is_named, look = function(_, patience)
			note("marker " .. patience)
			return marker
		end },
		["reconcile.observe.discovery"] = {
			PATIENCE = 10, patience = function() return left end, last = function(run) return run.listed end,
			look_for = function(run, members) run.missing = members end,
			stop = function(_, asking) note(asking and "cancel" or "stop asking") end,
			ask = function(run, head_start)
				assert(run.missing)
				if head_start then note("ask the provider after " .. head_start) end
				return provider
			end,
			await = function(run, _, patience)
				note("machines " .. patience)
				run.listed = list or run.listed
				return list, not list and "the cloud is silent" or nil
			end,
			unasked = function()
				local again = by_id ~= nil
				if again then list, by_id = by_id or nil, nil end
				return again
			end,
		},
		["reconcile.observe.restart"] = { likely = function() return likely end, look = function()
			return quick and { me = { peer_urls = {} }, probes = {} }
		end },
		["reconcile.observe.hostnames"] = { new = function() return {} end, lead_home = function() end, resolve = function() return {} end, of = function() return {} end,
			mine = function() return { "127.0.7.1" } end, stop = function() note "stop resolving" end, reachable = function() return true end },
		["reconcile.observe.known_members"] = { search = function() return false end, update = function() end,
			standalone = function() end, recall = function() end },
		["reconcile.observe.removal"] = { verify = function() end },
		["standing.probing"] = { connection = function() return {} end },
		["reconcile.observe.probes"] = {
			doubt = function(_, f) doubted = f.data_dir end,
			place = function() note "place" end,
			targets = function(_, _, ask_myself) return ask_myself and "myself as well" or "the others" end,
			ask = function(_, f, whom)
				note("ask " .. whom)
				clock = clock + probe_seconds
				founded = f.founding ~= nil
				for name, probe in pairs(seen) do f.probes[name] = probe end
			end,
		},
		["reconcile.observe.rollcall"] = {
			record = function() return {} end, answers = function() return false end, update = function() end,
			stop = function() note "answer nobody" end, prepare = function(_, _, joins) note(joins and "answer as one who joins" or "answer") end,
			call = function() note "call" end,
		},
		["facts.rollcall"] = {
			refused_since = function()
				clock = clock + 1
				return 42
			end,
		},
	}
	fakes["reconcile.observe.comparison"] = fresh("reconcile.observe.comparison", fakes)
	local look = fresh("reconcile.observe.observe", fakes)
	local runs = fresh("reconcile.runs", { ["reconcile.observe.observe"] = look, ["core.task"] = fakes["core.task"],
		["etcd.storage.datadir"] = fakes["etcd.storage.datadir"] })

	local POLICY <const> = { found = "rollcall", keep = {}, etcd = { extra = {}, tls = {}, address = "private_v4", scheme = "http", peer_scheme = "http",
		client_port = 2379, peer_port = 2380, token = "t" } }
	local journal, run, warn

	local function begin(more, supervisor)
		journal = build.journal()
		local state = { dir = "/nonexistent", journal = function() return journal end, last = function() end, paused = function() return false end,
			recall = function() end, remember = function() end }
		local begun = runs.observing(build.with(build.with({}, POLICY), more), state, { timeout = 20 })
		return build.with(begun, { acts = true, thorough = false, supervisor = supervisor })
	end

	before_each(function()
		did, clock, wall, disks, quick, seen, marker, warned = {}, 100, 1e9, {}, false, {}, {}, {}
		left, likely, founded, version, guess = 8, false, nil, "3.5.16", nil
		inspections, probe_seconds = 0, 0
		doubted, conclusions, recorded, lifted = nil, {}, 0, nil
		list, provider = build.inventory("a", "abc", nil, { same_since = 80 }), finished()
		warn, log.warn = log.warn, function(text) warned[#warned + 1] = text end
		run = begin()
	end)
	after_each(function() log.warn = warn end)

	it("asks everybody, and calls the roll where nothing but empty disks may be there", function()
		local f = look.look(run)
		assert.same({ "machines 8", "answer", "ask myself as well", "call" }, did)
		assert.same({ "a", 3, 42, 1, "3.5.16" }, { f.me.name, f.desired, f.refused_since, f.turn, f.me.etcd_version })
		assert.equal(3, #f.founding.list)
		assert.same({ "the certificate is not for this address" }, warned)
		look.look(run)
		assert.equal(1, #warned)
	end)

	it("tells who judges what it is to be judged by", function()
		run = begin { finish = true, size = 5 }
		local f = look.look(run)
		assert.is_true(founded and doubted and f.promoter)
		assert.same({ 5, 1, false, { "127.0.7.1" } }, { f.desired, f.turn, f.paused, f.me.addresses })
		assert.is_true(rawequal(journal, f.journal) and rawequal(run.memory.history, f.history))
		assert.equal(101, f.clock) -- when all was seen
		disks = { { state = "empty" }, { state = "damaged", why = "" } } -- while the provider took its time
		assert.equal("damaged", look.look(run).data_dir.state)
		run = begin()
		assert.is_false(look.look(run).promoter)
	end)

	for _, case in ipairs {
		{ "once in a fast pass of a joining node", 1, quorum = true },
		{ "again after slow probes", 2, quorum = true, seconds = 0.2 },
		{ "again if it has data", 2, quorum = true, state = "member" },
		{ "again if the node may bootstrap", 2 },
	} do
		it("inspects the data directory " .. case[1], function()
			seen = { ["i-b"] = case.quorum and build.etcd("b", "quorum", build.members "bc") }
			look.look(run)
			assert.equal(2, inspections)
			inspections, probe_seconds = 0, case.seconds or 0
			local readings = { { state = case.state or "empty" }, { state = "damaged", why = "" } }
			disks = { table.unpack(readings) }
			assert.equal(readings[case[2]], look.look(run).data_dir)
			assert.equal(case[2], inspections)
		end)
	end

	describe("derives the facts only once per pass", function()
		local function member() return { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a" } end

		local function full_pass()
			local f = look.look(run)
			assert.same({ { "facts" }, 1 }, { conclusions, recorded })
			return f
		end

		it("if the member lists suffice for a restart", function()
			quick, disks = true, { member() }
			assert.is_true(look.look(run).quick)
			assert.same({ { "restart" }, 0 }, { conclusions, recorded })
		end)

		it("if a restart falls back to a full pass", function()
			disks, seen = { member(), member() }, build.voters("bc", "abc")
			assert.equal(build.CLUSTER, full_pass().cluster.id)
		end)

		it("if an empty node finds no cluster", function() assert.is_nil(full_pass().cluster) end)

		it("if it looks up an unlisted member by ID, and uses the disk as it is after that wait", function()
			seen, by_id = build.voters("b", "bcx"), build.inventory("a", "abcx", { x = "dead" }, { same_since = 80 })
			disks = { { state = "empty" }, { state = "empty" }, { state = "damaged", why = "" } }
			local f = full_pass()
			assert.same({ "i-x", "damaged" }, { f.cluster.members[3].instance, f.data_dir.state })
		end)

		it("if quorum lets a node join although its old data is in another directory", function()
			seen, lifted = build.voters("bc", "abc"), { state = "empty" }
			disks = { { state = "unknown" }, { state = "unknown" } }
			assert.equal(lifted, full_pass().data_dir)
		end)

		it("if a member's data differs from the majority's, and omits that member's endpoint", function()
			local pair = require "facts.consistency".pair
			local differences = { [pair(build.id "b", build.id "d")] = true, [pair(build.id "c", build.id "d")] = true }
			run, seen = build.with(begin { keep = { verify = 60 } }, { thorough = true }), build.voters("bcd", "bcd")
			list = build.inventory("a", "abcd")
			function run.state.recall(_, key) return key == "hash_differences" and differences or nil end
			assert.same({ build.client "b", build.client "c" }, full_pass().cluster.endpoints)
		end)
	end)

	it("looks for lost WAL entries with the data directory as it was before the probes", function()
		local before, after = { state = "damaged", applied = 5 }, { state = "damaged", applied = 9 }
		disks = { before, after }
		assert.equal(after, look.look(run).data_dir)
		assert.equal(before, doubted)
	end)

	it("waits for the provider for ten seconds at most where this machine is to act, and else as long as it may", function()
		left = 30
		look.look(run)
		run.acts = nil
		look.look(run)
		assert.same({ "machines 10", "machines 30" }, { did[1], did[5] })
	end)

	it("gives the members a head start where their word may do", function()
		likely, disks = true, { { state = "member", why = "" } }
		look.look(run)
		assert.equal("ask the provider after 0.25", did[1])
	end)

	it("is over when the run is", function()
		assert.equal(20, look.left(run))
		clock = 115
		assert.equal(5, look.left(run))
		do local _ <close> = run end
		assert.same({ "answer nobody", "stop resolving", "stop asking" }, did)
		assert.is_nil(run.connections)
	end)

	it("asks nobody where a quick look suffices", function()
		quick, disks = true, { { state = "member", cluster_id = "1", member_id = "2" } }
		look.look(run)
		assert.same({ "cancel" }, did)
	end)

	it("answers the roll call also as one who joins, so that nobody takes it for a member that is gone", function()
		seen = { ["i-b"] = build.etcd("b", "quorum", build.members "bc") }
		look.look(run)
		assert.same({ "machines 8", "answer", "ask myself as well", "call", "answer as one who joins" }, did)
		did = {}
		look.look(run)
		assert.same({ "machines 8", "answer as one who joins", "ask myself as well", "answer as one who joins" }, did)
	end)

	it("answers nobody with data, and waits for the provider for half of the time at most", function()
		disks = { { state = "member", cluster_id = "1", member_id = "2" }, { state = "member", cluster_id = "1", member_id = "2" } }
		local f = look.look(run)
		assert.same({ "machines 4.0", "answer nobody", "ask myself as well", "cancel" }, did)
		assert.equal("no such name", f.me.uncovered)
	end)

	it("looks for what is in the way of a newer etcd before it starts on the data", function()
		local function unready(own, theirs, more, supervisor)
			local data = { state = "member", cluster_id = "1", member_id = build.id "a" }
			disks, version, run = { data, data }, own, begin(more, supervisor)
			seen = { ["i-b"] = build.etcd("b", "quorum", build.members "abc") }
			seen["i-b"].cluster_version = theirs
			return look.look(run).data_dir.unready
		end
		assert.equal("b is noted as removed", unready("3.6.4", "3.5.0"))
		assert.matches("etcd 3.7 cannot read WAL entry 8, .* Start etcd 3.6 once", unready("3.7.1", "3.6.0"))
		assert.same({}, { unready("3.6.4", "3.6.0"), unready("3.5.35", "3.5.0"), unready("3.5.35", "3.4.0"), unready("3.7.1", "3.5.0") })
		assert.is_nil(unready("3.6.4", "3.5.0", { upgrade = { from = "etcd" } }, { start = function() end }))
		assert.is_string(unready("3.6.4", "3.5.0", { upgrade = { from = "etcd" } }))
	end)

	it("only warns of a version that is guessed from PATH, and names the binary and etcd.version", function()
		guess = "/usr/bin/etcd"
		local split = { etcd = build.with(build.with({}, POLICY.etcd), { http_port = 2381 }) }
		for _, case in ipairs {
			{ own = "3.5.16", theirs = "3.6.0", warning = "cluster runs version 3.6" },
			{ own = "3.7.1", theirs = "3.5.0", warning = "cluster runs version 3.5" },
			{ own = "3.4.23", theirs = "3.4.0", policy = split, warning = "etcd.http_port" },
			{ own = "3.6.4", theirs = "3.5.0", fact = "3.6.4", warning = "b is noted as removed" },
			{ own = "3.5.16", theirs = "3.5.0", fact = "3.5.16" },
		} do
			local data = { state = "member", cluster_id = "1", member_id = build.id "a" }
			disks, version, run, warned = { data, data, data, data }, case.own, begin(case.policy), {}
			seen = { ["i-b"] = build.with(build.etcd("b", "quorum", build.members "abc"), { cluster_version = case.theirs }) }
			look.look(run)
			local f = look.look(run)
			assert.same({ case.fact }, { f.me.etcd_version, f.data_dir.unready })
			local logged = table.concat(warned, "\n")
			assert.equal(case.warning and 1 or 0, select(2, logged:gsub(guess, "")))
			for _, part in ipairs(case.warning and { case.warning, guess, "`etcd.version`" } or {}) do
				assert.matches(part, logged, 1, true)
			end
		end
	end)

	it("goes on waiting for a silent provider in the next turn, as long as it has nothing to start", function()
		list = nil
		local f = look.look(run)
		assert.equal("the cloud is silent", f.inventory_why)
		assert.falsy(table.concat(did, ","):find("cancel", 1, true))
		disks = { { state = "member", cluster_id = "1", member_id = "2" }, { state = "member", cluster_id = "1", member_id = "2" } }
		look.look(run)
		assert.equal("cancel", did[#did])
	end)

	it("asks for the marker where there is no data", function()
		run = begin { marker = {} }
		marker = { marker = { cluster_id = "7", list = {} }, marker_tag = "x" }
		local f = look.look(run)
		assert.same({ "7", "x", true }, { f.marker.cluster_id, f.marker_tag, f.marker_configured })
		assert.truthy(table.concat(did, ","):find("marker 8", 1, true))
		marker = nil
		fakes["standing.marker"].look = function() return nil, "it failed" end
		assert.equal("it failed", look.look(run).marker_unknown)
		did, disks = {}, { { state = "member", cluster_id = "1", member_id = "2" }, { state = "member", cluster_id = "1", member_id = "2" } }
		assert.is_nil(look.look(run).marker_unknown)
	end)

	it("moves the times in the journal when the clock is set, so that a grace stays as long", function()
		list = build.inventory("a", "abc", { c = "dead" }, { same_since = 80 })
		seen = { ["i-b"] = build.etcd("b", "quorum", build.members("bcd", { d = { learner = true, started = false, name = "" } })) }
		look.look(run)
		local dead, pending = journal.dead_since[build.id "c"].at, journal.pending_since[build.id "d"]
		clock, wall = 103, wall + 3600
		look.look(run)
		assert.equal(dead + 3600, journal.dead_since[build.id "c"].at)
		assert.equal(pending + 3600, journal.pending_since[build.id "d"])
		wall = wall + 4 -- slewed
		look.look(run)
		assert.equal(dead + 3600, journal.dead_since[build.id "c"].at)
		seen = {}
		look.look(run)
		assert.equal(build.CLUSTER, journal.seen)
	end)

	it("takes a cluster without quorum for one that elects a leader, for five election timeouts", function()
		seen = { ["i-b"] = build.etcd("b", "no-quorum", build.members "abc") }
		assert.is_true(look.look(run).electing)
		clock = 104.9
		assert.is_true(look.look(run).electing)
		clock = 105
		assert.is_false(look.look(run).electing)
		seen = {}
		assert.is_false(look.look(run).electing)
		seen = { ["i-b"] = build.etcd("b", "no-quorum", build.members "abc") }
		run.policy.etcd.extra = { ETCD_ELECTION_TIMEOUT = "3000" }
		look.look(run)
		clock = 119
		assert.is_true(look.look(run).electing)
	end)

	it("probes again until an election is over, or until the deadline", function()
		seen = { ["i-b"] = build.etcd("b", "no-quorum", build.members "abc") }
		fakes["core.task"].sleep = function(seconds) clock = clock + seconds end
		assert.is_false(look.after_election(run).electing)
		assert.is_true(run.memory.turn > 1 and look.left(run) > 0)
		run = begin()
		run.deadline = clock
		assert.same({ true, 1 }, { look.after_election(run).electing, run.memory.turn })
	end)

	it("asks the provider by id for the members that no listed machine is", function()
		seen = { ["i-b"] = build.etcd("b", "quorum", build.members "bcx") }
		look.look(run)
		assert.equal("x", run.missing[1].name)
		assert.equal(1, #run.missing)
	end)

	it("asks the provider in the same look for a member that it may know by its id alone, and asks etcd no more", function()
		seen = { ["i-b"] = build.etcd("b", "quorum", build.members "bcx") }
		local before = list
		by_id = build.inventory("a", "abcx", { x = "dead" }, { same_since = 80 })
		local f = look.look(run)
		assert.same({ "machines 8", "answer", "ask myself as well", "call", "answer as one who joins", "machines 8", "place",
			"answer as one who joins" }, did)
		assert.equal(4, #f.inventory.instances)
		assert.truthy(journal.dead_since[build.id "x"])
		list, by_id = before, false
		f = look.look(run)
		assert.same({ before }, { f.inventory, f.inventory_why }) -- a failure takes nothing from the first list
	end)

	it("says once what is odd about a cluster", function()
		local twins = build.members("bc", { c = { peer_urls = { build.url "b" } } })
		seen = { ["i-b"] = build.etcd("b", "quorum", twins) }
		run.once("certificates", true)
		look.look(run)
		look.look(run)
		assert.equal(1, #warned)
	end)

	it("does not believe a provider that cannot say who this machine is", function()
		list.instances[1].name = "a,b"
		local f = look.look(run)
		assert.is_nil(f.inventory)
		assert.truthy(f.inventory_why:find("a,b", 1, true))
		assert.is_nil(f.founding)
	end)
end)

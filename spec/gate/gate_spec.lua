-- Every rule of the gate: what it refuses and what it lets through, by small changes to plain facts.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"
local recovered_id = require "spec.oracle.recovery".id
local task = require "core.task"

local C0 <const>, OTHER <const>, FOUNDING <const> = build.CLUSTER, "700", build.FOUNDING
local UNSTARTED <const> = build.UNSTARTED
local url, id, founders, instances, members = build.url, build.id, build.founders, build.instances, build.members
local probe, etcd, answer, blank, facts = build.probe, build.etcd, build.answer, build.blank, build.facts

-- c, with a claim, about to found abc; both others are ready.
local function founding()
	local f = facts("c", "abc")
	f.founding = { list = founders "abc", token = "t-1", cluster_id = FOUNDING, member_id = id "c" }
	f.data_dir.claim = { kind = "founding", cluster_id = FOUNDING, member_id = id "c", token = "t-1", list = founders "abc" }
	f.roll_call.cluster_id = FOUNDING
	for _, name in ipairs { "a", "b" } do
		f.roll_call.heard[name] = { empty = blank(name), last = answer(name) }
		f.probes["i-" .. name] = probe(name, "waiting", { answer = answer(name) })
	end
	return f
end

-- c holds a claim for bcx and the list is abc now; b and x released it, or are dead.
local function changing()
	local f = founding()
	f.data_dir.claim = { kind = "founding", cluster_id = OTHER, member_id = "99", token = "t-0", list = founders "bcx" }
	f.roll_call.withdrawn = 50
	f.roll_call.heard.b.proof, f.roll_call.heard.b.proof_sent = answer "b", 60
	return f
end

-- c has claimed its place and a runs the founding already; everything else is in doubt.
local function resuming()
	local f = founding()
	f.probes = { ["i-a"] = etcd("a", "founding", members("abc", { c = UNSTARTED }), FOUNDING) }
	f.roll_call = { heard = {} }
	f.inventory, f.inventory_why, f.founding, f.desired = nil, "the cloud is silent", nil, nil
	return f
end

-- d, empty, before a cluster abc whose c is dead.
local function replacing()
	local f = facts("d", "abcd", { c = "dead" })
	local list = members "abc"
	f.probes = { ["i-a"] = etcd("a", "quorum", list), ["i-b"] = etcd("b", "quorum", list), ["i-c"] = probe("c", "unknown") }
	f.journal.dead_since = { [id "c"] = { at = f.now - 17, word = false } } -- of use where the list lacks c
	return f
end

-- d before a healthy cluster of abc.
local function joining()
	local f = replacing()
	f.inventory.instances = instances "abcd"
	f.probes["i-c"] = etcd("c", "quorum", members "abc")
	return f
end

-- a and b survive of five members, with the same log.
local function surviving()
	local f = facts("a", "abcde")
	f.data_dir = { state = "member", why = "", cluster_id = C0, member_id = id "a" }
	f.recovery = { progress = { committed = 9, last = 9, term = 2 } }
	f.probes["i-b"] = etcd("b", "no-quorum", members "abcde")
	f.probes["i-b"].progress = { committed = 9, term = 5 }
	return f
end

-- Makes a node the only member of a working cluster that was restored from C0.
local function restored_on(name)
	return function(f)
		f.probes["i-" .. name], f.ancestry = etcd(name, "quorum", members(name), OTHER), { [OTHER] = { C0 } }
		f.journal.clusters = { C0 }
	end
end

-- Gives the running cluster this ID, and adds a member of C0 without quorum.
local function beside_old_member(cluster_id)
	return function(f)
		for _, one in pairs(f.probes) do one.cluster_id = one.cluster_id and cluster_id end
		f.probes["i-e"] = etcd("e", "no-quorum", members "aef")
	end
end

local recover = { action = "recover" }

-- c before abc, its disk empty; or with a promise of its own addition.
local function lost()
	local f = replacing()
	f.me = { id = "i-c", name = "c", peer_urls = { url "c" }, client_urls = {}, token = "t", etcd_version = "3.4.23" }
	f.inventory.self, f.inventory.instances, f.probes["i-c"] = "i-c", instances "abc", nil
	return f
end

local function added()
	local f = lost()
	for _, p in pairs(f.probes) do p.members = members("abc", { c = { name = "", started = false } }) end
	f.data_dir.claim = { kind = "join", cluster_id = C0, member_id = id "c" }
	return f
end

-- c with its data; a and b are a quorum.
local function restarting()
	local f = lost()
	f.data_dir = { state = "member", why = "", cluster_id = C0, member_id = id "c", unused = false, locked = false, read = 99 }
	return f
end

-- c with the data of a founding that has not begun elsewhere: x and y are dead.
local function hopeless()
	local f = restarting()
	f.data_dir.cluster_id, f.data_dir.unused, f.data_dir.founders = FOUNDING, true, founders "cxy"
	f.probes, f.inventory.instances = {}, instances("cxy", { x = "dead", y = "dead" })
	return f
end

-- c, a founder of cde, whose etcd was killed before it had saved anything.
local function killed()
	local f = hopeless()
	f.data_dir.founders, f.inventory.instances = founders "cde", instances "cde"
	f.data_dir.claim = { kind = "founding", cluster_id = FOUNDING, member_id = id "c", token = "t-1", list = founders "cde" }
	return f
end

-- c with its data, its etcd running, about to leave abc.
local function leaving()
	local f = restarting()
	f.me.running = { cluster_id = C0, member_id = id "c" }
	f.data_dir.locked = true
	f.probes["i-c"] = etcd("c", "quorum", members "abc")
	return f
end

-- x with a copy of c's disk; c itself runs.
local function copied()
	local f = restarting()
	f.me = { id = "i-x", name = "x", peer_urls = { url "x" }, client_urls = {}, token = "t", etcd_version = "3.4.23" }
	f.inventory.self, f.inventory.instances = "i-x", instances "abcx"
	f.probes["i-c"] = etcd("c", "quorum", members "abc")
	return f
end

local function drop_from_lists(name)
	return function(f)
		for _, p in pairs(f.probes) do
			for i, member in ipairs(p.members or {}) do
				if member.name == name then table.remove(p.members, i) break end
			end
		end
	end
end

local function alter(name, more)
	return function(f)
		for _, p in pairs(f.probes) do
			for _, member in ipairs(p.members or {}) do
				if member.id == id(name) then
					for key, value in pairs(more) do member[key] = value end
				end
			end
		end
	end
end

local function both(first, second)
	return function(f)
		first(f)
		second(f)
	end
end

local function remove(name) return { action = "remove", member = id(name) } end
local function leave(name) return { action = "leave", member = id(name) } end
local function promote(name) return { action = "promote", member = id(name) } end
local update_c <const> = { action = "update", member = id "c" }
local claim <const>, new <const>, start <const>, aside <const> = { action = "claim" }, { action = "new" }, { action = "start" }, { action = "aside" }
local reserve <const> = { action = "reserve" }
local add_voter <const>, add_learner <const> = { action = "add" }, { action = "add", learner = true }

local function with_learner(verdict)
	return function(f)
		for _, p in pairs(f.probes) do
			if p.members then
				p.members = members("abce", { e = { learner = true } })
			end
		end
		f.inventory.instances = instances "abcde"
		f.probes["i-e"] = verdict == "learner" and etcd("e", "learner", members("abce", { e = { learner = true } })) or probe("e", verdict)
	end
end

local function refused(f)
	f.found, f.refused_since = "refused", 65
	f.probes = { ["i-a"] = probe("a", "refused"), ["i-b"] = probe("b", "refused") }
	f.roll_call = { heard = {} }
end

-- The provider has names of its own for its machines.
local function renamed(f)
	for _, instance in ipairs(f.inventory.instances) do instance.name, instance.etcd_name = "x-" .. instance.name, "x-" .. instance.name end
end

-- An etcd of the founding at a, in which this machine, c, has never started, or has.
local function begun(verdict, started)
	return function(f)
		local list = { { id = f.founding.member_id, name = started and "c" or "", peer_urls = { url "c" }, client_urls = {}, learner = false,
			started = started or false } }
		f.probes["i-a"] = etcd("a", verdict, list, FOUNDING)
	end
end

local function mark(more)
	return function(f)
		f.marker = { cluster_id = FOUNDING, token = "t-1", list = founders "abc", founder = "a", time = 0, confirmed = false }
		for key, value in pairs(more or {}) do f.marker[key] = value end
	end
end

local function configured(f)
	f.marker_configured = true
end

local function unreadable(f)
	f.marker_configured, f.marker_unknown = true, "nothing is mounted there"
end

local function hidden(f)
	f.data_dir = { state = "hidden", why = "", unused = false, locked = false, read = 99 }
end

local function readdressed(f)
	f.inventory.instances = instances "abd"
	f.inventory.instances[4] = instances("c", { c = "live" })[1]
	f.inventory.instances[4].etcd_name, f.inventory.instances[4].id = "z", "i-z"
end

-- These were asked, then this process made a change.
local function before_a_change(names)
	return function(f)
		for name in names:gmatch "%l" do f.probes["i-" .. name].sent = task.now() end
		assert(gate.check(joining(), add_learner)):take "add"
	end
end

-- e stands in the list, and no machine of c's name or address does: by default e is silent.
local function stranger(more)
	return function(f)
		f.inventory.instances = instances "abde"
		f.probes["i-e"] = probe("e", "refused")
		if more then more(f) end
	end
end

-- The same, where e alone may be the machine of b, which answers at an address that no listed machine has.
local function unlisted_b(more)
	return stranger(function(f)
		table.remove(f.inventory.instances, 2)
		f.probes.learnt, f.probes["i-b"] = f.probes["i-b"], nil
		f.probes.learnt.key = "learnt"
		more(f, f.inventory.instances[3])
	end)
end

-- c's peer URL is this name, which stands for these addresses, or is not known.
local function named(name, addresses)
	return function(f)
		f.inventory.resolved = { [name] = addresses }
		local its = "http://" .. name .. ":2380"
		for key, p in pairs(f.probes) do
			for _, member in ipairs(p.members or {}) do
				if member.id == id "c" then member.peer_urls = { its } end
			end
			if key == "i-c" then p.peer_url, p.key = its, its end
		end
	end
end

-- The list lacks a machine, and this name was asked for by id.
local function forgotten(name, lacking)
	return function(f)
		f.inventory.gone, f.inventory.forgotten = "unknown", { name }
		for i, instance in ipairs(f.inventory.instances) do
			if instance.etcd_name == (lacking or name) then return table.remove(f.inventory.instances, i) end
		end
	end
end

-- a stands at the address of x, which no list has any more.
local function moved_in(more)
	return function(f)
		f.data_dir.claim.list[3].peer_urls = { url "a" }
		f.roll_call.heard.a.proof, f.roll_call.heard.a.proof_sent = answer "a", 60
		if more then more(f) end
	end
end

-- e stands at the address of x and says this.
local function in_place_of_x(said)
	return function(f)
		f.inventory.instances = instances("cey", { y = "dead" })
		f.inventory.instances[2].peer_url = url "x"
		f.probes["i-e"] = probe("e", "waiting", { answer = said, peer_url = url "x" })
	end
end

-- rule, what, base, plan, change, overrides; `true` after it where the rule refuses.
-- The etcd of a has crashed on its data; the others, of these members, agree.
local function repairing(names)
	names = names or "abc"
	local f = facts("a", names)
	f.desired, f.probes, f.repair = #names, build.voters(names:sub(2), names), { cause = "damaged", spare = 0 }
	f.data_dir = { state = "member", why = "", cluster_id = C0, member_id = id "a", applied = 10 }
	for _, one in pairs(f.probes) do one.leader, one.digest = id "b", "same" end
	return f
end

-- Five running members, of which a CORRUPT alarm names a and e.
local function two_named()
	local f = repairing "abcde"
	f.probes["i-a"] = build.with(etcd("a", "quorum", members "abcde"), { leader = id "b" })
	f.me.running, f.repair.preliminary = { cluster_id = C0, member_id = id "a" }, true
	for _, one in pairs(f.probes) do
		one.alarms = { { alarm = "CORRUPT", member_id = id "a" }, { alarm = "CORRUPT", member_id = id "e" } }
	end
	return f
end

local function led_by(name)
	return function(f)
		for _, one in pairs(f.probes) do one.leader = id(name) end
	end
end

local function one_node_waits(f) f.desired, f.inventory.instances = 4, instances "abcd" end

local repair = { action = "repair" }

local cases = {
	{ "paused", "a file pause holds a change back", joining, add_learner, function(f) f.paused = true end, true },
	{ "paused", "and a founding", founding, new, function(f) f.paused = true end, true },
	{ "paused", "not a start on data", restarting, start, function(f) f.paused = true end },
	{ "paused", "a pause that is overridden", joining, add_learner, function(f) f.paused = true end, override = true },

	{ "paused", "and a member that would leave", leaving, leave "c", function(f) f.paused = true end, true },

	{ "version", "an etcd older than the cluster", restarting, start, function(f) f.me.etcd_version = "3.3.27" end, true },
	{ "version", "an etcd two minor versions ahead", restarting, start, function(f) f.me.etcd_version = "3.6.1" end, true },
	{ "version", "an etcd that runs here already starts nothing", restarting, start, function(f)
		f.me.etcd_version, f.me.running = "3.3.27", { cluster_id = C0, member_id = id "c" }
	end },
	{ "version", "one minor version ahead is fine", restarting, start, function(f) f.me.etcd_version = "3.5.9" end },
	{ "version", "data that the newer etcd must not start on yet", restarting, start, function(f)
		f.me.etcd_version, f.data_dir.unready = "3.5.9", "etcd 3.5 cannot read entry 7"
	end, true },
	{ "version", "an unknown version is fine", restarting, start, function(f) f.me.etcd_version = nil end },
	{ "version", "a cluster that has not settled on one is fine", restarting, start, function(f)
		for _, p in pairs(f.probes) do p.cluster_version = p.cluster_version and "3.0.0" end
	end },
	{ "version", "my own slot, for an etcd older than the cluster", lost, remove "c", function(f) f.me.etcd_version = "3.3.27" end, true },
	{ "version", "a dead member, for an etcd older than the cluster", replacing, remove "c", function(f) f.me.etcd_version = "3.3.27" end, true },
	{ "version", "my own slot in a downgrade", lost, remove "c", function(f) f.probes["i-b"].downgrading = true end, true },
	{ "version", "a newcomer in a downgrade", joining, add_learner, function(f) f.probes["i-b"].downgrading = true end, true },
	{ "version", "intact data in a downgrade", restarting, start, function(f) f.probes["i-b"].downgrading = true end },
	{ "version", "a learner before 3.4", joining, add_learner, function(f)
		f.me.etcd_version = "3.3.27"
		for _, p in pairs(f.probes) do p.cluster_version, p.version = "3.3.0", "3.3.27" end
	end, true },

	{ "one-at-a-time", "a second change by what was seen before the first", joining, add_learner, before_a_change "a b c", true },
	{ "one-at-a-time", "a second change, one member asked before the first", joining, add_learner, before_a_change "b", true },
	{ "one-at-a-time", "a second change, one member asked nobody knows when", joining, add_learner, function(f)
		f.probes["i-b"].sent = nil
	end, true },
	{ "one-at-a-time", "a member that would leave after a change", leaving, leave "c", before_a_change "a", true },
	{ "one-at-a-time", "a removal, an update, a promotion after a change", replacing, remove "c", before_a_change "a", true },
	{ "one-at-a-time", "a start after a change", restarting, start, before_a_change "a b" },
	{ "one-at-a-time", "a second change, all asked since", joining, add_learner, function(f)
		before_a_change "a b c"(f)
		for _, p in pairs(f.probes) do p.sent = task.now() end
	end },
	{ "one-at-a-time", "a second change, a machine that is no member asked before", joining, add_learner, function(f)
		f.probes["i-d"] = probe("d", "refused", { sent = 0 })
	end },

	{ "rivals", "two clusters with quorum", joining, add_learner, function(f) f.probes.x = etcd("x", "quorum", members "x", OTHER) end, true },
	{ "rivals", "a second cluster without quorum", joining, add_learner, function(f) f.probes.x = etcd("x", "no-quorum", members "x", OTHER) end, true },
	{ "rivals", "quorum without a cluster's id", founding, new, function(f)
		f.probes.x, f.probes.y = etcd("x", "quorum", members "x"), probe("y", "quorum")
	end, true },
	{ "rivals", "a member that would leave one of two", leaving, leave "c", function(f)
		f.probes.x = etcd("x", "quorum", members "x", OTHER)
	end, true },
	{ "rivals", "a lone founder is none", joining, add_learner, function(f) f.probes.x = etcd("x", "founding", members "x", OTHER) end },
	{ "rivals", "a start on data does not care", restarting, start, function(f) f.probes.x = etcd("x", "quorum", members "x", OTHER) end },

	{ "incomplete-list", "no list", founding, new, function(f) f.inventory = nil end, true },
	{ "incomplete-list", "a list that is not complete", founding, claim, function(f) f.inventory.complete = false end, true },
	{ "incomplete-list", "a list without me", founding, claim, function(f) f.inventory.self = nil end, true },
	{ "incomplete-list", "a machine without an address", founding, new, function(f) f.inventory.instances[1].peer_url = nil end, true },
	{ "incomplete-list", "an old list", founding, new, function(f) f.inventory.read = 89 end, true },
	{ "incomplete-list", "a list that may still change", founding, new, function(f) f.inventory.same_since = 84 end, true },
	{ "incomplete-list", "a list whose age is unknown", founding, new, function(f) f.inventory.same_since = nil end, true },
	{ "incomplete-list", "a founding list that lacks a machine", founding, new, function(f) table.remove(f.founding.list, 1) end, true },
	{ "incomplete-list", "a founding list with another address", founding, claim, function(f) f.founding.list[1].peer_urls = { url "x" } end, true },
	{ "incomplete-list", "two machines with one name", founding, new, function(f)
		f.inventory.instances[2].etcd_name, f.founding.list[2] = "a", f.founding.list[1]
	end, true },
	{ "incomplete-list", "this machine under another name", founding, new, function(f) f.me.name = "x" end, true },
	{ "incomplete-list", "a settled list", founding, new, function() end },
	{ "incomplete-list", "a founding that has begun needs none", resuming, new, function() end },
	{ "incomplete-list", "a removal by a list that knows no voters", replacing, remove "c", function(f)
		f.inventory.instances = instances "d"
	end, true },
	{ "incomplete-list", "a removal by a list that knows two of five voters", replacing, remove "c", function(f)
		f.inventory.instances = instances "abd"
		for _, p in pairs(f.probes) do p.members = p.members and members "abcxy" end
	end, true },
	{ "incomplete-list", "a removal by a list without a member that answers", replacing, remove "c", function(f)
		f.inventory.instances = instances("acd", { c = "dead" })
	end, true },
	{ "incomplete-list", "a removal by a list of other names, at the addresses where the members answer", replacing, remove "c", renamed },
	{ "incomplete-list", "a removal by a list of other names, where a voter is silent", replacing, remove "c", both(renamed, function(f)
		f.probes["i-b"] = probe("b", "unknown")
	end), true },
	{ "incomplete-list", "a removal by a partial list", replacing, remove "c", function(f) f.inventory.complete = false end, true },
	{ "incomplete-list", "a removal by an old list: death is final", replacing, remove "c", function(f) f.clock = 1000 end },
	{ "incomplete-list", "my own lost slot needs none", lost, remove "c", function(f) f.inventory = nil end },

	{ "desired-size", "fewer machines than desired", founding, claim, function(f) f.desired = 5 end, true },
	{ "desired-size", "a desired size that nobody knows", founding, new, function(f) f.desired = nil end, true },
	{ "desired-size", "as many as desired, one booting", founding, new, function(f) f.inventory.instances[1].state = "booting" end },

	{ "leaving", "a machine that leaves", founding, new, function(f) f.inventory.instances[4] = instances("x", { x = "leaving" })[1] end, true },
	{ "leaving", "a machine in a state never heard of", founding, claim, function(f) f.inventory.instances[4] = instances("x", { x = "hibernated" })[1] end, true },
	{ "leaving", "a dead machine", founding, new, function(f) f.inventory.instances[4] = instances("x", { x = "dead" })[1] end },

	{ "roll-call", "one who has not answered", founding, claim, function(f) f.roll_call.heard.a = nil end, true },
	{ "roll-call", "one who would found another cluster", founding, claim, function(f) f.roll_call.heard.a.empty.cluster_id = OTHER end, true },
	{ "roll-call", "one who still counts on me", founding, claim, function(f) f.roll_call.heard.a.empty.counts = { "b", "c" } end, true },
	{ "roll-call", "an answer in another's name", founding, claim, function(f) f.roll_call.heard.a.empty.name = "b" end, true },
	{ "roll-call", "answers about another list", founding, claim, function(f) f.roll_call.cluster_id = OTHER end, true },
	{ "roll-call", "a working cluster", founding, claim, function(f) f.probes.x = etcd("x", "quorum", members "x") end, true },
	{ "roll-call", "all are empty", founding, claim, function(f) f.data_dir.claim = nil end },
	{ "roll-call", "one who is not ready", founding, new, function(f) f.roll_call.heard.b.last.ready = false end, true },
	{ "roll-call", "one whose claim is another", founding, new, function(f) f.roll_call.heard.b.last.claim = OTHER end, true },
	{ "roll-call", "one who was never heard", founding, new, function(f) f.roll_call.heard.b.last = nil end, true },
	{ "roll-call", "a claim for another list", changing, new, function() end, true },
	{ "roll-call", "a machine that has withdrawn", founding, new, function(f) f.roll_call.withdrawn = 50 end, true },
	{ "roll-call", "all are ready", founding, new, function() end },
	{ "roll-call", "a founding that has begun", resuming, new, function() end },
	{ "roll-call", "a founding in which I have started once: my log was removed by hand", resuming, new, function(f)
		f.probes["i-a"].members = members "abc"
	end, "incomplete-list" },
	{ "roll-call", "a founding that has begun and lists nobody yet", resuming, new, function(f) f.probes["i-a"].members = {} end },
	{ "roll-call", "another founding that lists nobody yet", resuming, new, function(f)
		f.probes["i-a"].members, f.probes["i-a"].cluster_id = {}, OTHER
	end, "incomplete-list" },
	{ "roll-call", "a decided cluster that lists nobody", resuming, new, function(f)
		f.probes["i-a"].members, f.probes["i-a"].verdict = {}, "no-quorum"
	end, "incomplete-list" },
	{ "roll-call", "a founding that lists me no more", resuming, new, drop_from_lists "c", "incomplete-list" },
	{ "roll-call", "a founding that works already", resuming, new, function(f)
		f.probes["i-b"] = etcd("b", "quorum", members "abc", FOUNDING)
	end, "incomplete-list" },
	{ "roll-call", "refusals without a marker", founding, new, refused, true },
	{ "roll-call", "refusals with a marker", founding, new, both(refused, mark()) },
	{ "roll-call", "refusals with a marker of another founding", founding, new, both(refused, mark { cluster_id = OTHER }), true },
	{ "roll-call", "refusals, waived by hand", founding, new, refused, override = true },
	{ "roll-call", "refusals, and one that has begun this founding, waived by hand", founding, claim, both(refused, begun "founding"), override = true },
	{ "roll-call", "one that had quorum among refusals, waived by hand", founding, claim, both(refused, begun "no-quorum"), true, override = true },
	{ "roll-call", "one in whose founding this machine started, waived by hand", founding, claim, both(refused, begun("founding", true)), true,
		override = true },
	{ "roll-call", "refusals since a moment, waived by hand", founding, new, both(refused, function(f) f.refused_since = 80 end), true, override = true },
	{ "roll-call", "a timeout among refusals, waived by hand", founding, claim, both(refused, function(f)
		f.probes["i-a"].verdict = "unknown"
	end), true, override = true },
	{ "roll-call", "a machine that was not asked, among refusals, waived by hand", founding, claim, both(refused, function(f)
		f.probes["i-a"] = nil
	end), true, override = true },
	{ "roll-call", "silence, waived by hand", founding, new, function(f) f.roll_call.heard = {} end, override = true },

	{ "claim", "one of the earlier list who was not asked since", changing, claim, function(f) f.roll_call.heard.b.proof = nil end, true },
	{ "claim", "one who was asked before the withdrawal", changing, claim, function(f) f.roll_call.heard.b.proof_sent = 50 end, true },
	{ "claim", "one who still counts on me", changing, claim, function(f) f.roll_call.heard.b.proof.counts = { "c" } end, true },
	{ "claim", "one who may live and is not listed", changing, claim, function(f) f.inventory.gone = "unknown" end, true },
	{ "incomplete-list", "a claim for a list that has another machine in the place of one", founding, claim, function(f)
		f.founding.list = founders "bcx"
	end, true },
	{ "claim", "a promise to join", changing, claim, function(f) f.data_dir.claim = { kind = "join", cluster_id = OTHER, member_id = "1" } end, true },
	{ "claim", "all have released it or are dead", changing, claim, function() end },
	{ "claim", "one whose place another has taken, and has released it", changing, claim, moved_in() },
	{ "claim", "one whose place another has taken, who was not asked since", changing, claim,
		moved_in(function(f) f.roll_call.heard.a.proof = nil end), true },
	{ "claim", "one whose place another has taken, who counts on me", changing, claim,
		moved_in(function(f) f.roll_call.heard.a.proof.counts = { "c" } end), true },
	{ "claim", "one whose place another has taken, in a list that may forget machines", changing, claim,
		moved_in(function(f) f.inventory.gone = "unknown" end), true },
	{ "claim", "the same list again", founding, claim, function() end },

	{ "marker", "another list's", founding, new, mark { cluster_id = OTHER }, true },
	{ "marker", "of a cluster that had quorum", founding, new, mark { confirmed = true }, true },
	{ "marker", "another's beside a founding that has begun", resuming, new, mark { cluster_id = OTHER }, true },
	{ "marker", "reserved for this list", founding, new, mark() },
	{ "marker", "of the founding that has begun", resuming, new, mark { confirmed = true } },
	{ "marker", "none is configured", founding, new, function(f) f.marker_configured = false end },
	{ "marker", "configured, and nobody has reserved it", founding, new, configured, true },
	{ "marker", "configured, and it cannot be read", founding, new, unreadable, true },
	{ "marker", "configured, cannot be read, a founding that has begun", resuming, new, unreadable, true },
	{ "marker", "done without, by hand", founding, new, configured, override = true },

	{ "marker", "to be reserved, nobody has", founding, reserve, configured },
	{ "marker", "to be reserved, it cannot be read", founding, reserve, unreadable, true },
	{ "marker", "to be reserved, it cannot be read, done without by hand", founding, reserve, unreadable, true, override = true },
	{ "marker", "to be reserved, it is", founding, reserve, mark(), true },
	{ "marker", "to be reserved, a confirmed one", founding, reserve, mark { cluster_id = OTHER, confirmed = true }, true },
	{ "marker", "to be reserved, a confirmed one, done without by hand", founding, reserve,
		mark { cluster_id = OTHER, confirmed = true }, true, override = true },
	{ "marker", "to be reserved for a founding that has begun", resuming, reserve, configured },
	{ "marker", "to be reserved for a founding that has begun, another's is there", resuming, reserve,
		both(mark { cluster_id = OTHER, list = founders "x" }, function(f) f.inventory = facts("c", "abc").inventory end), true },
	{ "marker", "another list's, its machines gone or ready for this one", founding, reserve,
		mark { cluster_id = OTHER, list = founders "abcxy" } },
	{ "marker", "another list's, one of them called terminated", founding, reserve, both(mark { cluster_id = OTHER, list = founders "x" },
		function(f)
			f.inventory.instances[4] = instances("x", { x = "dead" })[1]
			f.inventory.gone = "unknown"
		end) },
	{ "marker", "another list's, one of them not proven dead", founding, reserve, both(mark { cluster_id = OTHER, list = founders "abx" },
		function(f) f.inventory.gone = "unknown" end), true },
	{ "marker", "another list's, one of them ready, and not in this list", founding, reserve, both(mark { cluster_id = OTHER, list = founders "abx" },
		function(f) f.inventory.gone, f.roll_call.heard.x = "unknown", { last = answer "x" } end), true },
	{ "marker", "another list's, one of them at another address", founding, reserve, mark { cluster_id = OTHER,
		list = { { name = "a", peer_urls = { url "x" } } } }, true },
	{ "marker", "another list's, one of them not ready, waived by hand", founding, reserve, both(mark { cluster_id = OTHER },
		function(f) f.roll_call.heard.b.last.ready = false end), true, override = "roll-call" },
	{ "marker", "another list's, which names nobody", founding, reserve, mark { cluster_id = OTHER, list = {} }, true },
	{ "roll-call", "to be reserved, one who is not ready", founding, reserve, function(f)
		f.roll_call.heard.b.last.ready = false
	end, true },
	{ "desired-size", "to be reserved by too few", founding, reserve, function(f) f.desired = 5 end, true },
	{ "paused", "to be reserved in a pause", founding, reserve, function(f) f.paused = true end, true },
	{ "data-dir", "to be reserved without a claim", founding, reserve, function(f)
		f.data_dir.claim = nil
	end, "roll-call" },
	{ "roll-call", "to be reserved among refusals, before the claim", founding, reserve, both(refused, function(f)
		f.data_dir.claim = nil
	end) },
	{ "roll-call", "to be reserved among refusals since a moment", founding, reserve, both(refused, function(f)
		f.refused_since = 80
	end), true },
	{ "marker", "to be reserved among refusals, another's is there", founding, reserve, both(refused,
		mark { cluster_id = OTHER, list = founders "a" }), true },

	{ "amnesia", "an unstarted slot without a claim", added, start, function(f) f.data_dir.claim = nil end, true },
	{ "amnesia", "a claim of another member", added, start, function(f) f.data_dir.claim.member_id = "5" end, true },
	{ "amnesia", "a claim of another cluster", added, start, function(f) f.data_dir.claim.cluster_id = OTHER end, true },
	{ "amnesia", "an empty disk of a started member", lost, start, function() end, true },
	{ "amnesia", "the claim of that member", added, start, function() end },
	{ "amnesia", "a missing vote of a cluster without quorum", added, start, function(f)
		for _, p in pairs(f.probes) do p.verdict = p.members and "no-quorum" or p.verdict end
	end },
	{ "amnesia", "an unstarted slot, the disk not visible here", added, start, hidden, true },
	{ "amnesia", "a started slot, the disk not visible here", lost, start, hidden },
	{ "amnesia", "a started slot of this machine's name, elsewhere, the disk not visible here", lost, start,
		both(hidden, alter("c", { peer_urls = { url "x" } })) },
	{ "amnesia", "a slot added in this run, the disk not visible here", added, start, both(hidden, function(f)
		f.history = { { action = "add", member = id "c", ok = true, clock = 1 } }
	end) },

	{ "data-dir", "a founding over data", founding, new, function(f) f.data_dir.state, f.data_dir.claim = "member", nil end, true, override = "roll-call" },
	{ "data-dir", "a claim over data that cannot be read", founding, claim, function(f) f.data_dir.state = "unknown" end, true },
	{ "data-dir", "a founding without a claim", founding, new, function(f) f.data_dir.claim = nil end, true, override = "roll-call" },
	{ "data-dir", "a founding beside a running etcd", founding, new, function(f) f.me.running = {} end, true },
	{ "data-dir", "a hidden disk", founding, new, hidden, true, override = "roll-call" },
	{ "data-dir", "a hidden disk, found by refusals", founding, new, both(both(refused, mark()), hidden) },
	{ "data-dir", "a member that leaves, its etcd running", leaving, leave "c", function() end },
	{ "data-dir", "a member that leaves, its etcd stopped, no list of machines", restarting, leave "c", function(f) f.inventory = nil end },
	{ "data-dir", "a learner that leaves a single voter", leaving, leave "c", function(f)
		f.probes["i-b"], f.probes["i-c"].verdict = nil, "learner"
		for _, p in pairs(f.probes) do p.members = members("ac", { c = { learner = true } }) end
	end },
	{ "data-dir", "another member, to be left", leaving, leave "a", function() end, true },
	{ "data-dir", "a member by its name and address alone", leaving, leave "c", function(f) f.data_dir.member_id = "5" end, true },
	{ "data-dir", "a member of another cluster", leaving, leave "c", function(f) f.data_dir.cluster_id = OTHER end, true },
	{ "data-dir", "an empty disk that would leave", lost, leave "c", function() end, true },
	{ "data-dir", "data that cannot be read, which would leave", leaving, leave "c", function(f) f.data_dir.state = "damaged" end, true },
	{ "data-dir", "to be left, another etcd on my ports", leaving, leave "c", function(f) f.me.running.member_id = "5" end, true },
	{ "data-dir", "to be left, an etcd that does not say who it is yet", leaving, leave "c", function(f) f.me.running = {} end },
	{ "data-dir", "to be left, not listed by a witness", leaving, leave "c", function(f) f.probes["i-b"].members = members "ab" end, true },
	{ "data-dir", "the only voter, which would leave", leaving, leave "c", function(f)
		f.probes = { ["i-c"] = etcd("c", "quorum", members "c") }
	end, true, override = "quorum-after" },
	{ "data-dir", "the only voter beside a learner, which would leave", leaving, leave "c", function(f)
		f.probes = { ["i-c"] = etcd("c", "quorum", members("ac", { a = { learner = true } })),
			["i-a"] = etcd("a", "learner", members("ac", { a = { learner = true } })) }
	end, true, override = "quorum-after" },
	{ "data-dir", "a hidden disk that leaves, its etcd answering", leaving, leave "c", hidden },
	{ "data-dir", "a hidden disk that would leave, its etcd stopped", leaving, leave "c", both(hidden, function(f) f.me.running = nil end), true },
	{ "data-dir", "a hidden disk that would leave, its etcd nameless", leaving, leave "c", both(hidden, function(f) f.me.running = {} end), true },

	{ "data-dir", "damaged data", restarting, start, function(f) f.data_dir.state = "damaged" end, true },
	{ "data-dir", "data of a removed member", restarting, start, drop_from_lists "c", true },
	{ "data-dir", "data of a foreign cluster", restarting, start, function(f) f.data_dir.cluster_id = OTHER end, true },
	{ "data-dir", "data of a cluster known as mine", restarting, start, function(f)
		f.data_dir.cluster_id, f.journal.clusters = OTHER, { OTHER }
	end },
	{ "data-dir", "data that a silent process has locked", restarting, start, function(f) f.data_dir.locked = true end, true },
	{ "data-dir", "data that the etcd that answers here has locked", restarting, start, function(f)
		f.data_dir.locked, f.me.running = true, { cluster_id = C0, member_id = id "c" }
	end },
	{ "data-dir", "a founding beside a locked database", founding, new, function(f) f.data_dir.locked = true end, true },
	{ "not-proven-dead", "my own slot beside a locked database", lost, remove "c", function(f) f.data_dir.locked = true end, true },
	{ "data-dir", "another etcd on my ports", restarting, start, function(f) f.me.running = { cluster_id = C0, member_id = "5" } end, true },
	{ "data-dir", "my etcd on my ports", restarting, start, function(f) f.me.running = { cluster_id = C0, member_id = id "c" } end },
	{ "data-dir", "intact data, all else silent", restarting, start, function(f)
		f.probes, f.inventory, f.desired, f.paused = {}, nil, nil, true
	end },
	{ "data-dir", "data not listed by a minority", restarting, start, both(drop_from_lists "c", function(f) f.probes["i-b"].verdict = "no-quorum" end) },
	{ "data-dir", "a slot asked to be removed", added, start, function(f)
		f.journal.asked_remove = { { cluster_id = C0, member_id = id "c" } }
	end, true },
	{ "data-dir", "a learner's slot that nobody removes yet", added, start, both(alter("c", { learner = true }), function(f)
		f.data_dir.claimed = f.now - 449
	end) },
	{ "data-dir", "a learner's slot that others may be removing by now", added, start, both(alter("c", { learner = true }), function(f)
		f.data_dir.claimed = f.now - 450
	end), true },
	{ "data-dir", "a voter's slot, which nobody removes", added, start, function(f) f.data_dir.claimed = f.now - 450 end },
	{ "data-dir", "a slot that a witness does not list", added, start, function(f) f.probes["i-b"].members = members "ab" end, true },
	{ "data-dir", "no slot", added, start, drop_from_lists "", true },
	{ "data-dir", "a slot at another address", added, start, alter("c", { peer_urls = { url "x" } }), true },
	{ "data-dir", "data aside while listed", restarting, aside, function() end, true },
	{ "data-dir", "data aside while one witness lists it", restarting, aside, function(f) f.probes["i-b"].members = members "ab" end, true },
	{ "data-dir", "data aside by the word of one", restarting, aside, both(drop_from_lists "c", function(f)
		f.probes["i-a"].members, f.probes["i-b"] = members "abx", probe("b", "unknown")
	end), true },
	{ "data-dir", "data aside of a removed member", restarting, aside, drop_from_lists "c" },
	{ "data-dir", "data aside of a removed member that an etcd without quorum still lists", restarting, aside, both(drop_from_lists "c", function(f)
		f.probes["i-x"] = etcd("x", "no-quorum", members "abc")
	end) },
	{ "data-dir", "data aside beside a running etcd", restarting, aside, both(drop_from_lists "c", function(f) f.data_dir.locked = true end), true },
	{ "data-dir", "used data aside for another cluster", restarting, aside, function(f) f.data_dir.cluster_id = OTHER end, true },
	{ "data-dir", "unused data aside for another cluster", restarting, aside, function(f) f.data_dir.cluster_id, f.data_dir.unused = OTHER, true end },
	{ "data-dir", "a founding that cannot finish", hopeless, aside, function() end },
	{ "data-dir", "a founding that may finish", hopeless, aside, function(f) f.inventory.instances[2].state = "unknown" end, true },
	{ "data-dir", "a founder who is promised to it", hopeless, aside, function(f)
		f.inventory.instances[2].state = "live"
		f.probes["i-x"] = probe("x", "waiting", { answer = answer "x" })
	end, true },
	{ "data-dir", "a founder who was promised to it when it last answered", hopeless, aside, function(f)
		f.inventory.instances[2].state = "live"
		f.roll_call.heard.x = { last = answer "x" }
	end, true },
	{ "data-dir", "a founder who is empty and not promised to it", hopeless, aside, function(f)
		f.inventory.instances[2].state = "live"
		f.probes["i-x"] = probe("x", "waiting", { answer = blank "x" })
	end },
	{ "data-dir", "a founder whose place another has taken, who is empty", hopeless, aside, in_place_of_x(blank "e") },
	{ "data-dir", "a founder whose place another has taken, who is promised to it", hopeless, aside, in_place_of_x(answer "e"), true },
	{ "data-dir", "a founder whose place another has taken, who is empty, in a list that may forget machines", hopeless, aside,
		both(in_place_of_x(blank "e"), function(f) f.inventory.gone = "unknown" end), true },
	{ "data-dir", "a founder's log in which nothing was saved", killed, aside, function() end },
	{ "data-dir", "a founder's log with a vote", killed, aside, function(f) f.data_dir.claim = nil end, true },
	{ "data-dir", "a sole founder's log with its entries", killed, aside, function(f)
		f.data_dir.founders, f.inventory.instances, f.data_dir.claim = founders "c", instances "c", nil
	end, true },
	{ "data-dir", "used data of a founding that cannot finish", hopeless, aside, function(f) f.data_dir.unused = false end, true },
	{ "data-dir", "a copy of a living member's disk", copied, start, function() end, true },
	{ "data-dir", "a copy of the disk of a member that has lost its quorum", copied, start, function(f)
		f.probes = { ["i-c"] = etcd("c", "no-quorum", members "abc") }
	end, true },
	{ "data-dir", "a moved disk, another etcd at its old address", copied, start, function(f) f.probes["i-c"].member_id = "5" end },
	{ "data-dir", "a moved disk, its old address silent", copied, start, function(f) f.probes["i-c"] = probe("c", "unknown") end },
	{ "data-dir", "my etcd, which answers under another address of mine too", copied, start, function(f)
		f.me.running = { cluster_id = C0, member_id = id "c" }
	end },
	{ "data-dir", "the address of a living member whose disk was copied", copied, update_c, function() end, true },
	{ "data-dir", "a living member whose disk was copied, to be left", copied, leave "c", function() end, true },
	{ "not-proven-dead", "a living learner whose disk was copied", copied, remove "c", alter("c", { learner = true }), true },
	{ "data-dir", "another's address", restarting, { action = "update", member = id "a" }, function() end, true },
	{ "data-dir", "my learner's address", restarting, update_c, alter("c", { learner = true }), true },
	{ "data-dir", "my own address", restarting, update_c, alter("c", { peer_urls = { url "x" } }) },

	{ "not-proven-dead", "a dead machine at another member's URL", replacing, remove "c", alter("b", { peer_urls = { url "b", url "c" } }), true },
	{ "not-proven-dead", "a live machine", joining, remove "b", function() end, true },
	{ "not-proven-dead", "a silent machine that is listed as live", replacing, remove "c", function(f) f.inventory.instances[3].state = "live" end, true },
	{ "not-proven-dead", "one that is leaving", replacing, remove "c", function(f) f.inventory.instances[3].state = "leaving" end, true },
	{ "not-proven-dead", "a dead machine whose member answers", joining, remove "c", function(f) f.inventory.instances[3].state = "dead" end, true },
	{ "not-proven-dead", "a dead machine whose member has no quorum", replacing, remove "c", function(f)
		f.probes["i-c"] = etcd("c", "no-quorum", members "abc")
	end, true },
	{ "not-proven-dead", "a dead machine that was not asked", replacing, remove "c", function(f) f.probes["i-c"] = nil end, true },
	{ "not-proven-dead", "an etcd at its address that does not say which member it is", replacing, remove "c", function(f)
		f.probes["i-c"] = etcd("c", "no-quorum", members "abc")
		f.probes["i-c"].member_id = nil
	end, true },
	{ "not-proven-dead", "a dead machine", replacing, remove "c", function() end },
	{ "not-proven-dead", "a dead machine's address, re-used", replacing, remove "c", function(f)
		f.probes["i-c"] = etcd("c", "quorum", members("abc"))
		f.probes["i-c"].member_id, f.probes["i-c"].verdict = id "z", "founding"
	end },
	{ "not-proven-dead", "absent from an exhaustive list", replacing, remove "c", function(f) table.remove(f.inventory.instances, 3) end },
	{ "not-proven-dead", "absent from a list that may be older than the member", replacing, remove "c", function(f)
		table.remove(f.inventory.instances, 3)
		f.journal.dead_since[id "c"].at = f.now - 16 -- the list was read 2 s ago, and may be true of 15 s before that
	end, true },
	{ "not-proven-dead", "absent from a list that was always true, and just seen", replacing, remove "c", function(f)
		table.remove(f.inventory.instances, 3)
		f.inventory.lag, f.journal.dead_since[id "c"].at = 0, f.now
	end },
	{ "not-proven-dead", "absent, and another has its address", replacing, remove "c", readdressed, true },
	{ "not-proven-dead", "absent from a list that is not exhaustive", replacing, remove "c", function(f)
		table.remove(f.inventory.instances, 3)
		f.inventory.gone = "unknown"
	end, true },
	{ "not-proven-dead", "absent from a list that may change", replacing, remove "c", function(f)
		table.remove(f.inventory.instances, 3)
		f.inventory.same_since = 97
	end, true },
	{ "not-proven-dead", "forgotten by a provider that knows the others", replacing, remove "c", forgotten "c" },
	{ "not-proven-dead", "forgotten, and another has its address", replacing, remove "c", both(readdressed, forgotten "c"), true },
	{ "not-proven-dead", "another is forgotten", replacing, remove "c", forgotten("x", "c"), true },
	{ "not-proven-dead", "forgotten since shortly", replacing, remove "c", both(forgotten "c", function(f)
		f.inventory.same_since = 97
	end), true },
	{ "not-proven-dead", "forgotten by a list that is not complete", replacing, remove "c", both(forgotten "c", function(f)
		f.inventory.complete = false
	end), true, override = "incomplete-list" },
	{ "not-proven-dead", "forgotten by a provider that knows two of five voters", replacing, remove "c", both(forgotten "c", function(f)
		for _, p in pairs(f.probes) do p.members = p.members and members "abcxy" end
	end), true, override = "incomplete-list" },
	{ "not-proven-dead", "absent, and a silent machine is nobody else's", replacing, remove "c", stranger(), true },
	{ "not-proven-dead", "absent, and a machine that is nobody else's was not asked", replacing, remove "c", stranger(function(f)
		f.probes["i-e"] = nil
	end), true },
	{ "not-proven-dead", "absent, and a machine without an address", replacing, remove "c", stranger(function(f)
		f.inventory.instances[4].peer_url, f.inventory.instances[4].addresses, f.probes["i-e"] = nil, {}, nil
		f.inventory.instances[4].state = "unknown"
	end), true },
	{ "not-proven-dead", "absent, and one that is leaving is nobody else's", replacing, remove "c", stranger(function(f)
		f.inventory.instances[4].state = "leaving"
	end), true },
	{ "not-proven-dead", "absent, and one in a state never heard of is nobody else's", replacing, remove "c", stranger(function(f)
		f.inventory.instances[4].state = "hibernated"
	end), true },
	{ "not-proven-dead", "absent, and one that is dead is nobody else's", replacing, remove "c", stranger(function(f)
		f.inventory.instances[4].state = "dead"
	end) },
	{ "not-proven-dead", "absent, and the other machine says that it is empty", replacing, remove "c", stranger(function(f)
		f.probes["i-e"] = probe("e", "waiting", { answer = blank "e" })
	end) },
	{ "not-proven-dead", "absent and never started, and an empty machine is promised to the cluster", replacing, remove "c",
		both(alter("c", { started = false }), stranger(function(f)
			f.probes["i-e"] = probe("e", "waiting", { answer = answer("e", { claim = C0 }) })
		end)), true },
	{ "not-proven-dead", "absent, and the other machine answers as another member", replacing, remove "c", stranger(function(f)
		f.probes["i-e"] = etcd("b", "quorum", members "abc")
		f.probes["i-e"].key, f.probes["i-e"].peer_url = "i-e", url "e"
	end) },
	{ "not-proven-dead", "absent, and the other machine's etcd does not say who it is", replacing, remove "c", stranger(function(f)
		f.probes["i-e"] = etcd("e", "no-quorum", members "abc")
		f.probes["i-e"].member_id = nil
	end), true },
	{ "not-proven-dead", "absent, and the other machine's etcd is another cluster's", replacing, remove "c", stranger(function(f)
		f.probes["i-e"] = etcd("e", "founding", members "e", OTHER)
	end), true },
	{ "not-proven-dead", "absent, and the other machine has another member's name", replacing, remove "c",
		unlisted_b(function(_, e) e.etcd_name = "b" end) },
	{ "not-proven-dead", "absent, and the other machine has another member's address in a second network", replacing, remove "c",
		unlisted_b(function(f, e)
			alter("b", { peer_urls = { "http://192.168.9.9:2380" } })(f)
			e.addresses.public_v4 = "192.168.9.9"
		end) },
	{ "not-proven-dead", "absent, and the other machine's host name is another member's name", replacing, remove "c",
		unlisted_b(function(f, e)
			alter("b", { name = "second" })(f)
			e.addresses.hostname = "second.example"
		end), override = "incomplete-list" },
	{ "not-proven-dead", "absent, and its name is the host name of a machine that is another member's by address", replacing, remove "c",
		both(alter("c", { name = "THIRD" }), stranger(function(f)
			alter("b", { peer_urls = { url "e" } })(f)
			f.inventory.instances[4].addresses.hostname = "third.example"
		end)), true },
	{ "not-proven-dead", "absent, and its name is the address of a machine that is another member's by name", replacing, remove "c",
		both(alter("c", { name = "192.168.9.9" }), stranger(function(f)
			f.inventory.instances[4].etcd_name, f.inventory.instances[2].etcd_name = "b", "host-b"
			f.inventory.instances[4].addresses.public_v4 = "192.168.9.9"
		end)), true },
	{ "not-proven-dead", "absent, and its name is what the provider calls a machine that answers as another member", replacing, remove "c",
		both(alter("c", { name = "third" }), stranger(function(f)
			f.inventory.instances[4].name = "third"
			f.probes["i-e"] = etcd("b", "quorum", members "abc")
			f.probes["i-e"].key, f.probes["i-e"].peer_url = "i-e", url "e"
		end)) },
	{ "not-proven-dead", "absent, and another member's name stands for the other machine's address", replacing, remove "c",
		unlisted_b(function(f)
			alter("b", { peer_urls = { "http://b.test:2380" } })(f)
			f.inventory.resolved = { ["b.test"] = { "fd00::9", "127.0.7.5" } }
		end) },
	{ "not-proven-dead", "absent, and another member's name stands for the other machine and its own", replacing, remove "c",
		stranger(function(f)
			alter("b", { peer_urls = { "http://all.test:2380" } })(f)
			f.inventory.resolved = { ["all.test"] = { "127.0.7.2", "127.0.7.5" } }
		end), true },
	{ "not-proven-dead", "absent, and the other machine is called as a member is that answers elsewhere", replacing, remove "c",
		both(alter("b", { name = "etcd" }), stranger(function(f)
			f.inventory.instances[4].addresses = { hostname = "etcd.e.test" }
		end)), true },
	{ "not-proven-dead", "absent, and another member's name stands for nothing that is known", replacing, remove "c",
		stranger(function(f) alter("b", { peer_urls = { "http://b.test:2380" } })(f) end), true },
	{ "not-proven-dead", "forgotten, whoever else is listed", replacing, remove "c", both(forgotten "c", function(f)
		f.inventory.instances[4] = instances "e"[1]
	end) },
	{ "not-proven-dead", "terminated, whoever else is listed", replacing, remove "c", function(f)
		f.inventory.instances[5] = instances "e"[1]
	end },
	{ "not-proven-dead", "a nameless absent member, and a silent machine is nobody else's", replacing, remove "c",
		both(alter("c", { name = "" }), stranger()), true },
	{ "not-proven-dead", "a nameless absent member, and every other machine is somebody else", replacing, remove "c",
		both(alter("c", { name = "" }), function(f) table.remove(f.inventory.instances, 3) end) },
	{ "not-proven-dead", "absent by its name, whose host name is a listed machine's", replacing, remove "c", both(named("c.test", { "127.0.7.5" }),
		stranger()), true },
	{ "not-proven-dead", "absent by its name, whose host name is an empty machine's now", replacing, remove "c",
		both(named("c.test", { "127.0.7.5" }), stranger(function(f)
			f.probes["i-e"] = probe("e", "waiting", { answer = blank "e" })
		end)), true },
	{ "not-proven-dead", "absent by its name, whose host name cannot be resolved", replacing, remove "c", both(named("c.test"),
		function(f) table.remove(f.inventory.instances, 3) end) },
	{ "not-proven-dead", "this machine's disk is of the absent member", restarting, remove "c", function(f)
		f.me.id, f.me.name, f.me.peer_urls = "i-e", "e", { url "e" }
		f.inventory.self, f.inventory.instances = "i-e", instances "abe"
		f.probes["i-c"] = probe("c", "refused")
	end, true },
	{ "not-proven-dead", "my address under the name of a machine that is not listed, and a stranger", lost, remove "c",
		both(alter("c", { name = "x" }), function(f) f.inventory.instances = instances "abce" end), true },
	{ "not-proven-dead", "a name that stands for my address, its member's name not listed", lost, remove "c",
		both(alter("c", { name = "x", peer_urls = { "http://c.test:2380" } }), function(f)
			f.inventory.resolved, f.me.addresses = { ["c.test"] = { "127.0.7.3" } }, { "127.0.7.3" }
			f.probes.learnt = probe("c", "unknown", { peer_url = "http://c.test:2380" })
		end) },
	{ "not-proven-dead", "a name that stands for my address and another's", lost, remove "c",
		both(alter("c", { name = "x", peer_urls = { "http://c.test:2380" } }), function(f)
			f.inventory.resolved, f.me.addresses = { ["c.test"] = { "127.0.7.3", "127.0.7.2" } }, { "127.0.7.3" }
			f.probes.learnt = probe("c", "unknown", { peer_url = "http://c.test:2380" })
		end), true },
	{ "claim", "one that no list has any more, beside another of its founding that is silent now", changing, claim, function(f)
		f.probes["i-b"] = probe("b", "refused")
	end },
	{ "claim", "one that no list has any more, beside a machine that has not answered", changing, claim, function(f)
		f.probes["i-a"] = probe("a", "refused")
	end, true },
	{ "marker", "another list's, beside a machine that has not answered", founding, reserve, both(
		mark { cluster_id = OTHER, list = founders "x" }, function(f) f.probes["i-a"] = probe("a", "refused") end), true },
	{ "data-dir", "my address is a name that stands for me", restarting, update_c, both(named("c.test", { "fd00::3", "127.0.7.3" }),
		function(f) f.me.addresses = { "127.0.7.3" } end), true },
	{ "data-dir", "my address is a name that stands for another", restarting, update_c, both(named("c.test", { "127.0.7.9" }),
		function(f) f.me.addresses = { "127.0.7.3" } end) },
	{ "data-dir", "my address is a name that cannot be resolved", restarting, update_c, named("c.test"), true },
	{ "data-dir", "my address is a name of mine at another port", restarting, update_c, both(named("c.test", { "127.0.7.3" }),
		function(f) f.me.addresses, f.me.peer_urls = { "127.0.7.3" }, { "http://127.0.7.3:2480" } end) },
	{ "data-dir", "my address is another of this machine's", restarting, update_c, both(alter("c", { peer_urls = { "http://192.168.9.9:2380" } }),
		function(f) f.me.addresses = { "127.0.7.3", "192.168.9.9" } end), true },
	{ "data-dir", "my certificate is not for the address", restarting, update_c, both(alter("c", { peer_urls = { url "x" } }),
		function(f) f.me.uncovered = "the certificate in peer.crt is for c.test" end), true },

	{ "not-proven-dead", "a nameless member, and no name that is forgotten", replacing, remove "c", both(alter("c", { name = "" }), forgotten("", "c")),
		true },
	{ "data-dir", "a founder who is forgotten, by a list that no cluster vouches for", hopeless, aside, forgotten "x", true },
	{ "not-proven-dead", "a nameless member at a dead machine's address", replacing, remove "c", alter("c", { name = "" }) },
	{ "not-proven-dead", "a nameless member at a dead machine's address, by a list that may change", replacing, remove "c",
		both(alter("c", { name = "" }), function(f) f.inventory.same_since = 97 end), true },
	{ "not-proven-dead", "a nameless member at a live machine's address", replacing, remove "c", both(alter("c", { name = "" }), function(f)
		f.inventory.instances[3].state = "live"
	end), true },
	{ "not-proven-dead", "one name that two machines have, one of them live", replacing, remove "c", function(f)
		f.inventory.instances[5] = instances("e")[1]
		f.inventory.instances[5].etcd_name = "c"
	end, true },
	{ "not-proven-dead", "a member that nobody lists", replacing, remove "x", function() end, true },
	{ "not-proven-dead", "a member that a lagging witness does not list", replacing, remove "c", function(f)
		f.probes["i-b"].members, f.probes["i-b"].applied = members "ab", 9
	end, true },
	{ "not-proven-dead", "my own lost slot", lost, remove "c", function() end },
	{ "not-proven-dead", "my own slot with my data", restarting, remove "c", function() end, true },
	{ "not-proven-dead", "my own slot, the data unreadable", lost, remove "c", function(f) f.data_dir.state = "unknown" end, true },
	{ "not-proven-dead", "my own slot by the word of one", lost, remove "c", function(f) f.probes["i-b"] = probe("b", "unknown") end, true },
	{ "not-proven-dead", "my own slot by a majority that I am part of", lost, remove "c", function(f)
		f.probes["i-b"], f.probes.me = probe("b", "unknown"), etcd("c", "quorum", members "abc")
	end, true },
	{ "not-proven-dead", "my own slot beside a running etcd", lost, remove "c", function(f) f.me.running = {} end, true },
	{ "not-proven-dead", "my address under a live machine's name", lost, remove "c", both(alter("c", { name = "x" }), function(f)
		f.inventory.instances[4] = instances "x"[1]
	end), true },
	{ "not-proven-dead", "my address under a dead machine's name", lost, remove "c", both(alter("c", { name = "x" }), function(f)
		f.inventory.instances[4] = instances("x", { x = "dead" })[1]
	end) },
	{ "not-proven-dead", "my name at a live machine's address", lost, remove "c", both(alter("c", { peer_urls = { url "x" } }), function(f)
		f.inventory.instances[4], f.probes["i-x"] = instances "x"[1], probe("x", "unknown")
	end), true },
	{ "not-proven-dead", "a machine that a list lacks, since when nobody has noted", replacing, remove "c", function(f)
		f.inventory.instances, f.journal.dead_since = instances "abd", {}
	end, true },
	{ "not-proven-dead", "a started slot, the disk not visible here", lost, remove "c", hidden, true },
	{ "not-proven-dead", "an unstarted slot, the disk not visible here", added, remove "c", hidden },
	{ "not-proven-dead", "my learner, moved to where my certificate is not for", restarting, remove "c",
		both(alter("c", { learner = true, peer_urls = { url "x" } }), function(f) f.me.uncovered = "the certificate is for c.test" end), true },
	{ "not-proven-dead", "my learner, at a name that stands for me", restarting, remove "c", both(named("c.test", { "127.0.7.3" }),
		both(alter("c", { learner = true }), function(f) f.me.addresses = { "127.0.7.3" } end)), true },
	{ "not-proven-dead", "my learner, moved", restarting, remove "c", alter("c", { learner = true, peer_urls = { url "x" } }) },
	{ "not-proven-dead", "a learner never started, since long", joining, remove "e", both(with_learner "refused", both(alter("e", { started = false }), function(f)
		f.journal.pending_since = { [id "e"] = f.now - 900 }
	end)) },
	{ "not-proven-dead", "a learner never started, since shortly", joining, remove "e", both(with_learner "refused", both(alter("e", { started = false }), function(f)
		f.journal.pending_since = { [id "e"] = f.now - 899 }
	end)), true },
	{ "not-proven-dead", "a voter never started, since long", replacing, remove "c", both(alter("c", { started = false }), function(f)
		f.inventory.instances[3].state, f.journal.pending_since = "live", { [id "c"] = 0 }
	end), true },

	{ "quorum-after", "no cluster with quorum", joining, add_learner, function(f) f.probes = {} end, true },
	{ "quorum-after", "a removal that leaves too few", replacing, remove "c", function(f) f.probes["i-b"] = probe("b", "unknown") end, true },
	{ "quorum-after", "a removal by a witness whose list is longer", replacing, remove "c", function(f)
		f.probes["i-b"].members = members "abcxyz"
		f.probes["i-b"].applied = 9
	end, true },
	{ "quorum-after", "a learner's removal, which lowers no majority", replacing, remove "c", function(f)
		for _, p in pairs(f.probes) do p.members = p.members and members("abcxy", { c = { learner = true } }) end
		f.inventory.instances = instances("abcdxy", { c = "dead" })
	end, true },
	{ "quorum-after", "a removal that leaves enough", replacing, remove "c", function() end },
	{ "quorum-after", "a voter beside a single one", joining, add_voter, function(f) f.probes = { ["i-a"] = etcd("a", "quorum", members "a") } end, true },
	{ "quorum-after", "a learner beside a single one", joining, add_learner, function(f) f.probes = { ["i-a"] = etcd("a", "quorum", members "a") } end },
	{ "quorum-after", "a voter beside three", joining, add_voter, function() end },
	{ "quorum-after", "a fourth voter beside two of three", replacing, add_voter, function() end, true },
	{ "quorum-after", "a learner that is up, of a single voter", joining, promote "e", both(with_learner "learner", function(f)
		for _, p in pairs(f.probes) do p.members = members("ae", { e = { learner = true } }) end
	end) },
	{ "quorum-after", "a learner that is down, of a single voter", joining, promote "e", both(with_learner "unknown", function(f)
		f.probes = { ["i-a"] = f.probes["i-a"] }
		f.probes["i-a"].members = members("ae", { e = { learner = true } })
	end), true },
	{ "quorum-after", "a promotion of a voter", joining, promote "b", function() end, true },
	{ "quorum-after", "a neighbour's word", replacing, remove "c", function(f) f.probes["i-b"].member_id = nil end, true },

	{ "quorum-after", "a leave with another voter down", leaving, leave "c", function(f) f.probes["i-b"] = probe("b", "unknown") end, true },
	{ "quorum-after", "a leave of two, the other up", leaving, leave "c", function(f)
		f.probes["i-b"] = nil
		for _, p in pairs(f.probes) do p.members = members "ac" end
	end },
	{ "quorum-after", "a leave of two, the other down", leaving, leave "c", function(f)
		f.probes = { ["i-c"] = etcd("c", "quorum", members "ac") }
	end, true },
	{ "quorum-after", "a leave by a witness whose list is longer", leaving, leave "c", function(f)
		f.probes["i-b"].members, f.probes["i-b"].applied = members "abcxy", 9
	end, true },

	{ "pending", "an unstarted member, before another leaves", leaving, leave "c", alter("a", { started = false }), true },
	{ "pending", "the learner that leaves itself", leaving, leave "c", alter("c", { learner = true }) },
	{ "pending", "an unstarted member", joining, add_voter, alter("c", { started = false }), true },
	{ "pending", "a learner", joining, add_learner, with_learner "learner", true },
	{ "pending", "an unstarted member that only the first, lagging witness does not list", joining, add_learner, function(f)
		with_learner "unknown"(f)
		f.probes["i-a"].members, f.probes["i-a"].applied = members "abc", 9
	end, true },
	{ "pending", "nobody", joining, add_learner, function() end },

	{ "foreign-cluster", "another token alone", joining, add_learner, function(f) f.partial_list = { own = "1", recorded = "2" } end },
	{ "foreign-cluster", "another token, and an unlisted voter", joining, add_learner, function(f)
		f.partial_list = { own = "1", recorded = "2" }
		table.remove(f.inventory.instances, 1)
	end, true },

	{ "recovery", "a minority", surviving, recover, function() end },
	{ "recovery", "during an election", surviving, recover, function(f) f.electing = true end, true },
	{ "recovery", "an unfinished bootstrap", surviving, recover, function(f) f.data_dir.unused = true end, true },
	{ "recovery", "a member from before the last recovery", surviving, recover, function(f)
		f.data_dir.cluster_id = recovered_id("a", C0)
	end },
	{ "paused", "a recovery", surviving, recover, function(f) f.paused = true end, true },
	{ "survivors", "discovery failed", surviving, recover, function(f) f.inventory = nil end, true },
	{ "survivors", "the same leader committed this node's tail", surviving, recover, function(f)
		f.recovery.progress.committed, f.probes["i-b"].progress.term = 8, 2
	end },
	{ "survivors", "the revisions were never compared", surviving, recover, function(f)
		f.probes["i-b"].progress = { revision = 1 }
	end, true },
	{ "marker", "left by this node's interrupted recovery", surviving, recover, function(f)
		f.marker = { cluster_id = recovered_id("a", C0) }
	end },
	{ "marker", "of a recovery that this node has already started", surviving, recover, function(f)
		f.marker, f.journal.clusters = { cluster_id = recovered_id("a", C0) }, { recovered_id("a", C0) }
	end, true },
	{ "superseded", "a restored successor has quorum", surviving, { action = "start" }, restored_on "b", true },
	{ "superseded", "a restore was practised on an unlisted node", surviving, { action = "start" }, restored_on "x" },
	{ "superseded", "a remembered successor is down", surviving, recover, function(f) f.superseded_by = OTHER end, true },
	{ "superseded", "the operator gives up the successor", surviving, recover, function(f) f.superseded_by = OTHER end,
		override = true },
	{ "rivals", "a member of the replaced cluster", joining, add_learner, beside_old_member(recovered_id("f", C0)) },
	{ "rivals", "a member from two recoveries ago", joining, add_learner,
		beside_old_member(recovered_id("b", recovered_id("a", C0))) },
	{ "rivals", "another cluster was recovered", joining, add_learner, beside_old_member(recovered_id("a", OTHER)), true },

	{ "repair", "a crashed member of three", repairing, repair, function() end },
	{ "repair", "a cluster of two", function() return repairing "ab" end, repair, function() end, true },
	{ "repair", "damaged data of this cluster", repairing, repair, function(f)
		f.data_dir, f.repair = { state = "damaged", why = "crc" }, { cluster_id = C0, spare = 0 }
	end },
	{ "repair", "damaged data of an unknown cluster", repairing, repair, function(f)
		f.data_dir = { state = "damaged", why = "crc" }
	end, true },
	{ "repair", "the member runs on another node", repairing, repair, function(f)
		f.probes.clone = etcd("a", "quorum", members "abc")
	end, true },
	{ "repair", "a member that was already removed", repairing, repair, function(f)
		for _, one in pairs(f.probes) do one.members = members "bc" end
	end },
	{ "one-repair", "the lower ID of two named members", two_named, repair, function() end },
	{ "one-repair", "the other named member leads", two_named, repair, led_by "e", true },
	{ "one-repair", "a crashed member, and a node that it keeps from joining", repairing, repair, one_node_waits },
	{ "one-repair", "a member that was running, and a node that may join", repairing, repair, function(f)
		one_node_waits(f)
		f.repair.stopped = true
	end, true },
	{ "repair-needed", "no cause", repairing, repair, function(f) f.repair.cause = nil end, true },
	{ "repair-needed", "an operator insists", repairing, repair, function(f) f.repair.cause = nil end, override = true },
	{ "agreement", "this node still leads before it stops", two_named, repair, led_by "a" },
	{ "agreement", "this node still leads after it has stopped", repairing, repair, led_by "a", true },
	{ "agreement", "two hashes", repairing, repair, function(f) f.probes["i-c"].digest = "other" end, true },

	{ "resize", "one extra learner", joining, add_learner, function(f) f.resize, f.desired = true, 3 end },
	{ "resize", "a second extra member", joining, add_learner, function(f) f.resize, f.desired = true, 2 end, true },
	{ "resize", "any size without keep.resize", joining, add_learner, function(f) f.desired = 2 end },
	{ "resize", "an operator's leave", leaving, leave "c", function(f) f.resize, f.desired = true, 3 end },

	{ "restore", "the claim names a backup", founding, new, function(f)
		f.rebootstrap, f.data_dir.claim.backup = true, { name = "b" }
	end, true },
	{ "restore", "the claim names no backup", founding, new, function() end },

	{ "previous-cluster", "a cluster was seen", founding, new, function(f) f.journal.seen = "7" end, true },
	{ "previous-cluster", "an empty backup store", founding, new, function(f) f.backups = { store = "/b", count = 0 } end },
}

local function overrides(case)
	local rule = case.override == true and case[1] or case.override
	return rule and { [rule] = true } or nil
end

describe("gate", function()
	for _, case in ipairs(cases) do
		local rule, what, base, plan, change, refuses = table.unpack(case, 1, 6)
		local expected = refuses == true and rule or refuses or nil
		it(("%s: %s -> %s"):format(rule, what, expected and "refused" or plan.action), function()
			local f = base()
			change(f)
			local permit, message, by = gate.check(f, plan, overrides(case))
			assert.equal(expected, by, message)
			if expected then
				assert.is_nil(permit)
				assert.truthy(#message > 20 and not message:find("[", 1, true), message)
				assert.truthy(message:find "same peer URL" or not message:find "etcdctl member remove", message)
			else
				assert.equal(plan.action, permit:take(plan.action).action)
			end
		end)
	end

	it("does not call a terminated instance unlisted while the list settles", function()
		local f = replacing()
		alter("c", { name = "" })(f)
		f.inventory.same_since = 97
		assert.matches("the instance at its address is terminated", (select(2, gate.check(f, remove "c"))))
	end)

	it("has a refusing and an admitting case for every rule", function()
		for _, rule in ipairs(gate.rules()) do
			local refuses, admits = false, false
			for _, case in ipairs(cases) do
				if case[1] == rule.name then
					refuses, admits = refuses or case[6] == true, admits or not case[6]
				end
			end
			assert.truthy(refuses and admits, rule.name)
		end
	end)

	it("asks its rules in their order", function()
		local names, kept = {}, {}
		for i, rule in ipairs(gate.rules()) do
			names[i] = rule.name
			if not rule.override then kept[#kept + 1] = rule.name end
		end
		assert.same({ "paused", "version", "one-at-a-time", "rivals", "foreign-cluster", "incomplete-list", "desired-size",
			"leaving", "roll-call", "claim", "recovery", "repair", "survivors", "marker", "amnesia", "data-dir", "superseded", "previous-cluster", "restore",
			"not-proven-dead", "quorum-after", "pending", "resize", "one-repair", "repair-needed", "agreement" }, names)
		assert.same({ "rivals", "recovery", "repair", "amnesia", "data-dir", "restore", "agreement" }, kept)
		local f = founding()
		f.paused, f.desired, f.inventory.complete = true, nil, false
		assert.equal("paused", select(3, gate.check(f, new)))
		assert.equal("incomplete-list", select(3, gate.check(f, new, { paused = true })))
	end)

	it("cannot be switched off here", function()
		if gate.off then pending "a test build" end
		assert.is_nil(gate.off)
	end)

	it("lets a wait, a standby and a failure pass without facts to speak of", function()
		for _, action in ipairs { "wait", "standby", "fail" } do
			local permit = assert(gate.check(facts("a", "a"), { action = action, reason = "" }))
			assert.has_error(function() permit:take "start" end)
			assert.equal(action, permit:take(action).action)
		end
	end)

	it("cuts no message inside a word", function()
		local f = replacing()
		f.inventory, f.inventory_why = nil, ("sesquipedalian "):rep(400)
		local permit, message = gate.check(f, remove "c", {})
		assert.is_nil(permit)
		assert.matches(" sesquipedalian%.%.%.$", message)
	end)

	it("names machines, and members in hex", function()
		local _, message = gate.check(replacing(), remove "b")
		assert.truthy(message:find("member 66 (b)", 1, true), message)
		assert.matches("terminate its instance or mark it as dead in a static list$", message)
		local f = founding()
		f.roll_call.heard.a = nil
		_, message = gate.check(f, claim)
		assert.truthy(message:find("^node a has not confirmed"), message)
	end)

	it("has nobody stop an etcd whose data was removed while it ran, before there is a backup", function()
		local f = lost()
		f.me.running = { cluster_id = C0, member_id = id "c" }
		f.data_dir.path = "/srv/etcd"
		local _, message = gate.check(f, start)
		assert.truthy(message:find("is running on this node.* /srv/etcd is empty.*take a backup now"), message)
	end)
end)

describe("permit", function()
	it("is taken once, and for its action", function()
		local permit = assert(gate.check(founding(), new))
		assert.has_error(function() permit:take "claim" end)
		assert.has_error(function() permit:take() end)
		assert.truthy(permit:take "new")
		assert.has_error(function() permit:take "new" end)
	end)

	it("for a change is worth nothing after another change", function()
		local first, second = assert(gate.check(joining(), add_learner)), assert(gate.check(replacing(), remove "c"))
		local other = assert(gate.check(restarting(), start))
		first:take "add"
		assert.has_error(function() second:take "remove" end)
		assert.truthy(other:take "start")
	end)

	it("holds the claim's founding, literally", function()
		local f = resuming()
		f.data_dir.claim.token = "t-old"
		local allowed = gate.check(f, new):take "new"
		assert.same({ action = "new", learner = false, cluster_id = FOUNDING, member_id = id "c", token = "t-old",
			members = founders "abc" }, allowed)
	end)

	it("holds the list's founding for a claim, and keeps it", function()
		local f = changing()
		local permit = gate.check(f, claim)
		f.founding.list[1].name = "changed"
		assert.same({ action = "claim", learner = false, cluster_id = FOUNDING, member_id = id "c", token = "t-1",
			members = founders "abc" }, permit:take "claim")
	end)

	it("holds the founding that its marker is reserved for", function()
		local f = founding()
		f.data_dir.claim.cluster_id = OTHER
		refused(f)
		assert.same({ action = "reserve", learner = false, cluster_id = FOUNDING, member_id = id "c", token = "t-1",
			members = founders "abc" }, gate.check(f, reserve):take "reserve")
		f = resuming()
		f.data_dir.claim.token = "t-old"
		assert.equal("t-old", gate.check(f, reserve):take "reserve".token)
		assert.has_error(function() gate.check(f, reserve):take "new" end)
	end)

	it("holds whose change it is", function()
		assert.same({ action = "remove", learner = false, cluster_id = C0, member_id = id "c" }, gate.check(replacing(), remove "c"):take "remove")
		assert.same({ action = "leave", learner = false, cluster_id = C0, member_id = id "c" }, gate.check(leaving(), leave "c"):take "leave")
		assert.same({ action = "add", learner = true, cluster_id = C0, peer_urls = { url "d" } }, gate.check(joining(), add_learner):take "add")
		local f = restarting()
		alter("c", { peer_urls = { url "x" } })(f)
		assert.same({ action = "update", learner = false, cluster_id = C0, member_id = id "c", peer_urls = { url "c" } },
			gate.check(f, update_c):take "update")
	end)

	it("holds who starts", function()
		local mine = { action = "start", learner = false, cluster_id = C0, member_id = id "c" }
		assert.same(mine, gate.check(restarting(), start):take "start")
		assert.same(mine, gate.check(added(), start):take "start")
	end)
end)

describe("gate, given nonsense", function()
	local function raises(pattern, change, plan, over)
		local f = joining()
		change(f)
		local ok, message = pcall(gate.check, f, plan or add_learner, over)
		assert.is_false(ok)
		assert.truthy(tostring(message):find(pattern), message)
	end

	it("raises at a caller's bug", function()
		assert.has_error(function() gate.check() end)
		assert.has_error(function() gate.check(joining()) end)
		raises("`me`: expected a table", function(f) f.me = nil end)
		raises("`probes`: expected a table", function(f) f.probes = nil end)
		raises("now and clock", function(f) f.clock = nil end)
		raises("`complete`: expected a boolean", function(f) f.inventory.complete = "yes" end)
		raises("expected a decimal id", function(f) f.probes["i-a"].cluster_id = "0x1" end)
		raises("expected a decimal id", function(f) f.probes["i-a"].cluster_id = "18446744073709551616" end)
		raises("`member_id`: expected a string", function(f) f.probes["i-a"].member_id = 5 end)
		raises("`peer_urls`: expected a string", function(f) f.probes["i-a"].members[1].peer_urls = { 1 } end)
		raises("expected tables", function(f) f.probes["i-a"].members[1] = 7 end)
		raises("`dead_since`: expected tables", function(f) f.journal.dead_since = { ["1"] = 7 } end)
		raises("no such action", function() end, { action = "destroy" })
		raises("no such action", function() end, {})
		raises("needs the decimal id", function() end, { action = "remove" })
		raises("needs the decimal id", function() end, { action = "leave" })
		raises("needs the decimal id", function() end, { action = "remove", member = "x" })
	end)

	it("raises at an override that does not exist", function()
		raises("'everything': no such rule", function() end, add_learner, { everything = true })
		for _, rule in ipairs { "rivals", "data-dir", "amnesia" } do
			raises("cannot be overridden", function() end, add_learner, { [rule] = true })
		end
		assert.truthy(gate.check(joining(), add_learner, { rivals = false }))
	end)

	it("refuses, and does not raise, at odd things from outside", function()
		local f = founding()
		f.roll_call.heard["a\0b"] = f.roll_call.heard.a
		f.roll_call.heard.a = nil
		assert.equal("roll-call", select(3, gate.check(f, claim)))
		f = founding()
		f.roll_call.heard.a.empty.name = "a\0b"
		assert.equal("roll-call", select(3, gate.check(f, claim)))
		f = replacing()
		f.inventory.instances[3].state = "dead\0"
		assert.equal("not-proven-dead", select(3, gate.check(f, remove "c")))
		f = joining()
		f.probes["i-a"].verdict, f.probes["i-b"].verdict, f.probes["i-c"].verdict = "splendid", "splendid", "splendid"
		assert.equal("quorum-after", select(3, gate.check(f, add_learner)))
	end)

	it("takes a thousand machines and ids up to 64 bits", function()
		local f = restarting()
		local names = {}
		for i = 1, 1000 do
			names[i] = { id = "18446744073709550" .. 500 + i % 500, name = "m" .. i, peer_urls = { "http://127.1.0.1:1" }, client_urls = {}, learner = false, started = true }
			f.probes["x" .. i] = { key = "x" .. i, peer_url = "http://127.1.0.1:1", verdict = "unknown", why = "" }
		end
		f.probes.big = etcd("x", "no-quorum", names)
		assert.truthy(gate.check(f, start))
	end)
end)

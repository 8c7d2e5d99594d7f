-- The records of forks, the comparison of their sides, and what a node remembers of its cluster's quorum.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local build = require "spec.support.build"
local choice = require "history.timelines.choice"
local etcd = require "core.etcd"
local fork_state = require "standing.fork_state"
local forks = require "history.timelines.forks"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local once = require "util.once"
local scratch = require "spec.support.scratch"
local timeline_records = require "history.timelines.timeline_records"

local STEP, NOW = ancestry.STEP, 100000

local function backup(id, revision, at, sequence)
	return { name = backups.name { cluster_id = id, revision = revision, taken = at }, cluster_id = id, revision = revision,
		at = at, db = true, json = true, whole = true, meta = { sequence = sequence, life = "first" } }
end

local function restored(more)
	return build.with({ cluster_id = "b", kind = "restore", parent = "a", first_revision = STEP + 9, began = 5000,
		replaces = { a = { revision = 9, sequence = 1, life = "first" } } }, more)
end

local function history(stored, record, files)
	local built = timeline_records.build(stored, { record }, NOW)
	built.files = files
	return built
end

describe("the store's evidence of a fork", function()
	local first = backup("a", 9, 1000, 1)
	for what, case in pairs {
		["is absent for a plain restore"] = { { first }, restored(), {}, forks = {}, kept = {} },
		["includes a peer's record"] = { { first }, restored(), { "a-b.fork", "c-b.kept" }, forks = { b = true }, kept = {} },
		["includes that the name stays"] = { { first }, restored(), { "a-b.kept" }, forks = { b = true }, kept = { b = true } },
		["includes a restore that found the cluster alive"] =
			{ { first }, restored { spared = { "a" } }, {}, forks = { b = true }, kept = { b = true } },
		["includes a backup from after the restore"] =
			{ { first, backup("a", 12, 6000, 2) }, restored(), {}, forks = { b = true }, kept = {} },
		["excludes an earlier backup that the restore could not see"] =
			{ { first, backup("a", 12, 4000, 2) }, restored(), {}, forks = {}, kept = {} },
		["excludes a backup that is dated in the future"] =
			{ { first, backup("a", 12, NOW + 1, 2) }, restored(), {}, forks = {}, kept = {} },
	} do
		it(what, function()
			local records = forks.records(history(case[1], case[2], case[3]), "a")
			assert.same({ case.forks, case.kept }, { records.forks, records.kept })
		end)
	end

	it("does not compare the times of a successor whose clock is behind", function()
		assert.equal(5000, forks.began(history({ first }, restored()), "b", "a"))
		assert.equal(math.huge, forks.began(history({ first }, restored { began = 100 }), "b", "a"))
	end)

	it("ends when one side is given up, until that side takes another backup", function()
		local stored = { first, backup("a", 20, 6000, 2), backup("b", STEP + 12, 6000, 1) }
		assert.equal(2, #forks.heads(history(stored, restored()), "a"))
		local files = { forks.ended_name(history(stored, restored()), "b", "a") }
		local ended = history(stored, restored(), files)
		assert.equal(20, choice.latest(ended, {}).backup.revision)
		assert.same({ { b = true }, { a = true } }, { forks.records(ended, "a").inherited, forks.records(ended, "b").yielded })
		table.insert(stored, backup("b", STEP + 13, 7000, 2))
		assert.equal("fork", choice.latest(history(stored, restored(), files), {}).doubt)
	end)
end)

describe("the advice for a fork", function()
	it("never has the side with more writes rejoin", function()
		math.randomseed(40)
		for _ = 1, 500 do
			local source, old_writes, new_writes = math.random(3 * STEP), math.random(0, 50), math.random(0, 50)
			local record = restored { first_revision = source + math.random(3) * STEP }
			local old = { id = "a", revision = source + old_writes }
			local new = { id = "b", revision = record.first_revision + new_writes, record = math.random(2) == 1 and record or nil }
			local on_old, on_new = forks.compare(old, new, "rejoin"), forks.compare(new, old, "rejoin")
			assert.equal(old_writes > new_writes and "a" or old_writes < new_writes and "b" or nil, on_old.keep)
			assert.same({ old_writes < new_writes, new_writes < old_writes }, { on_old.command ~= nil, on_new.command ~= nil })
			assert.same(new.record and { old_writes, new_writes } or {}, { on_old.writes, on_old.other_writes })
			assert.equal(on_old.keep ~= nil, on_old.text:find "the supervisors' own writes" ~= nil)
		end
	end)

	it("recommends no side if a revision is unknown", function()
		local fork = forks.compare({ id = "a", revision = 5 }, { id = "b", record = restored() }, "rejoin")
		assert.same({}, { fork.keep, fork.command })
	end)
end)

describe("a node's records", function()
	local place, dir, clock
	local quorum_log = fresh("standing.quorum_log", { ["core.task"] = { now = function() return clock end } })
	before_each(function()
		place = scratch.new()
		dir = place.dir
	end)
	after_each(function() place:remove() end)

	local function boot()
		return { state = { dir = dir }, overrides = {}, once = once.new(), policy = { keep = { interval = 10 } } }
	end

	-- Runs a pass every ten seconds, and returns the facts of the last.
	local function passes(run, from, to, verdict)
		local f
		for now = from, to, 10 do
			clock, f = now, { now = now, clock = now, clusters = {}, data_dir = { cluster_id = "7" },
				probes = { { cluster_id = "7", verdict = verdict } } }
			quorum_log.recall(run, f)
			quorum_log.note(run, f)
		end
		return f
	end

	it("show quorum across an election, but not across an outage or a reboot", function()
		local run = boot()
		passes(run, 100, 200, "quorum")
		passes(run, 210, 210, "no-quorum")
		passes(run, 220, 300, "quorum")
		assert.equal(90, passes(run, 310, 400, "no-quorum").quorum_lost)
		passes(run, 410, 500, "quorum")
		run = boot()
		local f = passes(run, 505, 505, "no-quorum")
		assert.same({ 500, 5 }, { f.quorum_at, f.quorum_lost })
		passes(run, 510, 600, "quorum")
		for began, held in pairs { [50] = false, [150] = true, [212] = true, [350] = false, [450] = true, [503] = false } do
			assert.equal(held, quorum_log.held_at(run, "7", began), began)
		end
	end)

	it("give an election its time after the supervisor was paused", function()
		local run = boot()
		passes(run, 100, 200, "quorum")
		assert.equal(0, passes(run, 900, 900, "no-quorum").quorum_lost)
	end)

	it("show no quorum while the node was paused in the middle of a pass", function()
		local run = boot()
		local f = passes(run, 100, 200, "quorum")
		clock = 260
		quorum_log.note(run, f)
		passes(run, 270, 300, "quorum")
		assert.same({ false, true }, { quorum_log.held_at(run, "7", 230), quorum_log.held_at(run, "7", 280) })
	end)

	it("ignore a time of quorum that lies in the future", function()
		passes(boot(), 5000, 5000, "quorum")
		assert.is_nil(passes(boot(), 100, 100, "no-quorum").quorum_at)
	end)

	it("let only a cluster that had the name take it back", function()
		local run, f = boot(), { cluster = { id = "11" }, probes = {} }
		run.state.recall, run.policy.backup = function() end, {}
		local name_takeover = fresh("standing.name_takeover", { ["standing.probing"] = {
			at = function() return {} end } })
		fork_state.add(run, "11", { kept = { c = true } })
		for spared, expected in pairs { [false] = { "10", "12" }, [{ "a" }] = {} } do
			assert(require "standing.origin".save(run.state, restored { decided = true, spared = spared or nil }))
			assert.same(expected, (name_takeover.inherited(run, f)))
		end
	end)

	it("keep each fork, also if an editor saved the file, and mean nothing in another cluster", function()
		local run, path = boot(), dir .. "/forks.json"
		fork_state.add(run, "7", { forks = { b = true }, decided = true })
		assert(fs.write(path, "\xEF\xBB\xBF" .. fs.read(path):gsub("\n", "\r\n")))
		fork_state.add(run, "7", { forks = { c = true } })
		local known = fork_state.read(run.state, "7")
		assert.same({ { b = true, c = true }, true }, { known.forks, known.decided })
		assert.same({}, fork_state.read(run.state, etcd.decimal "8").forks)
		assert(fs.write(path, "{"))
		assert.matches("damaged state file", scratch.logged(fork_state.read, run.state, "7")[1])
	end)
end)

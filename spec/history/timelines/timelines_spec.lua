-- The pure model of a cluster's history: order, ancestry, forks and the next revision.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local choice = require "history.timelines.choice"
local forks = require "history.timelines.forks"
local successor = require "history.timelines.successor"
local timeline_records = require "history.timelines.timeline_records"

local STEP, HOUR = ancestry.STEP, 3600
local NOW, FUTURE = 1000 * HOUR, 2000

-- Returns a backup of a cluster at a revision, dated at an hour. `meta` may also have `corrupt` and `damaged`.
local function backup(id, revision, hour, meta)
	meta = meta or {}
	local at = math.floor(hour * HOUR)
	return { name = backups.name { cluster_id = id, revision = revision, taken = at }, cluster_id = id, revision = revision,
		at = at, db = true, json = true, whole = true, corrupt = meta.corrupt, meta = not meta.damaged and meta or nil }
end

-- Returns the record of a restore that knew its parent up to a revision.
local function restored(id, parent, revision, more)
	local record = { cluster_id = id, kind = "restore", parent = parent, first_revision = revision + STEP, steps = 1,
		replaces = { [parent] = { revision = revision } } }
	for key, value in pairs(more or {}) do record[key] = value end
	return record
end

local function history(stored, records)
	return timeline_records.build(stored, records or {}, NOW)
end

-- "a9" is cluster a at revision 9, and "b+5" is cluster b at 5 more than a multiple of the step.
local function labels(list)
	local words = {}
	for i, one in ipairs(list) do words[i] = one.cluster_id .. (one.revision >= STEP and "+" or "") .. one.revision % STEP end
	return table.concat(words, " ")
end

local function numbered(sequence, life) return { sequence = sequence, life = life or "first" } end
local function from(revision) return { restored_from = backup("a", revision, 1).name } end

local B = restored("b", "a", 9)

describe("the order of backups", function()
	for what, case in pairs {
		["follows the sequence when a clock was behind"] =
			{ "a5 a7 a9", { backup("a", 5, 10, numbered(1)), backup("a", 7, 11, numbered(2)), backup("a", 9, 2, numbered(3)) } },
		["follows the sequence when a clock was ahead"] =
			{ "a5 a7", { backup("a", 5, 900, numbered(1)), backup("a", 7, 11, numbered(2)) } },
		["follows the sequence across a rollback"] =
			{ "a9 a5", { backup("a", 9, 11, numbered(1)), backup("a", 5, 10, numbered(2)) } },
		["follows the revision if two nodes used one sequence number"] =
			{ "a5 a7", { backup("a", 7, 1, numbered(1)), backup("a", 5, 2, numbered(1)) } },
		["places a future date by its revision if there is no sequence"] =
			{ "a5 a7 a9", { backup("a", 5, 1), backup("a", 7, FUTURE), backup("a", 9, 2) } },
		["follows the dates between lives"] =
			{ "a9 a2", { backup("a", 9, 1, numbered(7)), backup("a", 2, 2, numbered(1, "second")) } },
		["puts a parent before its successor whatever the dates"] =
			{ "a9 b+10", { backup("a", 9, 50), backup("b", STEP + 10, 1) }, { B } },
	} do
		it(what, function() assert.equal(case[1], labels(history(case[2], case[3]).backups)) end)
	end
end)

describe("the timelines of one cluster ID", function()
	for what, case in pairs {
		["are one while the revision rises"] = { "a a", "", { backup("a", 5, 1), backup("a", 9, 2) } },
		["split where the revision falls"] = { "a a a.2", "a9", { backup("a", 5, 1), backup("a", 9, 2), backup("a", 7, 3) } },
		["split where the life changes"] =
			{ "a a.2", "a5", { backup("a", 5, 1, numbered(1)), backup("a", 9, 2, numbered(2, "second")) } },
		["stay split after pruning has hidden the fall"] =
			{ "a a.2", "a9", { backup("a", 9, 1), backup("a", 30, 5, { protected = { backup("a", 9, 1).name } }) } },
		["each keep their last good backup too"] = { "a a a.2", "a5 a9",
			{ backup("a", 5, 1), backup("a", 9, 2, { damaged = true }), backup("a", 2, 3) } },
	} do
		it(what, function()
			local built, names, ends = history(case[3]), {}, {}
			for i, one in ipairs(built.backups) do names[i] = one.timeline end
			for i, name in ipairs(choice.ends(built, built.backups[#built.backups])) do ends[i] = backups.parse(name .. ".db") end
			assert.same({ case[1], case[2] }, { table.concat(names, " "), labels(ends) })
		end)
	end
end)

describe("the latest backup", function()
	local function alone_since(hour) return { forks = { a = { revision = 12, since = hour * HOUR } } } end
	local C = restored("c", "a", 5, { first_revision = 2 * STEP + 5, replaces = { a = { revision = 9 }, b = { revision = STEP + 20 } } })

	-- The expected backup or doubt, the backups, the records, and the clusters that this node was in.
	for what, case in pairs {
		["is the successor's"] = { "b+20", { backup("a", 9, 1), backup("b", STEP + 20, 2) }, { B }, { "a" } },
		["is the parent's until the successor has one"] = { "a9", { backup("a", 9, 1) }, { B }, { "a", "b" } },
		["is the successor's although the parent's is dated later"] = { "b+20", { backup("a", 9, 9), backup("b", STEP + 20, 2) }, { B } },
		["is that of the last restore, even of an older backup"] =
			{ "c+6", { backup("a", 5, 1), backup("a", 9, 2), backup("b", STEP + 20, 3), backup("c", 2 * STEP + 6, 4) }, { B, C } },
		["never contains a CORRUPT alarm"] = { "a5", { backup("a", 5, 1), backup("a", 9, 2, { corrupt = true }) } },
		["is a damaged one, whose loss an operator must accept"] = { "a9", { backup("a", 5, 1), backup("a", 9, 2, { damaged = true }) } },
		["is the higher revision if a member lagged"] = { "a9", { backup("a", 9, 1), backup("a", 8, 1.01) } },
		["is in doubt after a rollback"] = { "fell: a9", { backup("a", 9, 1, numbered(1)), backup("a", 8, 1.01, numbered(2)) } },
		["is in doubt if a new life has less"] =
			{ "fell: a9", { backup("a", 9, 1, numbered(1)), backup("a", 2, 2, numbered(2, "second")) } },
		["is that of a new life that has more"] =
			{ "a30", { backup("a", 9, 1, numbered(1)), backup("a", 30, 2, numbered(2, "second")) } },
		["is in doubt between unrelated clusters"] = { "unrelated: a9 e20", { backup("a", 9, 1), backup("e", 20, 2) } },
		["is this node's among unrelated clusters"] = { "a9", { backup("a", 9, 1), backup("e", 20, 2) }, {}, { "a" } },
		["is in doubt if this node was in none of them"] = { "foreign: a9", { backup("a", 9, 1) }, {}, { "e" } },
		["is in doubt if parent and successor both have writes"] =
			{ "fork: a12 b+20", { backup("a", 12, 3), backup("b", STEP + 20, 2) }, { B } },
		["is in doubt if two restores of one parent do not know each other"] = { "fork: b+20 c+30",
			{ backup("a", 9, 1), backup("b", STEP + 20, 2), backup("c", STEP + 30, 3) }, { B, restored("c", "a", 9) } },
		["is the parent's if its successor is idle"] = { "a12", { backup("a", 12, 2), backup("b", STEP + 9, 3) }, { B } },
		["is the successor's if its parent is idle"] =
			{ "b+20", { backup("a", 9, 1), backup("b", STEP + 20, 2), backup("a", 9, 3) }, { B } },
		["is that of the side which went on alone for a day"] =
			{ "b+20", { backup("a", 12, 2), backup("b", STEP + 20, 27, alone_since(3)) }, { B } },
		["is in doubt until that day is over"] =
			{ "fork: a12 b+20", { backup("a", 12, 2), backup("b", STEP + 20, 26, alone_since(3)) }, { B } },
		["is in doubt if that day is due to a future date"] =
			{ "fork: a12 b+20", { backup("a", 12, 2), backup("b", STEP + 20, FUTURE, alone_since(3)) }, { B } },
		["is in doubt if the abandoned side writes again"] =
			{ "fork: a13 b+20", { backup("a", 13, 28), backup("b", STEP + 20, 27, alone_since(3)) }, { B } },
		["is in doubt on a node of the abandoned side"] =
			{ "fork: a12 b+20", { backup("a", 12, 2), backup("b", STEP + 20, 27, alone_since(3)) }, { B }, { "a" } },
		["follows a restore by an earlier release"] =
			{ "b+20", { backup("a", 5, 1), backup("a", 9, 2), backup("b", STEP + 20, 3, from(5)) }, {}, { "a" } },
		["follows a recovery by an earlier release"] =
			{ "b+20", { backup("a", 9, 1), backup("b", STEP + 20, 2, { restored_from = "a" }) } },
		["is in doubt if the parent outlived a restore by an earlier release"] =
			{ "fork: a9 b+20", { backup("a", 5, 1), backup("b", STEP + 20, 2, from(5)), backup("a", 9, 3) } },
	} do
		it(what, function()
			local latest = choice.latest(history(case[2], case[3]), case[4] or {})
			assert.equal(case[1], latest.doubt and latest.doubt .. ": " .. labels(latest.others) or labels { latest.backup })
		end)
	end
end)

describe("a new backup in a fork", function()
	for what, case in pairs {
		["keeps the date since which the other side has been still"] = { seen = 12, taken = 2, since = 3 },
		["counts from its own date if the other side has taken a backup without writes"] = { seen = 12, taken = 1, since = 5 },
		["counts from its own date if the other side has advanced"] = { seen = 11, taken = 2, since = 5 },
	} do
		it(what, function()
			local before = backup("b", STEP + 20, 3, { forks = { a = { revision = case.seen, taken = case.taken * HOUR, since = 3 * HOUR } } })
			local new = backup("b", STEP + 21, 5)
			assert.same({ a = { revision = 12, taken = 2 * HOUR, since = case.since * HOUR } },
				forks.idle_sides(history({ backup("a", 12, 2), before, new }, { B }), new))
		end)
	end
end)

describe("a survivor", function()
	-- The survivor's cluster, the backup and the revision that it needs, the backups, and the records.
	for what, case in pairs {
		["competes with its cluster's newest backup"] = { "a", "a9", 9, { backup("a", 5, 1), backup("a", 9, 2) } },
		["does not compete with a corrupt or damaged backup"] =
			{ "a", "a5", 5, { backup("a", 5, 1), backup("a", 7, 2, { damaged = true }), backup("a", 9, 3, { corrupt = true }) } },
		["does not compete with an unrelated cluster"] = { "a", "", nil, { backup("e", 90, 1) } },
		["does not compete with what its cluster replaced"] = { "b", "", nil, { backup("a", 9, 1) }, { B } },
		["never matches a successor that has writes"] =
			{ "a", "b+20", math.maxinteger, { backup("a", 9, 1), backup("b", STEP + 20, 2) }, { B } },
		["matches an idle successor at the revision of its source"] = { "a", "b+9", 9, { backup("b", STEP + 9, 2) }, { B } },
		["is neither ahead of nor behind a parent that went on writing"] =
			{ "b", "", nil, { backup("a", 12, 2) }, { B }, forked = "a12" },
		["is neither ahead of nor behind a successor if its own cluster went on"] =
			{ "a", "a12", 12, { backup("a", 12, 2), backup("b", STEP + 20, 3) }, { B }, forked = "b+20" },
	} do
		it(what, function()
			local best, needed, forked = choice.best_backup(history(case[4], case[5]), case[1])
			assert.same({ case[2], case[3], case.forked or "" }, { labels { best }, needed, labels { forked } })
		end)
	end
end)

describe("the next timeline", function()
	local function identify(steps) return ("b%d"):format(steps) end
	local function yes() return true end
	local function no() return false end
	local BEGUN = restored("b1", "a", 9)

	-- The steps above revision 9, what the node adds, the backups, and the records.
	for what, case in pairs {
		["is one step above the only cluster"] = { 1, {}, { backup("a", 9, 1), backup("a", 500, 2) } },
		["is above a successor that has no backup"] = { 2, {}, {}, { B } },
		["is above a successor's newest backup"] = { 4, {}, { backup("b", 3 * STEP, 1) }, { B } },
		["is at least half a step above every revision"] = { 2, {}, { backup("a", STEP - 10, 1) } },
		["is above a restore by an earlier release"] = { 2, {}, { backup("b", 20, 2, from(5)) } },
		["is above what only this node knows"] = { 3, { reached = { e = 2 * STEP } }, {} },
		["skips an ID that only this node knows"] = { 2, { identify = identify, taken = { b1 = true } }, {} },
		["joins a restore that other nodes have begun"] = { 1, { identify = identify, joinable = yes }, {}, { BEGUN } },
		["joins it although it has taken writes"] =
			{ 1, { identify = identify, joinable = yes }, { backup("b1", STEP + 70, 2) }, { BEGUN } },
		["does not join a restore that this node has been part of"] = { 2, { identify = identify, joinable = no }, {}, { BEGUN } },
		["does not join a restore that a later one replaced"] =
			{ 3, { identify = identify, joinable = yes }, {}, { BEGUN, restored("c", "b1", STEP + 20) } },
	} do
		it(what, function()
			case[2].revision = 9
			assert.equal(case[1], successor.steps(history(case[3], case[4]), case[2]))
		end)
	end

	it("has a new ID, a higher revision and the latest backup after any sequence of restores", function()
		for seed = 1, 50 do
			math.randomseed(seed)
			local stored, records, used, id, revision = { backup("a", 9, 1, numbered(1)) }, {}, { a = true }, "a", 9
			for _ = 1, 8 do
				local before, source = history(stored, records), stored[math.random(#stored)]
				local function name(steps) return ("%x%04x"):format(source.revision, steps) end
				local steps = successor.steps(before, { revision = source.revision, identify = name, joinable = no })
				local record = { cluster_id = name(steps), kind = "restore", parent = source.cluster_id, steps = steps,
					first_revision = source.revision + steps * STEP }
				assert.is_true(record.first_revision > revision and not used[record.cluster_id], seed)
				table.insert(records, successor.succeed(before, record, { [source.cluster_id] = source.revision }))
				assert.is_true(ancestry.replaced(history(stored, records), record.cluster_id)[id], seed)
				id, revision, used[record.cluster_id] = record.cluster_id, record.first_revision, true
				for sequence = 1, math.random(0, 2) do
					revision = revision + math.random(STEP)
					table.insert(stored, backup(id, revision, math.random(FUTURE), numbered(sequence)))
					local latest = choice.latest(history(stored, records), {})
					assert.same({ stored[#stored].name }, { latest.backup.name, latest.doubt }, seed)
				end
				revision = revision + math.random(STEP // 2) - 1 -- writes that no backup has
			end
		end
	end)
end)

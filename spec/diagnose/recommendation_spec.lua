-- The command that `diagnose` recommends, chosen by the real checks of `recover` and `restore`.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local catalog = require "history.catalog"
local diagnosis = require "spec.support.diagnosis"
local etcd = require "core.etcd"
local json = require "core.json"
local precheck = require "diagnose.precheck"
local scratch = require "spec.support.scratch"
local testing = require "testing.facts"

local ALONE = { a = "no-quorum", b = "refused", c = "refused" }
local DEAD = { b = "dead", c = "dead" }
local FIVE, THREE_DEAD = { "a", "b", "c", "d", "e" }, { c = "dead", d = "dead", e = "dead" }
local DAMAGED = { state = "person", person = "it is damaged", last_exit = { class = "data", reason = "damaged", at = 1 } }
local AHEAD = { header = { revision = "20" }, raftIndex = "30", raftTerm = "1" }

-- Each case has the printed command, if there is one, and a pattern that the recommendation must or must not match.
local CASES = {
	["leaves out --cluster if too few nodes respond"] = {
		{ answers = ALONE, supervisor = {} }, "recover", has = "Not compared: b, c%.", lacks = "First" },
	["uses --cluster if the others are terminated, and suspects no data there"] = {
		{ answers = ALONE, machines = DEAD, supervisor = {} }, "recover --cluster", lacks = "newer data" },
	["uses --cluster if the others are empty"] = {
		{ answers = { a = "no-quorum", b = "waiting", c = "waiting" }, supervisor = {} }, "recover --cluster" },
	["has an unsupervised etcd stopped first"] = {
		{ answers = ALONE, machines = DEAD }, "recover", has = "First, stop the service on a" },
	["has a paused node resumed first"] = { { answers = ALONE, paused = true }, has = "can run yet: .*resume" },
	["has the marker repaired, not overridden"] = {
		{ answers = ALONE, policy = { marker = { read = function() return nil, "no route" end, write = next } } },
		has = "repair access to the bootstrap marker" },
	["prints no command while a majority has its data"] = {
		{ disk = "member", answers = { b = "no-quorum", c = "refused" } }, has = "enough for quorum" },
	["counts this node's data when it checks for a peer that is ahead"] = {
		{ disk = "member", answers = { b = "no-quorum", c = "refused" },
			http = { ["http://10.0.0.12:2379/v3/maintenance/status"] = AHEAD } }, has = "on b: .*enough for quorum" },
	["names the survivor that is furthest ahead"] = {
		{ members = { "a", "b", "c", "d", "e" }, machines = { c = "dead", d = "dead", e = "dead" }, supervisor = {},
			answers = { a = "no-quorum", b = "no-quorum" }, http = { ["http://10.0.0.12:2379/v3/maintenance/status"] = AHEAD } },
		"recover --cluster", has = "below on b%." },
	["has the WALs compared if survivors report the same revision"] = {
		{ me = "b", members = { "a", "b", "c", "d", "e" }, machines = { c = "dead", d = "dead", e = "dead" }, supervisor = {},
			answers = { a = "no-quorum", b = "no-quorum" } },
		"recover --cluster", has = "newest WAL %(on a if all are equal.*any of a, b may have" },
	["has the WALs compared after this node's etcd was stopped"] = {
		{ members = FIVE, machines = THREE_DEAD, disk = "member", answers = { b = "no-quorum" } },
		"recover", has = "newest WAL.*any of a, b may have", lacks = "%-%-cluster" },
	["has the WALs compared if the other survivor's etcd is stopped"] = {
		{ members = FIVE, machines = THREE_DEAD, supervisor = {}, answers = { a = "no-quorum", b = "refused" } },
		"recover", has = "newest WAL.*any of a, b may have.*%-%-cluster" },
	["has the WALs compared if the other survivor reports a lower revision"] = {
		{ members = FIVE, machines = THREE_DEAD, answers = { a = "no-quorum", b = "no-quorum" },
			http = { ["http://10.0.0.12:2379/v3/maintenance/status"] = { header = { revision = "6" }, raftIndex = "9" } } },
		"recover", has = "newest WAL.*any of a, b may have" },
	["names a lone survivor"] = {
		{ members = FIVE, machines = THREE_DEAD, answers = { a = "no-quorum", b = "waiting" } },
		"recover", has = "below on a%.", lacks = "Compare" },
	["claims no ranking if no survivor has reported a revision"] = {
		{ disk = "member", machines = DEAD }, "recover", lacks = "highest" },
	["checks the survivor's command from a damaged node"] = {
		{ disk = "member", answers = { b = "no-quorum", c = "refused" }, supervisor = DAMAGED }, "recover", has = "below on b%." },
	["restores if the only survivor is damaged"] = {
		{ disk = "member", machines = DEAD, supervisor = DAMAGED }, "restore /path/to/snapshot.db --cluster" },
	["does not count on the supervisors of silent nodes"] = {
		{ disk = "member", answers = { b = "refused", c = "refused" }, supervisor = DAMAGED }, "restore /path/to/snapshot.db",
		has = "First, .*move /var/lib/etcd/member away" },
}

describe("the recommendation of diagnose", function()
	for name, case in pairs(CASES) do
		it(name, function()
			local text, commands = diagnosis.run(case[1]):match "\nsurviving members.*", {}
			for verb, rest in text:gmatch "\n    etcd%-bootstrap (%l+) %S+([^\n]*)" do table.insert(commands, verb .. rest) end
			assert.same({ case[2] }, commands, text)
			assert.matches(case.has or "loses every write", text)
			for _, pattern in ipairs { "%-%-aside", "%-%-override", "diagnose", case.lacks } do assert.not_matches(pattern, text) end
		end)
	end

	it("names the policy if that is not the default one, and an advised command lacks it", function()
		local note = "add it: etcd%-bootstrap COMMAND /etc/etcd%-bootstrap/policy%.lua"
		assert.matches(note, (diagnosis.run { paused = true, default_policy = "/other.lua" }))
		assert.not_matches(note, (diagnosis.run { paused = true }))
		assert.not_matches(note, (diagnosis.run { default_policy = "/other.lua" }))
	end)
end)

describe("the commands in diagnose --json", function()
	local function diagnose(situation)
		situation.json, situation.disk = true, "member"
		situation.answers = situation.answers or { b = "refused", c = "refused" }
		return json.decode((diagnosis.run(situation)))
	end

	for verb, supervisor in pairs { restore = DAMAGED, recover = { state = "boot" } } do
		it(("include `%s --cluster` if every etcd is down, although the first advice avoids it"):format(verb), function()
			local found = diagnose { supervisor = supervisor }
			assert.matches(verb .. " .* %-%-cluster$", found.cluster_command)
			assert.equal(found.cluster_command, found.next_step.command .. " --cluster")
		end)

		it(("include `%s --cluster` if its checks time out"):format(verb), function()
			local timing_out = stub(precheck, "recovery")
			local also = stub(precheck, "restore", nil, "timed out", "timeout")
			finally(function() return timing_out:revert(), also:revert() end)
			local found = diagnose { supervisor = supervisor }
			assert.matches(verb .. " .* %-%-cluster$", found.cluster_command)
			assert.is_nil(found.next_step)
		end)
	end

	it("include the restore of a file while the store is down", function()
		local store = archive_store.new()
		function store.list() return nil, "no route" end
		local found = diagnose { supervisor = DAMAGED, policy = { backup = { to = store } } }
		assert.matches("snapshot.db %-%-cluster$", found.cluster_command)
		assert.matches("snapshot.db %-%-aside$", found.restore_command)
		assert.same({ refusal = "repair access to the backup store first, or fetch a snapshot file" }, found.next_step)
	end)

	it("leave out a form that would be refused", function()
		for _, situation in ipairs { {}, { supervisor = {}, answers = ALONE }, { supervisor = DAMAGED, paused = true },
			{ supervisor = DAMAGED, answers = { b = "unknown", c = "unknown" } } } do
			assert.is_nil(diagnose(situation).cluster_command)
		end
	end)
end)

describe("the recommendation of diagnose for a survivor whose cluster was rolled back", function()
	local OLD = etcd.hex(testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" },
		members = { "a", "b", "c" }, disk = "member" }.data_dir.cluster_id)
	local STEP, WARNING = 1000000000, "A recovery undoes that rollback"
	local store, backup, count
	before_each(function()
		store, count = archive_store.new(), 0
		backup = store:snapshot(3, { cluster = OLD })
	end)

	-- Records a rollback with --cluster, from the survivor's revision. In `fields`, false removes a field.
	local function record(fields)
		count = count + 1
		local new = { cluster_id = "b" .. count, member = "1", kind = "restore", parent = OLD, source = backup,
			target = { revision = 3 }, first_revision = count * STEP + 3, peer_urls = { "http://10.0.0.12:2380" },
			steps = count, previous_urls = { "a", "b", "c" }, began = archive_store.START + 50,
			replaces = { [OLD] = { revision = 7 }, b1 = count > 1 and { revision = STEP + 3 } or nil } }
		for key, value in pairs(fields or {}) do new[key] = value or nil end
		assert(catalog.publish(store, new))
	end

	local function advised(situation)
		situation = situation or { answers = ALONE, machines = DEAD, supervisor = {} }
		situation.policy = { backup = { to = store } }
		local text = diagnosis.run(situation):match "\nsurviving members.*"
		local verb, rest = text:match "\n    etcd%-bootstrap (%l+) %S+([^\n]*)"
		return verb and verb .. rest, text
	end

	it("repeats the rollback, and says what a recovery would do", function()
		record()
		local command, text = advised()
		assert.equal(("restore %s --cluster"):format(backup), command)
		assert.matches(WARNING, text)
		assert.not_matches("better data", text)
		assert.not_matches("etcd%-bootstrap recover", text)
	end)

	it("is the same on an empty node", function()
		record()
		assert.equal(("restore %s --cluster"):format(backup),
			(advised { disk = "empty", answers = { c = "no-quorum" }, machines = { b = "dead" }, supervisor = {} }))
	end)

	it("repeats it on each node without a supervisor, and names the nodes that may have the restored data", function()
		record()
		local command, text = advised { answers = ALONE }
		assert.equal("restore " .. backup, command)
		assert.matches("Not compared: b, c", text)
	end)

	it("repeats the last rollback, with its point or file", function()
		store:chunk(4, 7, { cluster = OLD })
		record { target = { revision = 5, index = 5 } }
		assert.equal(("restore %s --to-index 5 --cluster"):format(backup), (advised()))
		record { source = "before.db" }
		assert.equal("restore /path/to/before.db --cluster", (advised()))
	end)

	it("restores the new cluster's backup, even if that has no write of its own", function()
		record()
		store:snapshot(1, { cluster = "b1", revision = STEP + 3, at = 100 })
		assert.equal("restore latest --cluster", (advised()))
	end)

	it("restores the backup of a cluster that was recovered from the new one", function()
		record()
		record { kind = "recovery", parent = "b1", source = "c", target = false, steps = false }
		store:snapshot(1, { cluster = "b2", revision = 2 * STEP + 3, at = 100 })
		assert.equal("restore latest --cluster", (advised()))
	end)

	it("offers only the recovery, with a warning, if the backup is gone", function()
		record()
		store.files[backup .. ".db"], store.files[backup .. ".json"] = nil, nil
		local command, text = advised()
		assert.is_nil(command)
		assert.matches(WARNING .. ".*`etcd%-bootstrap recover %S+ %-%-cluster` on a", text)
	end)

	it("repeats it after a later restore that has brought nothing back, and knew less", function()
		record()
		for _, target in ipairs { {}, { revision = 3 } } do
			record { target = target, replaces = { [OLD] = { revision = 3 } } }
			assert.equal(("restore %s --cluster"):format(backup), (advised()))
		end
	end)

	it("says that `latest` repeats it, if the archive is ahead of the survivor", function()
		store:chunk(4, 9, { cluster = OLD })
		record { replaces = { [OLD] = { revision = 9 } } }
		local _, command, text = scratch.logged(advised)
		assert.equal("restore latest --cluster", command)
		assert.matches("repeats the rollback", text)
		assert.not_matches("WAL archive", text)
	end)

	for name, arrange in pairs {
		["the survivor has writes that were not known"] = function() record { replaces = { [OLD] = { revision = 6 } } } end,
		["it discarded no known write"] = function() record { target = { revision = 7 } } end,
		["it was made without --cluster"] = function()
			for member = 1, 2 do
				record { cluster_id = "b1", member = tostring(member), peer_urls = { "a", "b", "c" } }
			end
		end,
		["the old cluster had one member"] = function() record { previous_urls = { "a" } } end,
		["a cluster with the old ID has since taken a backup"] = function()
			record()
			store:snapshot(5, { cluster = OLD, at = 60 })
		end,
	} do
		it("recovers, and says how to keep the rollback, if " .. name, function()
			arrange()
			local command, text = advised()
			assert.equal("recover --cluster", command)
			assert.matches(WARNING, text)
			assert.matches("To keep the rollback, restore " .. backup, text, 1, true)
		end)
	end

	for name, arrange in pairs {
		["it was cancelled"] = function() store.files[("b1-%s-0.ended"):format(OLD)] = "{}" end,
		["the old cluster has had quorum since"] = function() store.files[OLD .. "-b1.fork"] = "{}" end,
		["a restore of the newest data has undone it"] = function() record { target = {}, first_revision = 2 * STEP + 4 } end,
		["a recovery has undone it"] = function() record { kind = "recovery", source = "c", target = false, steps = false } end,
	} do
		it("recovers if " .. name, function()
			record()
			arrange()
			local command, text = advised()
			assert.equal("recover --cluster", command)
			assert.not_matches(WARNING, text)
		end)
	end

	it("recovers if only a minority of the nodes was restored", function()
		record { peer_urls = { "http://x:2380", "http://y:2380", "http://z:2380" } }
		assert.equal("recover --cluster", (advised()))
	end)
end)

-- The command that `diagnose` recommends, chosen by the real checks of `recover` and `restore`.
-- SPDX-License-Identifier: MIT
local diagnosis = require "spec.support.diagnosis"

local ALONE = { a = "no-quorum", b = "refused", c = "refused" }
local DEAD = { b = "dead", c = "dead" }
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

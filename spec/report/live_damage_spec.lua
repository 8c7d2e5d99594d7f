-- When data without a WAL counts as that of a running etcd.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fragmented = require "spec.support.fragmented"
local live_damage = require "report.live_damage"
local scratch = require "spec.support.scratch"

describe("live damage", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function find(signs)
		return live_damage.find(datadir.at(here:path "data"), { supervised = signs.supervised, me = { running = signs.running },
			data_dir = { state = "damaged", why = "no WAL", locked = signs.locked } })
	end

	it("needs one sign that etcd runs", function()
		here:write("data/member/wal/0.tmp", "")
		assert.is_nil(find {})
		for _, sign in ipairs { "supervised", "running", "locked" } do assert.same({ why = "no WAL" }, find { [sign] = true }) end
	end)

	it("leads to a backup before the repair, unless an alarm rules that out", function()
		for alarm, expected in pairs { NOSPACE = "Take a backup", CORRUPT = "first on the node whose data caused" } do
			local f, advice = fragmented("b", { all = { alarms = { { alarm = alarm } } } }), nil
			live_damage.detect({ host = { damage = { why = "no WAL" } }, facts = f }, function(_, _, text) advice = text end)
			assert.matches(expected, advice)
		end
	end)

	it("is not found if etcd may keep its WAL elsewhere", function()
		assert.is_nil(find { running = true })
		assert.truthy(find { supervised = true })
		here:write("data/member/wal/claim.json", "{}")
		assert.is_nil(find { running = true })
	end)
end)

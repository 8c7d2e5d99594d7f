-- When the supervisor takes a backup.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local once = require "util.once"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"
local task = require "core.task"

describe("a scheduled backup", function()
	local backup, to, failing, asked, told, f, kept

	before_each(function()
		to, asked, told, failing = stored.place {}, {}, {}, false
		backup = fresh("backup.schedule", {
			["etcd.gateway"] = { via = function() return {} end },
			["etcd.lease"] = { learn = require "etcd.lease".learn, tell = function(seat, _, last)
				told[#told + 1], seat.published = last, last
				return true
			end },
			["backup.take"] = { take = function(set)
				if failing then return nil, "timed out", "timeout" end
				local now = os.time()
				local name = ("ff-%020d-%s"):format(8, os.date("!%Y%m%dT%H%M%SZ", now))
				asked[#asked + 1], set.to.files[name .. ".db"], set.to.files[name .. ".json"] = name, "", ""
				return name, { taken = now, size = #stored.TEXT }
			end },
		})
		f = { keeps = true, cluster = { id = "255", alarms = {} } }
		kept = { policy = { backup = { to = to, keep = 2, every = 1000, before_change = true } }, seat = {}, counts = {},
			run = { once = once.new(), memory = { journal = { clusters = { "255" } } } } }
	end)

	local function quietly(name, ...) return select(2, scratch.logged(backup[name], ...)) end

	it("is taken when the last one is old enough, whoever has taken that", function()
		quietly("on_schedule", kept, f)
		assert.same({ 1, #stored.TEXT }, { #told, told[1].size })
		assert.is_true(kept.backup_due > task.now() + 990)
		quietly("on_schedule", kept, f)
		assert.equal(1, #asked)
		kept.backup_due, kept.seat = nil, {} -- another coordinator
		quietly("on_schedule", kept, f)
		assert.same({ 1, told[1].taken }, { #asked, told[2].taken })
		assert.is_true(kept.backup_due > task.now() + 990)
	end)

	it("does not wait for the time of one that was taken while a clock was ahead", function()
		for ahead, taken in pairs { [7200] = 1, [60] = 0 } do
			local name = ("ff-%020d-%s"):format(9, os.date("!%Y%m%dT%H%M%SZ", os.time() + ahead))
			asked, kept.backup_due = {}, nil
			kept.policy.backup.to = stored.place {}
			kept.policy.backup.to.files[name .. ".db"], kept.policy.backup.to.files[name .. ".json"] = "", ""
			quietly("on_schedule", kept, f)
			assert.equal(taken, #asked, ahead)
			assert.is_true(kept.backup_due <= task.now() + 1000)
		end
	end)

	it("is due by the time of the last one, of which every machine is told once", function()
		local at = os.time() - 400
		local name = ("ff-%020d-%s"):format(9, os.date("!%Y%m%dT%H%M%SZ", at))
		to.files[name .. ".db"], to.files[name .. ".json"] = "", ""
		for _ = 1, 2 do
			quietly("on_schedule", kept, f)
			assert.near(task.now() + 600, kept.backup_due, 60)
			kept.seat.backup, kept.backup_due = told[1], nil
		end
		assert.same({ { { taken = at, name = name } }, {} }, { told, asked })
	end)

	it("is none where the policy wants none", function()
		kept.policy.backup = nil
		quietly("on_schedule", kept, f)
		assert.same({ {}, nil }, { asked, kept.backup_due })
	end)

	it("is tried again soon where it could not be taken, and counted", function()
		failing = true
		quietly("on_schedule", kept, f)
		assert.equal(1, kept.counts.backup_failures)
		assert.is_true(kept.backup_due > task.now() + 290 and kept.backup_due <= task.now() + 300)
	end)

	it("warns where there are only backups of another cluster, which may have been lost", function()
		kept.policy.backup.to = stored.place { "ee 9 1" }
		local said = table.concat(scratch.logged(backup.on_schedule, kept, f), "\n")
		assert.matches("the backups in .* not from the running cluster ff%..*state directory away.*restore %-%-aside.* " .. stored.name("ee 9 1"):gsub("%-", "%%-"), said)
		kept.run.memory.journal.clusters[2], kept.run.once, kept.backup_due = "238", once.new(), nil
		kept.policy.backup.to = stored.place { "ee 9 1" }
		assert.falsy(table.concat(scratch.logged(backup.on_schedule, kept, f), "\n"):find("not from the running cluster", 1, true))
	end)

	it("before a removal is given up by nobody who has it", function()
		assert.falsy(table.concat(scratch.logged(backup.before_removal, kept, f)):find "warn: ")
		assert.equal(1, #told)
	end)
end)

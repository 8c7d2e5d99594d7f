-- What holds back a repair that the safety gate permits.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"

describe("the review of a repair", function()
	local function review(kind, model)
		local repair = fresh("operations.repair", {
			["core.gate"] = { check = function() return not model.refusal and {} or nil, "no", model.refusal end },
			["reconcile.observe.comparison"] = { may_be_copied = function() return model.copied end,
				hashes = function() model.refusal = nil end },
			["operations.disruption"] = { obstacle = function() return model.partition end },
			["report.restart_check"] = { obstacle = function() return model.host end },
			["config.maintenance"] = { decide = function() return { action = "repair", reason = "go ahead" } end },
			["etcd.storage.installer"] = { asides = function() return 0 end, ASIDES_KEPT = 1 },
			["launch.pending"] = { of = function() return model.changes end },
			["etcd.snapshot"] = { open = function() return nil, model.snapshot end },
		})
		local f = fragmented "b"
		for _, probe in pairs(f.probes) do probe.version = "3.6.16" end
		f.me.etcd_version, f.cluster.alarms = model.version, { model.alarm }
		local run = supervisor.services { etcd = { version = model.version } }.run
		run.overrides, run.state.readonly = model.overrides or {}, false
		return repair.review(run, f, { manual = kind ~= "alarm", cause = kind, reason = "go ahead", [kind] = true }).reason
	end

	it("keeps an etcd running that could not restart, if no new member could replace it", function()
		assert.equal("go ahead", review("irreversible", {}))
		for _, fault in ipairs { "partition", "host", "snapshot" } do
			assert.matches("^" .. fault, review("irreversible", { [fault] = fault }))
			assert.matches("^" .. fault, review("irreversible", { [fault] = fault, overrides = { ["one-repair"] = true } }))
			assert.equal("go ahead", review("stopped", { [fault] = fault }))
		end
	end)

	it("compares hashes under an alarm, which may not name the member with the wrong data", function()
		assert.equal("go ahead", review("irreversible", { refusal = "one-repair", alarm = { alarm = "CORRUPT" } }))
		assert.equal("no [one-repair]", review("irreversible", { refusal = "one-repair" }))
	end)

	it("applies no change that a rollout would refuse", function()
		assert.equal("go ahead", review("irreversible", { changes = { program = true }, version = "3.6.17" }))
		assert.matches("installed version is 3.7.0", review("irreversible", { changes = { program = true }, version = "3.7.0" }))
		assert.matches("undo that", review("irreversible", { changes = { identity = true } }))
	end)

	it("does not act on an alarm beside copies", function()
		assert.equal("go ahead", review("alarm", {}))
		assert.matches("copied", review("alarm", { copied = true }))
	end)

	it("does not blame a failed corruption check on this member beside copies or another version", function()
		for _, version in ipairs { "3.6", "3.6.16" } do assert.equal("go ahead", review("unanimous", { version = version })) end
		assert.matches("different etcd versions", review("unanimous", { version = "3.6.1" }))
		assert.matches("copied", review("unanimous", { copied = true }))
	end)
end)

describe("a running member with wrong data", function()
	local function observe(cause, damage, others, refusal)
		local f, ids = fragmented("b", { c = others })
		f.data_dir.member_id, f.me.running = ids.b, { member_id = ids.b }
		f.cluster.alarms = { cause == "alarm" and { alarm = "CORRUPT", member_id = ids.b } or nil }
		f.probes.b.outvoted, f.probes.c.outvoted = cause == "outvoted" or nil, others and others.outvoted
		local repair = fresh("operations.repair", {
			["core.gate"] = { check = function() return not refusal and {} or nil, refusal, refusal and "repair" end },
			["report.live_damage"] = { find = function() return damage end },
			["reconcile.observe.reprobe"] = function() return f end,
		})
		local run = supervisor.services {}.run
		run.overrides["one-repair"] = true
		local request = repair.needed(run, f)
		return request, function(held) return repair.hand_over(run, f, request, { may_start = function() return held end }) end
	end

	it("asks the gate again before it stops for good without the lock", function()
		local _, hand_over = observe("alarm", { why = "no segment" }, nil, "another member goes first")
		assert.matches("another member goes first", hand_over(true))
	end)

	for _, cause in ipairs { "outvoted", "alarm" } do
		it("needs the lock and every other voter if it also lacks a file: " .. cause, function()
			assert.is_falsy(observe(cause).irreversible)
			local request, hand_over = observe(cause, { why = "no segment" })
			assert.same({ cause, true }, { request.cause, request.irreversible })
			assert.is_nil(hand_over(true))
			assert.matches("lock has expired", hand_over(false))
			hand_over = select(2, observe(cause, { why = "no segment" }, { verdict = "no-quorum" }))
			assert.matches("member c .* is unhealthy", hand_over(true))
		end)

		it("does not wait for another wrong member, which would wait for it: " .. cause, function()
			local _, hand_over = observe(cause, { why = "no segment" }, { outvoted = true })
			assert.is_nil(hand_over(true))
		end)
	end
end)

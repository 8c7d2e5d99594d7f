-- When the verify job compares hashes, and what it reports.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local supervisor = require "spec.support.supervisor"

describe("the verify job", function()
	local f, time, differ, newcomers, etcd

	before_each(function() etcd = { revision = 1 } end)

	-- Returns the job, and a function that steps it at a time and tells whether it compared.
	local function new(keep)
		f, differ, newcomers = build.seen(build.voters "abc"), false, {}
		f.me.running = { member_id = build.id "a" }
		local compared
		local job = fresh("supervisor.jobs.verify", {
			["core.task"] = { time = function() return time end },
			["reconcile.observe.reprobe"] = function() return f end,
			["etcd.gateway"] = { via = function() return {} end },
			["etcd.verify_keys"] = {
				read = function() return etcd.agreement end,
				write = function(_, _, agreement) etcd.agreement = agreement end,
				lock = function()
					if etcd.refusal then return table.unpack(etcd.refusal, 1, 3) end
					etcd.revision = etcd.revision + 1
					return setmetatable({ revision = etcd.revision }, { __close = function() end })
				end,
			},
			["reconcile.observe.comparison"] = {
				hashes = function()
					compared = true
					return true, {}
				end,
				accept = function() return not differ end,
				hashes_differ = function() return differ end,
				newcomers = function() return newcomers end,
			},
		}).new((supervisor.services { keep = keep }))
		return job, function(at)
			time, compared, f.probes["i-a"].revision = at, false, etcd.revision
			job:step(f)
			return compared
		end
	end

	it("compares when etcd starts, and then when a period of the wall clock begins", function()
		local job, at = new { verify = 3600 }
		assert.same({ true, false, true, false }, { at(3000), at(3599), at(3600), at(7000) })
		job:launch()
		assert.is_true(at(7001))
	end)

	it("leaves each period's comparison to the first node, but repeats one that began before its etcd started", function()
		local _, first = new { verify = 3600 }
		local _, second = new { verify = 3600 }
		assert.same({ true, true }, { first(10), second(11) })
		assert.same({ true, false, false }, { first(3600), second(3601), second(3602) })
		assert.same({ true, false }, { second(7200), first(7201) })
	end)

	it("waits while another node hashes, and then compares for itself unless all agreed", function()
		local _, at = new { verify = 3600 }
		etcd.refusal = { false }
		assert.is_false(at(10))
		etcd.refusal = nil
		assert.is_true(at(11))
		etcd.agreement, differ = nil, true
		assert.is_true(at(3600))
		assert.is_nil(etcd.agreement)
	end)

	it("ignores an agreement from far in the future", function()
		local _, at = new { verify = 3600 }
		at(0)
		etcd.agreement.at_ms = 1000 * 36000
		assert.is_true(at(3600))
	end)

	it("compares without the lock only if it has no access to the keys", function()
		local job, at = new { verify = 3600 }
		etcd.refusal = { nil, "timed out", "timeout" }
		assert.same({ false, "waiting" }, { at(0), job:report(f).condition })
		etcd.refusal = { nil, "permission denied", "auth" }
		assert.same({ true, "ok" }, { at(1), job:report(f).condition })
	end)

	it("rechecks a difference after five minutes", function()
		local _, at = new { verify = 3600 }
		differ = true
		assert.same({ true, false, true }, { at(0), at(299), at(300) })
	end)

	it("compares once for each CORRUPT alarm with keep.repair alone, and never without either key", function()
		for keep, expected in pairs { [{ repair = true }] = true, [{}] = false } do
			local _, at = new(keep)
			assert.is_false(at(0))
			f.cluster.alarms = { { alarm = "CORRUPT" } }
			assert.same({ expected, false }, { at(1), at(2) })
		end
	end)

	it("compares once after each join", function()
		local _, at = new { repair = true }
		newcomers = { build.id "c" }
		assert.same({ true, false }, { at(0), at(1) })
	end)

	it("compares a newcomer again when a voter returns that was down", function()
		local _, at = new { repair = true }
		newcomers, f.probes["i-b"].verdict = { build.id "c" }, "refused"
		assert.same({ true, false }, { at(0), at(1) })
		f.probes["i-b"].verdict, etcd.agreement = "quorum", nil
		assert.same({ true, false }, { at(2), at(3) })
	end)

	it("fails while a member is outvoted, also without keep.verify", function()
		local job = new {}
		assert.equal("ok", job:report(f).condition)
		f.probes["i-c"].outvoted = true
		local report = job:report(f)
		assert.same({ "failed", { 1, verdict = "outvoted" } }, { report.condition, report.metrics[1][4][1] })
	end)
end)

-- What Prometheus reads of a kept machine.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local metrics = require "supervisor.metrics"

-- Machine a does the housekeeping of three members, of which the last is a learner.
local function machine(more)
	local f = build.facts("a", "abcd", { d = "dead" })
	f.cluster = { members = build.members("abc", { c = { learner = true } }) }
	f.clusters, f.paused = { { alarms = { { alarm = "NOSPACE" }, { alarm = "NOSPACE" } } } }, true
	return build.with({
		version = "0.1.0", state = "run", facts = f, seat = { backup = { taken = 1700000000, size = 20512 } }, policy = { backup = {} },
		keeps = function() return true end, registered = { { what = "dns", ok = true }, { what = "lb", ok = false } },
		counts = { restarts = { port = 1 }, refusals = { paused = 4 }, done = { promote = 5 }, failed = { add = 6 }, turns = 7, looks = 8,
			seconds = 0.5, backup_failures = 9 },
	}, more)
end

-- The samples, without the first part of their names; "0": those alone that are 0, else the others.
local function samples(text, zero)
	local lines = {}
	for name, value in text:gmatch "\netcd_bootstrap_(%g+) (%g+)" do
		if (value == "0") == (zero == "0") then lines[#lines + 1] = name .. " " .. value end
	end
	return table.concat(lines, "\n")
end

describe("metrics", function()
	it("tell how the machine, its cluster and its work are", function()
		assert.equal([[
info{version="0.1.0"} 1
state{state="run"} 1
child_restarts_total{class="port"} 1
turns_total 7
changes_total{action="add",result="failed"} 6
changes_total{action="promote",result="done"} 5
refusals_total{rule="paused"} 4
members{kind="learner"} 1
members{kind="voter"} 2
instances{state="dead"} 1
instances{state="live"} 3
alarm{type="NOSPACE"} 1
paused 1
state_dir_usable 1
keeper 1
last_backup_timestamp_seconds 1700000000
last_backup_bytes 20512
backup_failures_total 9
registration_current{what="dns"} 1
look_seconds_count 8
look_seconds_sum 0.5]], samples(metrics.text(machine())))
	end)

	it("count from 0, so that the first event is an increase", function()
		local none = { restarts = {}, refusals = {}, done = {}, failed = {}, turns = 0, looks = 0, seconds = 0 }
		local zeros = "\n" .. samples(metrics.text(machine { counts = none }), "0") .. "\n"
		for _, name in ipairs { "child_restarts_total{class=\"crash\"}", "changes_total{action=\"remove\",result=\"done\"}",
			"changes_total{action=\"add\",result=\"failed\"}", "refusals_total{rule=\"quorum-after\"}", "backup_failures_total" } do
			assert.matches("\n" .. name .. " 0\n", zeros, 1, true)
		end
		assert.falsy(zeros:find("action=\"start\"", 1, true), "which changes no membership")
	end)

	it("say nothing of what is not known or not wanted", function()
		local text = metrics.text(machine { facts = false, seat = {}, policy = {}, registered = false, state = "boot" })
		for _, name in ipairs { "alarm", "members", "instances", "last_backup", "backup_failures", "registration" } do
			assert.falsy(text:find("etcd_bootstrap_" .. name, 1, true), name)
		end
	end)
end)

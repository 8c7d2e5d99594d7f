-- What Prometheus reads of a kept machine.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local metrics = require "report.metrics"
local report = require "supervisor.report"
local supervisor = require "spec.support.supervisor"

-- Node a is the coordinator of three members, of which the last is a learner.
local function busy()
	local f = build.facts("a", "abcd", { d = "dead" })
	f.cluster = { members = build.members("abc", { c = { learner = true } }), quorum = true, id = build.CLUSTER,
		alarms = { { alarm = "NOSPACE" }, { alarm = "NOSPACE" } } }
	f.probes = { ["i-a"] = build.etcd("a", "quorum", f.cluster.members) }
	f.clusters, f.paused, f.desired = { f.cluster }, true, 3
	local node = supervisor.node(f, { backup = { every = 3600 } })
	local services = node.services
	build.with(services.coordinator.seat, { till = math.huge, backup = { taken = 1700000000, size = 20512 } })
	services.history.counts = { refusals = { paused = 4 }, done = { promote = 5 }, failed = { add = 6 }, passes = 7, seconds = 0.5 }
	services.etcd.exits, node.jobs.backup.failures.total = { port = 1 }, 9
	node.jobs.registration.results = { { what = "dns", ok = true }, { what = "lb", ok = false } }
	return build.with(report.of(node), { version = "0.1.0" })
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
	it("have one sample for each cause and severity, however many problems share them", function()
		local full = { cause = "disk-full", severity = "warning" }
		local text = metrics.text(build.with(busy(), { problems = { full, full } }))
		assert.matches('\nproblem{cause="disk-full",severity="warning"} 1\nquorum', samples(text), 1, true)
		assert.equal(1, select(2, samples(text):gsub("\nproblem{", "")))
		assert.matches('problem{cause="disk-full",severity="critical"} 0', samples(text, "0"), 1, true)
	end)

	it("tell how the machine, its cluster and its work are", function()
		assert.equal([[
info{version="0.1.0"} 1
state{state="run"} 1
problem{cause="alarm",severity="critical"} 1
problem{cause="learner-stuck",severity="warning"} 1
problem{cause="member-down",severity="warning"} 1
problem{cause="not-ready",severity="warning"} 1
problem{cause="paused",severity="notice"} 1
quorum 1
healthy_voters 1
desired_voters 3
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
policy_valid 1
state_dir_usable 1
keeper 1
look_seconds_count 7
look_seconds_sum 0.5
last_backup_timestamp_seconds 1700000000
last_backup_bytes 20512
backup_failures_total 9
registration_current{what="dns"} 1]], samples(metrics.text(busy())))
	end)

	it("count from 0, so that the first event is an increase", function()
		local zeros = "\n" .. samples(metrics.text(report.of(supervisor.node(nil, { backup = { every = 3600 } }))), "0") .. "\n"
		for _, name in ipairs { "child_restarts_total{class=\"crash\"}", "changes_total{action=\"remove\",result=\"done\"}",
			"changes_total{action=\"add\",result=\"failed\"}", "refusals_total{rule=\"quorum-after\"}", "backup_failures_total" } do
			assert.matches("\n" .. name .. " 0\n", zeros, 1, true)
		end
		assert.falsy(zeros:find("action=\"start\"", 1, true), "which changes no membership")
	end)

	it("say nothing of what is not known or not wanted", function()
		local text = metrics.text(report.of(supervisor.node()))
		for _, name in ipairs { "alarm", "quorum", "quota", "healthy_voters", "members", "instances", "last_backup", "backup_failures", "registration" } do
			assert.falsy(text:find("etcd_bootstrap_" .. name, 1, true), name)
		end
	end)

	it("tell a ready standby from one that is not, and from a node that waits", function()
		for _, case in ipairs { { "standby", nil, 1 }, { "standby", "the gateway exited", 0 }, { "wait", nil, 0 } } do
			local node = supervisor.node(build.facts("a", "abc"))
			node.state, node.standby = "boot", { problem = function() return case[2] end }
			build.with(node.services.history.turn, { final = case[1] == "standby", plan = { action = case[1], reason = "sample" } })
			assert.matches("\netcd_bootstrap_standby_ready " .. case[3], metrics.text(report.of(node)))
		end
	end)

	it("claim no quorum from a pass that is no longer repeated", function()
		local text = metrics.text(build.with(busy(), { state = "person", stale = true }))
		assert.matches("\netcd_bootstrap_quorum 0\n", text)
		assert.not_matches("healthy_voters", text)
	end)

	it("escape their labels", function()
		local r = busy()
		r.history.counts.refusals["a\"\\\n"] = 1
		assert.matches('\netcd_bootstrap_refusals_total{rule="a\\"\\\\\\n"} 1\n', metrics.text(r), 1, true)
	end)

	it("are those that the reference names and that the alerts use", function()
		local known, documented, list = {}, 0, metrics.of(busy())
		for _, metric in ipairs(list) do known[metric[1]] = true end
		local page, rules = assert(io.open "docs/reference/metrics.md"):read "a", assert(io.open "examples/alerts.yaml"):read "a"
		for name in rules:gmatch "etcd_bootstrap_([%l_]+)" do assert.is_true(known[name], name) end
		for name in page:gmatch "\n| `etcd_bootstrap_([%l_]+)" do
			assert.is_true(known[name], name)
			documented = documented + 1
		end
		assert.equal(#list, documented)
	end)
end)

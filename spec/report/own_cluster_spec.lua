-- Which of several clusters is this node's own, and that the views describe that one.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local clusters = require "facts.clusters"
local health = require "report.health"
local metrics = require "report.metrics"
local overview = require "report.status"
local page = require "report.status_page"
local report = require "supervisor.report"
local supervisor = require "spec.support.supervisor"

-- Returns the facts of node c. Each side has a cluster ID, its members, those that respond, and their verdict.
local function facts(case)
	local f = build.with(build.facts("c", "abcde"), case.facts or {})
	f.probes = {}
	for _, side in ipairs(case) do
		for name in side[3]:gmatch "." do
			f.probes["i-" .. name] = build.with(build.etcd(name, side[4] or "quorum", build.members(side[2])),
				{ cluster_id = side[1], alarms = side.alarms })
		end
	end
	if case.data then build.with(f.data_dir, { state = "member", cluster_id = case.data, member_id = build.id "c" }) end
	f.data_dir.unused, f.me.running, f.clusters = case.unused, f.probes["i-c"], clusters.clusters(f.probes, f.me)
	f.cluster = clusters.one_quorum(f.clusters)
	return f
end

describe("this node's own cluster", function()
	local other = { "1", "a", "a", alarms = { { alarm = "NOSPACE", member_id = build.id "a" } } }

	for name, case in pairs {
		["is that of its data in a fork"] = { other, { "2", "cde", "cde" }, data = "2", on = "i-c" },
		["is that of its etcd if the data is not inspected"] = { other, { "2", "cde", "cde" }, on = "i-c" },
		["is that of its data while its etcd is stopped"] = { other, { "2", "cde", "de" }, data = "2", on = "i-d" },
		["may lack the quorum that another has"] = { other, { "2", "cde", "c", "no-quorum" }, data = "2", on = "i-c" },
		["is none if only another responds"] = { other, data = "2" },
		["is the local etcd's if the IDs are equal"] = { other, { "1", "c", "c" }, data = "1", on = "i-c" },
		["lists the stopped node if the IDs are equal"] = { other, { "1", "cde", "de" }, data = "1", on = "i-d" },
		["is the successor of replaced data"] = { other, data = "2", facts = { successor = { id = "1" } }, on = "i-a" },
		["is the one to join without data"] = { other, { "2", "cde", "d", "no-quorum" }, on = "i-a" },
		["is the one to join after an incomplete bootstrap"] = { other, data = "2", unused = true, on = "i-a" },
		["is none without data in a split brain"] = { other, { "2", "de", "de" } },
		["is never a neighbour's"] = { other, facts = { partial_list = { foreign = "another token" } } },
	} do
		it(name, function()
			local own = health.of(facts(case)).cluster
			assert.equal(case.on, own and own.witnesses[1])
		end)
	end

	it("is the one that the page, the metrics and status describe", function()
		local f = facts { other, { "2", "cde", "cde" }, data = "2" }
		local r = report.of(supervisor.node(f))
		assert.matches("Client URLs: <code>http://127.0.7.3:2379,", page.html(r), 1, true)
		assert.matches("<h2>Cluster 2</h2>.*<h2>Cluster 1 %(not this node's%)</h2>", page.html(r))
		for _, sample in ipairs { "healthy_voters 3", 'members{kind="voter"} 3', 'alarm{type="NOSPACE"} 0' } do
			assert.matches(sample, metrics.text(r), 1, true)
		end
		assert.matches("\ncluster 1: [^\n]* %(not this node's%)\n.*\ncluster 2: [^(\n]*\n", overview.text(f))
		assert.equal("1", overview.object(f).clusters[1].id)
	end)
end)

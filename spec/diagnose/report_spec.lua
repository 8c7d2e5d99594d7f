-- What diagnose found, as a person reads it and as a program does.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local diagnosis = require "diagnose.report"
local json = require "core.json"
local json_report = require "diagnose.json_report"
local overview = require "report.status"
local recorded_findings = require "diagnose.recorded_findings"

-- What was found on machine a of three, with more fields of the diagnosis and of its facts.
local function found(more, facts)
	local f = build.with(build.facts("a", "abc"), facts)
	f.data_dir = build.with({ state = "empty", path = "/d", why = "", unused = false, locked = false }, facts and facts.data_dir)
	local turn = { facts = f, plan = { action = "wait", reason = "b is silent", row = 19 }, action = "wait" }
	return recorded_findings.restore(build.with({ facts = f, turn = turn, asides = 0, advice = { "start b" }, steps = { "start b" },
		survivors = {}, pause = "pause: /x" }, more))
end

local function says(d, ...)
	local text = diagnosis.text(d)
	for _, words in ipairs { ... } do assert.truthy(text:find(words, 1, true), words .. " is not in\n" .. text) end
	return text
end

local LOST <const> = {
	lost = { id = "255" }, survivors = {
		{ name = "b", revision = 7, applied = "9", term = "2", member_id = "102", client_url = build.client "b" },
		{ name = "c", why = "no answer" }, { name = "a", why = "etcd is off", mine = true, log = { index = 5, term = 1 } },
	},
	recover = "etcd-bootstrap recover /p.lua",
	restore = { file = "/snap", token = "t", cluster_id = "254", snapshot = { "save it" },
		machines = { { name = "a", commands = { "restore it" } } } },
}

describe("diagnose.report", function()
	it("says who this machine is, what is on its disk, and what run would do", function()
		assert.equal([[
node     a, peer http://127.0.7.1:2380, client http://127.0.7.1:2379, etcd 3.4.23, running
data     /d: empty
marker   the optional bootstrap marker is not configured
paused   no

]] .. overview.text(build.facts("a", "abc")) .. [[

what `etcd-bootstrap run` would do now:
  wait: b is silent

what to do:
  1. start b
]], diagnosis.text(found(nil, { me = build.with(build.facts("a", "a").me, { client_urls = { build.client "a" }, running = {} }) })))
		local own = found()
		own.turn.plan.row, own.facts.me = nil, { name = "a", peer_urls = {}, client_urls = {} }
		says(own, "node     a, etcd of unknown version\n", "(chosen by the policy's decide function)")
		own.turn.amendments, own.turn.proposed = { {} }, own.turn.plan
		says(own, "(chosen by the policy's decide function)")
		own.turn.proposed = nil
		assert.not_matches("chosen by", diagnosis.text(own))
		says(found({ log = { index = 5, term = 2, committed = "4" } }, { marker_configured = true, paused = true,
			marker = { cluster_id = "255", confirmed = true, founder = "b" }, data_dir = { state = "member", member_id = "10", cluster_id = "255" } }),
			"data     /d: member a of cluster ff", "last index 5, term 2, commit index 4",
			"records cluster ff, which has had quorum (written by b)", "paused   yes (pause: /x exists)")
	end)

	it("says what finish would do where etcd runs, and what a killed or an earlier run has left", function()
		local d = found({ after = { action = "promote", reason = "this member is a learner" }, asides = 2 },
			{ data_dir = { claim = { kind = "join", cluster_id = "255", member_id = "10" }, locked = true } })
		d.facts.journal = { asked_remove = { { member_id = "11", cluster_id = "255" } }, asides = { { path = "/d/member.aside-1" } }, clusters = { "254" } }
		says(d, "what `etcd-bootstrap finish` would do now:\n  promote: this member is a learner\n", [[
data     /d: empty, in use
pending  this node is prepared to join cluster ff as member a, but etcd has not started yet
old data /d/member.aside-* (2 found, limit 10); delete the directories that you no longer need
marker   the optional bootstrap marker is not configured
paused   no
history  this node requested the removal of member b of cluster ff
history  this node moved data to /d/member.aside-1
history  this node started as a member of cluster fe
]])
	end)

	it("lists the survivors and recommends recover on the best one", function()
		says(found(LOST), [[

surviving members of cluster ff, highest reported revision first:
  b: revision 7, applied index 9, term 2
  c: status unavailable: no answer. Run `etcd-bootstrap diagnose` on that node
  a: status unavailable: etcd is off; WAL: last index 5, term 1, commit index 0

2. only if most members have lost their data for good, run the command below on the node with the highest WAL term and index. ]] .. [[
It rebuilds the cluster from that node's data. Without --yes, it only shows what may be lost
    etcd-bootstrap recover /p.lua
]])
	end)

	it("names a survivor without the checks only if it is the only one", function()
		says(found { lost = LOST.lost, survivors = { LOST.survivors[1], { name = "c", revision = 6 } } },
			"run the command below on the node with the highest WAL term and index.")
		says(found { lost = LOST.lost, survivors = { LOST.survivors[1] } }, "run the command below on b.")
	end)

	it("refers to the WAL if no survivor reports its revision", function()
		says(found { lost = LOST.lost, survivors = { LOST.survivors[2], LOST.survivors[3] } },
			"run the command below on the node with the highest WAL term and index.", "    etcd-bootstrap recover POLICY\n")
	end)

	it("has the cluster restored, whatever the disks hold, where an etcd keeps nothing of what is written", function()
		local probes = { ["i-b"] = build.probe("b", "no-quorum") }
		says(found(LOST, { probes = probes }), "\n2. only if most members have lost their data for good, run the command")
		probes["i-b"].passed_over = true
		says(found(LOST, { probes = probes }), "\n2. run the command below on the node")
	end)

	it("prints the first step of an older recording, which is not part of its advice", function()
		local d = found { first_step = "mount it", steps = false }
		says(d, "what to do:\n  mount it\n  start b\n")
		assert.same({ "mount it", "start b" }, json.decode(json_report.of(d)).advice)
	end)

	it("has no field name twice in what a recording keeps as one table", function()
		local seen, classes = {}, { Findings = "findings", Recommendation = "recommendation", Rebuild = "lost_quorum", Verdict = "steps" }
		for class, file in pairs(classes) do
			local text = assert(require "core.fs".read(("lua/diagnose/%s.lua"):format(file)))
			for name in text:match("@class " .. class .. "%f[%W](.-)\n\n"):gmatch "@field (%S+)" do
				assert.is_nil(seen[name], name)
				seen[name] = class
			end
		end
		assert.same({ "Findings", "Rebuild", "Verdict" }, { seen.asides, seen.risk, seen.runbook })
	end)

	it("is the same for programs", function()
		local o = json.decode(json_report.of(found(build.with({ log = { index = 5, term = 2, committed = "4" } }, LOST),
			{ marker_configured = true, marker = { cluster_id = "255", confirmed = false, founder = "b" },
				data_dir = { state = "member", member_id = "10", cluster_id = "255" } })))
		assert.same({ "ff", 19, { "start b" } }, { o.lost, o.row, o.advice })
		assert.same({ asides = 0, claim = json.null, cluster_id = "ff", locked = false, log = { committed = "4", index = 5, term = 2 },
			member_id = "a", path = "/d", state = "member", unused = false, why = "" }, o.data_dir)
		assert.same({ cluster_id = "ff", configured = true, confirmed = false, unknown = json.null }, o.marker)
		assert.same({ cluster_id = "fe", file = "/snap", machines = { { name = "a", commands = { "restore it" } } }, snapshot = { "save it" },
			token = "t" }, o.restore)
		assert.same({ applied = "9", client_url = build.client "b", log = json.null, member = "66", name = "b", revision = 7, term = "2", why = "" },
			o.survivors[1])
		assert.same({ true, "etcd is off", { committed = json.null, index = 5, term = 1 } }, { o.survivors[3].me, o.survivors[3].why, o.survivors[3].log })
		o = json.decode(json_report.of(found(nil, { data_dir = { claim = { kind = "join", cluster_id = "255", member_id = "10" } } })))
		assert.same({ json.null, json.null, {}, json.null }, { o.lost, o.restore, o.survivors, o.data_dir.member_id })
		assert.same({ cluster_id = "ff", kind = "join", member_id = "a" }, o.data_dir.claim)
	end)
end)

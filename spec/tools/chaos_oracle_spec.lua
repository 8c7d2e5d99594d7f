-- How the chaos harness judges the nodes' reports against the truth.
-- SPDX-License-Identifier: MIT
local dead_advice = require "tools.chaos.oracle.dead_advice"
local evidence = require "tools.chaos.oracle.evidence"
local instructions = require "tools.chaos.oracle.instructions"
local judge = require "tools.chaos.oracle.judge"

local STOPPED = { faults = { off = true }, service = false, own_etcd = false, listens = false, serves = false,
	cluster = false, voters = {} }
local REFUSED = { faults = { certificate = "foreign" }, serves = false }
local PEER_PORT_BLOCKED = { a = { blocked = { a = {}, b = {}, c = { [2380] = "drop" } } }, cuts = 1 }

-- Returns a healthy cluster of a, b and c, with the given fields of each node replaced.
local function truth_with(changes)
	local nodes = {}
	for i, name in ipairs { "a", "b", "c" } do
		local node = { name = name, address = "10.0.0." .. i, faults = {}, blocked = { a = {}, b = {}, c = {} },
			service = true, own_etcd = true, listens = true, serves = true, cluster = "1", voters = { "a", "b", "c" },
			learners = {} }
		for key, value in pairs(changes[name] or {}) do node[key] = value end
		nodes[i], nodes[name] = node, node
	end
	return { nodes = nodes, cuts = changes.cuts or 0, backups = true, marker = changes.marker, forked = changes.forked,
		unarchivable = changes.unarchivable }
end

-- Each problem is a list of its cause, detail and advice.
local function view_of(node, ...)
	local problems = {}
	for i, row in ipairs { ... } do
		problems[i] = { severity = "warning", cause = row[1], detail = row[2] or "", advice = row[3] }
	end
	return { node = node, source = "/status", problems = problems }
end

local function column(findings, field)
	local values = {}
	for i, finding in ipairs(findings) do values[i] = finding[field] end
	return values
end

local function missed(changes, ...)
	local keys = {}
	for _, threat in ipairs(judge.threats(truth_with(changes))) do
		keys[#keys + 1] = (judge.missed(threat, { ... }) or {}).key
	end
	return keys
end

describe("the chaos oracle", function()
	it("does not take the original of a copied disk for another voter", function()
		assert.same({}, missed({ a = { copy_of = "c", voters = { "c" } }, b = STOPPED, c = STOPPED }, view_of "a"))
	end)

	it("counts a copied disk as a fault of its own only while the original is down too", function()
		local copy = { copy_of = "b", serves = false, cluster = false }
		local view = view_of("a", { "not-ready" }, { "etcd-down" })
		assert.same({ judge.NOISE }, column(judge.view(truth_with { a = copy }, view), "kind"))
		assert.same({}, judge.view(truth_with { a = copy, b = { serves = false, cluster = false } }, view))
	end)

	it("counts a WAL that may not be archived as one fault", function()
		local truth, refused = truth_with { unarchivable = true }, { "job-failed" }
		assert.same({}, judge.view(truth, view_of("a", refused)))
		assert.same({ judge.NOISE }, column(judge.view(truth, view_of("a", refused, { "job-waiting" })), "kind"))
	end)

	it("expects the archive to work again once no cluster needs a login", function()
		local open = { anonymous = true }
		local truth = truth_with { unarchivable = true, a = open, b = open, c = open }
		assert.same({ judge.NOISE }, column(judge.view(truth, view_of("a", { "job-failed" })), "kind"))
	end)

	for _, case in ipairs {
		{ "a stopped member", { c = STOPPED }, { "member-down", "a voter is down: c is unreachable" } },
		{ "the firewall as the second guess", { c = STOPPED },
			{ "port-closed", "c refuses connections", "start the service; if it runs, check the firewall" } },
		{ "a port that is blocked", PEER_PORT_BLOCKED, { "port-filtered", "port 2380 of c", "open the firewall" } },
	} do
		it("accepts " .. case[1], function()
			assert.same({}, judge.view(truth_with(case[2]), view_of("a", case[3])))
		end)
	end

	for _, case in ipairs {
		{ "an unknown code", { c = STOPPED }, { "bad-luck" } },
		{ "the wrong node", { c = STOPPED }, { "member-down", "a is unreachable, c is unreachable" } },
		{ "the wrong port", PEER_PORT_BLOCKED, { "port-filtered", "port 2379 of 10.0.0.3" } },
		{ "a filter in place of a stopped service", { c = STOPPED }, { "port-filtered", "port 2380 of c" } },
		{ "the firewall as the first guess", { c = STOPPED }, { "port-closed", "c", "open the firewall, or start it" } },
		{ "lost quorum while a quorum serves", { a = REFUSED }, { "no-quorum" } },
		{ "`recover` while a quorum serves", { a = REFUSED }, { "not-ready", "", "run `etcd-bootstrap recover`" } },
		{ "our own etcd as another process", { a = REFUSED }, { "not-ready", "another process holds the lock" } },
		{ '"nothing blocks" beside a blocking fault', { a = REFUSED }, { "not-ready", "nothing blocks this node" } },
		{ "the size of the other side of a fork", { c = { cluster = "2", voters = { "c" } } },
			{ "too-few-voters", "the cluster has only 1 of 3 desired voters" } },
	} do
		it("counts " .. case[1] .. " as a false cause", function()
			assert.same({ judge.FALSE }, column(judge.view(truth_with(case[2]), view_of("a", case[3])), "kind"))
		end)
	end

	it("counts any problem on a healthy cluster as noise", function()
		assert.same({ judge.NOISE }, column(judge.view(truth_with {}, view_of("a", { "job-waiting" })), "kind"))
	end)

	it("allows one problem for each fault", function()
		local view = view_of("a", { "member-down", "c" }, { "job-failed" })
		assert.same({ judge.NOISE }, column(judge.view(truth_with { c = STOPPED }, view), "kind"))
		assert.same({}, judge.view(truth_with { c = STOPPED, a = { faults = { store = "down" } } }, view))
	end)

	it("allows a problem each for the store and the marker if their share fails", function()
		local view, down = view_of("a", { "job-failed" }, { "job-failed" }), { faults = { store = "down" } }
		assert.same({ judge.NOISE }, column(judge.view(truth_with { a = down }, view), "kind"))
		assert.same({}, judge.view(truth_with { a = down, marker = true }, view))
	end)

	it("allows the report of a fork, and no other, after one side has stopped", function()
		local view = view_of("a", { "job-failed" })
		assert.same({ judge.NOISE }, column(judge.view(truth_with { forked = true }, view), "kind"))
		view.problems[1].subject = "fork"
		assert.same({}, judge.view(truth_with { forked = true }, view))
		assert.same({ judge.NOISE }, column(judge.view(truth_with {}, view), "kind"))
	end)

	it("accepts that another cluster has the name only after a fork", function()
		local problem = { cause = "job-failed", severity = "critical", subject = "registration",
			detail = "the records belong to cluster 7" }
		local view = { source = "/status", node = "a", problems = { problem } }
		assert.same({ judge.NOISE }, column(judge.view(truth_with {}, view), "kind"))
		assert.same({}, judge.view(truth_with { forked = true }, view))
		problem.detail = "connection refused"
		assert.same({ judge.NOISE }, column(judge.view(truth_with { forked = true }, view), "kind"))
	end)

	it("counts a repeated warning as noise, even if its countdown differs", function()
		local logged, log = {}, "etcd-bootstrap: info: waiting\netcd-bootstrap: warn: c is down for %d s\n"
		assert.same({}, judge.log("a", log:format(5), logged))
		assert.same({ "c is down for N s" }, column(judge.log("a", log:format(10), logged), "key"))
	end)

	it("counts a logged warning that blames the firewall first as a false cause", function()
		local log = "etcd-bootstrap: warn: open TCP ports\netcd-bootstrap: warn: start etcd, or check the firewall\n"
		assert.same({ judge.FALSE }, column(judge.unfiltered_log("a", log), "kind"))
	end)

	it("counts a stopped voter as missed unless some node reports it", function()
		assert.same({ "voter c is down" }, missed({ c = STOPPED }, view_of "a", view_of("b", { "job-failed" })))
		assert.same({}, missed({ c = STOPPED }, view_of "a", view_of("b", { "member-down" })))
	end)

	it("expects a local fault only from the node that has it", function()
		assert.same({ "disk-full on a" }, missed({ a = { disk_full = true } }, view_of "a", view_of("b", { "disk-full" })))
		assert.same({}, missed({ a = { disk_full = true } }, view_of "b"))
	end)

	it("expects a failing store to be reported once no member can use it", function()
		local down = { faults = { store = "down" } }
		assert.same({}, missed({ a = down }, view_of "a"))
		assert.same({ "the store fails" }, missed({ a = down, b = down, c = down }, view_of "a"))
	end)
end)

describe("a node that is cut off and has no etcd", function()
	local DOWN = { faults = { cut_from = "a" }, cluster = false, serves = false, voters = {} }

	it("has a second fault only if it is a voter", function()
		local without = { voters = { "a", "b" } }
		assert.same({ "cut 1", "etcd down" }, evidence.faults(truth_with { c = DOWN, cuts = 1 }))
		assert.same({ "cut 1" }, evidence.faults(truth_with { a = without, b = without, c = DOWN, cuts = 1 }))
	end)
end)

describe("a member with another revision", function()
	it("has diverged only if it is at the same Raft index as the majority", function()
		local same = { applied = "9", revision = "5" }
		local nodes = truth_with { a = same, b = same, c = { applied = "9", revision = "6" } }.nodes
		assert.same({ false, true }, { evidence.outvoted(nodes, nodes.a), evidence.outvoted(nodes, nodes.c) })
		nodes.c.applied = "10"
		assert.is_false(evidence.outvoted(nodes, nodes.c))
	end)
end)

local function diagnosis(node, advice)
	return { node = node, output = ("wait: start etcd on c\n\nwhat to do:\n  %s\n"):format(advice) }
end

describe("the chaos operator", function()
	for _, case in ipairs {
		{ "start the service on a, c if it is stopped", "start? a c" },
		{ "c (1f) is down: run `etcd-bootstrap diagnose` on its node", "diagnose c" },
		{ "run `etcd-bootstrap evict` on a healthy voter. To hurry, add `--member 1f`", "evict healthy, evict healthy" },
		{ "stop etcd on this node, move /d/member away and restart the service", "discard b" },
		{ "this node is still a learner; run etcd-bootstrap finish", "finish b" },
		{ "If the other members have quorum, run `etcd-bootstrap repair`", "repair? b" },
		{ "stop the service on each of its nodes, run `etcd-bootstrap recover --rejoin` there", "recover own cluster" },
		{ "wait: the supervisor is about to start etcd", "" },
		{ "no quorum\n\nIf they are lost, run the command below on a. It rebuilds\n    etcd-bootstrap recover p.lua",
			"recover? a" },
	} do
		it("reads the steps of: " .. case[1]:gsub("\n", " "), function()
			local truth, steps = truth_with {}, {}
			for i, step in ipairs(instructions.read(truth, truth.nodes.b, diagnosis("b", case[1]).output)) do
				steps[i] = ("%s%s %s"):format(step.kind, step.condition and "?" or "",
					step.nodes[1] and table.concat(column(step.nodes, "name"), " ") or step.place)
			end
			assert.equal(case[2], table.concat(steps, ", "))
		end)
	end
end)

describe("dead advice", function()
	local GONE = { a = { terminated = { c = true } }, b = { peer_responds = true }, c = STOPPED }
	local WAITING, UNREACHABLE = { c = { cluster = false, peer_responds = true } }, { c = { cluster = false } }
	local ASK_B, ASK_C = "run `etcd-bootstrap diagnose` on b", "run `etcd-bootstrap diagnose` on c"

	-- The advice of a, and then that of b and c.
	for _, case in ipairs {
		{ "starting a stopped service", { c = STOPPED }, "start the service on c" },
		{ "starting a running service", UNREACHABLE, "start the service on c", dead = "is running" },
		{ "starting a service that may be stopped", UNREACHABLE, "start the service on c if it is stopped" },
		{ "starting a service that responds", WAITING, "start the service on c if it is stopped", dead = "is running" },
		{ "starting a terminated instance", GONE, "c is down; start etcd there if it is stopped", dead = "terminated" },
		{ "starting unnamed stopped members", { c = STOPPED }, "Start etcd on the stopped members" },
		{ "starting unnamed terminated members", GONE, "Start etcd on the stopped members", dead = "terminated" },
		{ "starting a serving cluster", {}, "start cluster 1. Then join it", dead = "cluster that is running" },
		{ "starting a stopped cluster", {}, "start cluster 2. Then join it" },
		{ "a command on a terminated instance", GONE, "run `etcd-bootstrap recover` on node c", dead = "terminated" },
		{ "diagnose without a node", {}, "If the data is lost, run `etcd-bootstrap diagnose`", dead = "the same" },
		{ "diagnose on the same node", {}, "run `etcd-bootstrap diagnose` on node a", dead = "the same" },
		{ "diagnose on an unnamed node", {}, "a learner lags; run etcd-bootstrap diagnose on its node", dead = "unnamed" },
		{ "diagnose on a terminated instance", GONE, ASK_C, dead = "terminated" },
		{ "referrals that reach a step", { c = STOPPED }, ASK_B, ASK_C, "start the service" },
		{ "referrals in a circle", {}, ASK_B, ASK_C, ASK_B, dead = "never reach" },
		{ "a referral to a node without advice", {}, ASK_B, "nothing: etcd on this node is healthy", dead = "never reach" },
	} do
		it((case.dead and "includes " or "excludes ") .. case[1], function()
			local truth, views = truth_with(case[2]), {}
			for i = 3, #case do views[i - 2] = diagnosis(truth.nodes[i - 2].name, case[i]) end
			local found = dead_advice.find(truth, views)
			if case.dead then assert.matches(case.dead, found[1].key) else assert.same({}, found) end
		end)
	end

	it("includes a refused command only while diagnose still prints it", function()
		local truth, view = truth_with {}, diagnosis("a", "run `etcd-bootstrap recover --cluster`")
		local step = instructions.read(truth, truth.nodes.a, view.output)[1]
		assert.equal(judge.DEAD, dead_advice.refused(truth, view, step, "cannot recover").kind)
		assert.is_nil(dead_advice.refused(truth, diagnosis("a", "nothing"), step, "cannot recover"))
	end)
end)

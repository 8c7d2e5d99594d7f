-- Where a row of the decision table waits or fails, it says what a person can do.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local steady = require "policies.steady"

-- Machine d beside a cluster of these members, of which those named in `quiet` do not answer.
local function beside(names, more, quiet)
	local f = build.facts("d", "abcd")
	for name in names:gmatch "%l" do
		local silent = quiet and quiet:find(name, 1, true)
		f.probes["i-" .. name] = silent and build.probe(name, "unknown", { why = "no answer" })
			or build.etcd(name, "quorum", build.members(names, more))
	end
	return f
end

local function with(f, more)
	return build.with(f, more)
end

local function data(state, more)
	return build.with({ state = state, why = "", unused = false, locked = false, path = "/data" }, more)
end

local function without_quorum(more)
	local f = build.facts("d", "abcd")
	f.probes["i-a"] = build.etcd("a", "no-quorum", build.members "abc")
	return with(f, more)
end

local function rivals()
	local f = beside "a"
	f.probes["i-b"] = build.etcd("b", "quorum", build.members "b", "255")
	return f
end

local cases = {
	{ "a lock that nobody answers for", with(build.facts("d", "abcd"), { data_dir = data("member", { locked = true,
		cluster_id = build.CLUSTER, member_id = "1" }) }), "find the process that has /data/member/snap/db open" },
	{ "an etcd elsewhere on this machine", with(build.facts("d", "abcd"), { probes = { d = build.etcd("d", "quorum", {}) },
		data_dir = data "empty" }), "if the data was deleted, take a backup now" },
	{ "damaged data", with(build.facts("d", "abcd"), { data_dir = data "damaged" }), "leave the data in place" },
	{ "damaged data, and no quorum", with(build.facts("d", "abcd"), { data_dir = data "damaged" }),
		"run `etcd-bootstrap recover` on another member or restore a backup" },
	{ "a cluster without quorum, which may be being restored", without_quorum(), "if it is being restored from a backup, restore this node too" },
	{ "another cluster's data", with(beside "abc", { data_dir = data("member", { cluster_id = "255", member_id = "1" }) }),
		"mount the right volume, or move /data/member away" },
	{ "the data of a cluster that was lost, and restored without this machine", with(beside "abc", { journal = { clusters = { "255" } },
		data_dir = data("member", { cluster_id = "255", member_id = "1" }) }), "stop etcd on this node, move /data/member away and restart" },
	{ "data that cannot be read", with(build.facts("d", "abcd"), { data_dir = data "unknown" }), "data directory /data is mounted and readable" },
	{ "a marker that names the cluster from whose snapshot this one was restored", with(beside "abc", { marker = { cluster_id = "255",
		confirmed = true } }), "was restored, remove the bootstrap marker; otherwise find out" },
	{ "two clusters", rivals(), "stop the other one and keep its data" },
	{ "a machine that is leaving", with(build.facts("d", "abc"), { inventory = build.inventory("d", "abcd", { d = "leaving" }) }),
		"otherwise correct its state, group or tags at the provider" },
	{ "a slot of mine, and too few voters to confirm it", with(beside("abd", nil, "bd"), { desired = 3 }),
		"bring back the unreachable voters" },
	{ "a voter that is silent", with(beside("abc", nil, "b"), { desired = 4 }), "repair or terminate i-b" },
	{ "a voter that is silent where there is no room", beside("abc", nil, "b"), "repair or terminate i-b" },
	{ "a learner before me", with(beside("abc", { c = { learner = true } }), { desired = 4 }),
		"run etcd-bootstrap finish on the node of c (67)" },
	{ "a member that never started", with(beside("abc", { c = { name = "", started = false } }, "c"), { desired = 4 }),
		"check why an unnamed member at http://127.0.7.3:2380 (67) does not start. If its node is lost for good, terminate its instance" },
	{ "enough members", beside "abc", "raise the desired size" },
	{ "a learner alone", with(build.facts("d", "abcd"), { probes = { a = build.etcd("a", "learner") } }), "start etcd on the voters of cluster 7ce66c50e2840001" },
	{ "a cluster that may be electing a leader", without_quorum { electing = true }, "retry in a few seconds" },
	{ "a cluster that wants a login", with(build.facts("d", "abcd"), { probes = { a = build.probe("a", "unknown", { code = "auth",
		why = "login needed" }) } }), "credentials and the client certificate used to reach a" },
	{ "a TLS error", with(build.facts("d", "abcd"), { probes = { a = build.probe("a", "unknown", { code = "tls",
		why = "bad certificate" }) } }), "the CA and the URL scheme (http or https) used to reach a" },
	{ "a response that is not etcd's", with(build.facts("d", "abcd"), { probes = { a = build.probe("a", "unknown", { code = "parse",
		why = "not JSON" }) } }), "the etcd ports and the URL scheme (http or https) used to reach a" },
	{ "a confirmed marker beside a backup", with(build.facts("d", "abcd"), { previous_cluster = { evidence = "e", advice = "restore" },
		marker = { cluster_id = "255", confirmed = true, list = build.founders "x" } }),
		"Restore. An empty cluster also requires removing the bootstrap marker" },
	{ "a marker that cannot be read", with(build.facts("d", "abcd"), { marker_unknown = "denied" }),
		"can read the bootstrap marker, at the location in the policy key marker" },
	{ "a cluster that was founded before", with(build.facts("d", "abcd"), { marker = { cluster_id = "255", confirmed = true,
		list = build.founders "x" } }), "To discard that cluster instead, remove the marker" },
	{ "a claim for a list with a machine that may be gone", with(build.facts("a", "abc"), {
		inventory = build.inventory("a", "abc", nil, { gone = "unknown" }),
		roll_call = { heard = { b = { proof = {} } }, withdrawn = 1 },
		data_dir = data("empty", { claim = { kind = "founding", cluster_id = "255", member_id = "1", list = build.founders "abx" } }),
	}), "if x will never run again, remove claim.json from the WAL directory (by default /data/member/wal)" },
	{ "founders that do not answer", build.facts("a", "abc"), "with the same instance list, on b, c" },
	{ "founders that refuse connections", with(build.facts("a", "abc"), { probes = { b = build.probe("b", "refused") } }),
		"on b, c; if etcd already runs there, check the policy keys etcd.client_port and etcd.peer_port" },
	{ "a founder that responds, and may not reach this node", with(build.facts("a", "ab"), { desired = 2,
		probes = { b = build.probe("b", "waiting") } }), "a firewall may keep it from reaching this node at http://127.0.7.1:2380" },
	{ "a bootstrap after a previous cluster", with(build.facts("a", "abc"), { previous_cluster = { evidence = "e", advice = "restore" } }),
		"start any member that still has its data. Restore" },
}

describe("the decision table advises", function()
	for _, case in ipairs(cases) do
		it("for " .. case[1], function()
			local plan = steady.decide(conclude.facts(case[2]))
			assert.truthy((plan.advice or ""):find(case[3], 1, true), ("%s: %s: %s"):format(plan.action, plan.reason, plan.advice))
		end)
	end

	it("to set the size where nobody says it", function()
		local f = conclude.facts(beside "abc")
		f.desired = nil
		assert.truthy(steady.decide(f).advice:find("set the policy key size", 1, true))
		f.inventory, f.inventory_why = nil, "this machine is not in the list"
		assert.equal("the desired cluster size is unknown because discovery failed: this machine is not in the list",
			steady.decide(f).reason)
	end)
end)

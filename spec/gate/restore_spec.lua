-- The rule restore, and the plans of policies/rules/restore.lua that it judges.
-- SPDX-License-Identifier: MIT
local copy = require "script.guarded".copy
local etcd = require "core.etcd"
local gate = require "core.gate"
local steady = require "policies.steady"
local testing = require "testing"

local LOST, OLD_URL = "11259375", "http://10.9.9.9:2380"

local function facts(stage)
	return testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, restore = stage }
end

local function outcome(f, action, overrides)
	local permit, message, rule = gate.check(f, { action = action }, overrides)
	return permit and "permitted" or rule, message
end

local function old_member(probe)
	return function(f)
		if probe then probe.peer_url = OLD_URL end
		f.restore.peer_urls, f.restore.probes = { OLD_URL }, { [OLD_URL] = probe }
	end
end

local function marker(f, cluster_id, confirmed, token)
	f.marker_configured = true
	f.marker = { cluster_id = cluster_id, confirmed = confirmed, token = token or "t", list = f.founding.list }
	return f
end

-- b and c have restored the backup and run etcd.
local function begun(verdict)
	local f = facts "ready"
	local members = copy(f.founding.list)
	local id, ids = etcd.identify(members, f.founding.token)
	for i, member in ipairs(members) do
		member.id, member.client_urls, member.started = ids[i], {}, i > 1 and verdict == "quorum"
	end
	for i, name in ipairs { "b", "c" } do
		local probe = f.probes[name]
		probe.verdict, probe.cluster_id, probe.member_id, probe.members, probe.answer = verdict, id, ids[i + 1], members, nil
	end
	f.restore = nil
	return require "facts.conclude".facts(f)
end

describe("an automatic restore", function()
	it("may download while the old cluster can still answer through the store, and stops if it does", function()
		for stage, case in pairs { selected = { "claim", "permitted" }, ready = { "restore", "restore" } } do
			local f = facts(stage)
			f.restore.asking = true
			assert.equal(case[2], (outcome(f, case[1])))
			f.restore.alive = "it answered"
			assert.same({ "restore", "it answered" }, { outcome(f, case[1]) })
		end
	end)

	it("claims the backup, then restores it", function()
		for stage, action in pairs { selected = "claim", ready = "restore" } do
			local f = facts(stage)
			local plan = steady.decide(f)
			assert.matches("(revision 10, 1h0m old)", plan.reason, 1, true)
			assert.same(f.restore.backup, assert(gate.check(f, plan)):take(action).backup)
			assert.not_equal(facts().founding.cluster_id, f.founding.cluster_id)
		end
	end)

	it("waits if the backup is damaged", function()
		assert.equal("wait", steady.decide(facts "damaged").action)
		assert.equal("restore", (outcome(facts "damaged", "claim")))
	end)

	for expected, change in pairs {
		["is still running at " .. OLD_URL] = old_member { cluster_id = LOST },
		["TLS handshake"] = old_member { code = "tls" },
		["has not been probed"] = old_member(),
		["b has not confirmed an empty data directory"] = function(f) f.probes.b.verdict = "unknown" end,
		["b has data of cluster abcdef"] = function(f) f.probes.b.cluster_id = LOST end,
		["records cluster 7"] = function(f) f.journal.clusters = { LOST, "7" } end,
		["records cluster 8"] = function(f) f.journal.seen = "8" end,
		["has disappeared"] = function(f) f.data_dir.claim.backup.taken = f.now end,
		["without the data of backup"] = function(f) f.restore.backup.sha256 = ("1"):rep(64) end,
	} do
		it("is refused: " .. expected, function()
			local f = facts "ready"
			change(f)
			for _, action in ipairs { "claim", "restore" } do
				local rule, message = outcome(f, action)
				assert.equal("restore", rule)
				assert.matches(expected, message, 1, true)
			end
		end)
	end

	for what, change in pairs {
		["an old address times out"] = old_member { code = "timeout" },
		["another cluster has an old address"] = old_member { cluster_id = "7" },
		["this node was in an ancestor"] = function(f) f.journal.clusters, f.restore.ancestors = { "7" }, { "7" } end,
		["a ready node is starting etcd"] = function(f) f.probes.b.verdict = "refused" end,
	} do
		it("is permitted if " .. what, function()
			local f = facts "ready"
			change(f)
			assert.equal("permitted", outcome(f, "restore"))
		end)
	end

	it("keeps the rules of a bootstrap, and cannot skip the roll call", function()
		local f = facts "ready"
		f.roll_call.heard.b = nil
		assert.equal("roll-call", (outcome(f, "restore")))
		assert.equal("restore", (outcome(f, "restore", { ["roll-call"] = true })))
		f.paused = true
		assert.equal("paused", (outcome(f, "restore")))
	end)

	it("never starts etcd empty, even after the other nodes have started", function()
		assert.equal("restore", (outcome(facts "ready", "new")))
		assert.equal("restore", (outcome(begun "quorum", "start")))
		for _, verdict in ipairs { "founding", "no-quorum", "quorum" } do
			local f = begun(verdict)
			assert.equal("restore", (outcome(f, "new")))
			assert.equal("restore", steady.decide(f).action)
			assert.equal("permitted", outcome(f, "restore"))
		end
	end)

	it("rejoins a cluster with quorum if the staged data is gone", function()
		local f = begun "quorum"
		f.data_dir.staged = false
		assert.equal("remove", steady.decide(f).action)
	end)

	it("replaces only the marker of the lost cluster, or of an abandoned restore of it", function()
		local token = facts "ready".founding.token
		assert.equal("marker", (outcome(marker(facts "ready", LOST, true), "restore")))
		for expected, cases in pairs {
			permitted = { { LOST, true }, { LOST, false }, { "7", false, token } },
			marker = { { "7", true }, { "7", true, token } },
			restore = { { "7", false }, { "7", false, (token:gsub("0010%-", "0011-")) },
				{ "7", false, (token:gsub("abcdef", "abcdee")) } },
		} do
			for _, case in ipairs(cases) do
				assert.equal(expected, outcome(marker(facts "ready", table.unpack(case)), "reserve"))
			end
		end
		assert.equal("previous-cluster", (outcome(marker(facts(), "7", false, token), "claim")))
	end)
end)

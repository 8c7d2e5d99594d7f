-- The rule previous-cluster: what counts as evidence, and which plans it refuses.
-- SPDX-License-Identifier: MIT
local gate = require "core.gate"
local journal = require "facts.journal"
local steady = require "policies.steady"
local testing = require "testing"

local function single(previous, rebootstrap)
	return testing.facts { me = "a", machines = { a = "live" }, previous = previous, rebootstrap = rebootstrap }
end

local function claimed(f)
	local new = f.founding
	f.data_dir.claim = { kind = "founding", cluster_id = new.cluster_id, member_id = new.member_id, token = new.token,
		list = new.list }
	return f
end

local function outcome(f, action, overrides)
	local permit, _, rule = gate.check(f, { action = action }, overrides)
	return permit and "permitted" or rule
end

describe("previous-cluster", function()
	local three = { a = "live", b = "live", c = "live" }

	for kind, named in pairs { member = "member of cluster abcdef", seen = "cluster abcdef had quorum",
		backup = "/mnt/backups holds backup abcdef-", unknown = "cannot list /mnt/backups" } do
		describe("with evidence " .. kind, function()
			it("refuses every step of a bootstrap, naming the evidence and both ways out", function()
				for action, f in pairs { claim = single(kind), reserve = claimed(single(kind)), new = claimed(single(kind)) } do
					local _, message, rule = gate.check(f, { action = action })
					assert.equal("previous-cluster", rule)
					for _, text in ipairs { named, "etcd-bootstrap restore ", "--override previous-cluster" } do
						assert.matches(text, message, 1, true)
					end
				end
			end)

			it("yields only to its own override and to rebootstrap", function()
				assert.equal("permitted", outcome(single(kind), "claim", { ["previous-cluster"] = true }))
				assert.equal("permitted", outcome(claimed(single(kind, true)), "new"))
				assert.equal("previous-cluster", outcome(single(kind), "claim", { ["roll-call"] = true, marker = true }))
			end)

			it("is reported while other nodes are still unreachable", function()
				local plan = steady.decide(testing.facts { me = "a", machines = three, answers = { b = "refused" }, previous = kind })
				assert.equal("wait", plan.action)
				assert.matches(named, plan.reason, 1, true)
				assert.matches("restore .*%-%-override previous%-cluster", plan.advice)
			end)

			it("permits joining, starting intact data and resuming a bootstrap", function()
				local options = { me = "c", machines = three, members = { "a", "b" }, previous = kind }
				assert.equal("permitted", outcome(testing.facts(options), "add"))
				options.members[3], options.answers = { name = "c", started = false }, { a = "founding", b = "refused" }
				assert.equal("permitted", outcome(claimed(testing.facts(options)), "new"))
				options.members[3], options.disk, options.answers.a = "c", "member", "refused"
				assert.equal("permitted", outcome(testing.facts(options), "start"))
			end)
		end)
	end

	it("advises the restore of the whole cluster first, as the runbook does", function()
		local _, message = gate.check(single "backup", { action = "claim" })
		assert.matches("start the service on all nodes[^.]* latest %-%-cluster %-%-yes`.*stop the service on all nodes", message)
	end)

	it("finds evidence in a journal that predates `seen`", function()
		for key, value in pairs { asked_remove = { { cluster_id = "7", member_id = "8" } }, pending_since = { ["8"] = 1 },
			dead_since = { ["8"] = { at = 1, word = true } } } do
			local f = single()
			f.journal[key] = value
			assert.equal("previous-cluster", outcome(f, "claim"), key)
		end
	end)

	it("records a cluster that has lost quorum, but not one that never had it", function()
		local options = { me = "c", machines = three, members = { "a", "b" }, answers = { b = "refused" } }
		local f = testing.facts(options)
		assert.equal(f.clusters[1].id, f.journal.seen)
		options.members, options.answers.a = { { name = "a", started = false }, { name = "b", started = false } }, "founding"
		assert.is_nil(testing.facts(options).journal.seen)
	end)

	it("ignores a bootstrap that crashed before etcd had a WAL, but no earlier membership", function()
		for _, crash in ipairs { claimed, function(f) f.data_dir.interrupted = true end } do
			for expected, f in pairs { permitted = single(), ["previous-cluster"] = single "member" } do
				table.insert(f.journal.clusters, f.founding.cluster_id)
				crash(f)
				assert.equal(expected, outcome(f, "claim"))
				assert.is_true(journal.forget_unfinished(f.journal, f.data_dir))
				f.data_dir.claim, f.data_dir.interrupted = nil, nil
				assert.equal(expected, outcome(f, "claim"))
			end
		end
	end)

	it("starts a former member with a hidden data directory instead of bootstrapping", function()
		local options = { me = "a", machines = { a = "live" }, disk = "hidden", found = "refused", refused_since = 0 }
		assert.equal("data-dir", outcome(testing.facts(options), "start"))
		options.previous = "member"
		local f = testing.facts(options)
		assert.equal("start", steady.decide(f).action)
		assert.equal("permitted", outcome(f, "start"))
		assert.equal("previous-cluster", outcome(f, "new", { ["roll-call"] = true }))

		f.marker = { confirmed = true, cluster_id = f.journal.clusters[1], list = f.founding.list }
		assert.same({ "start", "permitted" }, { steady.decide(f).action, outcome(f, "start") })
		f.rebootstrap = true
		assert.equal("wait", steady.decide(f).action)
		f.rebootstrap, f.marker.cluster_id = nil, "12345"
		assert.equal("wait", steady.decide(f).action)
		assert.matches("remove the marker; this node then restarts", steady.decide(f).advice, 1, true)
	end)

	it("restarts hidden data if the state directory or a confirmed marker names this node, and only then", function()
		local function marker(name, confirmed)
			return { cluster_id = "7", confirmed = confirmed, list = { { name = name, peer_urls = { "http://10.0.0.11:2380" } } } }
		end
		for _, found in ipairs { "rollcall", "refused" } do
			for i, case in ipairs {
				{ true, previous = "member" },
				{ true, previous = "member", marker_unknown = "timed out" },
				{ true, previous = "member", answers = { b = { verdict = "unknown", code = "tls" } } },
				{ true, marker = marker("a", true) },
				{ true, marker = marker("adopted", true) },
				{ true, marker = marker("c", true) }, -- its volume may have moved here
				{ false, marker = marker("a", false) },
				{ false, previous = "seen" },
			} do
				local starts = table.remove(case)
				case.me, case.machines, case.disk, case.found = "a", { a = "live", b = "live", c = "dead" }, "hidden", found
				local f = testing.facts(case)
				f.data_dir.trial = {}
				assert.same(starts and { "start", "permitted" } or { "wait", "data-dir" },
					{ steady.decide(f).action, outcome(f, "start") }, found .. i)
			end
		end
	end)

	it("starts a former member with a hidden data directory without waiting for its peers or discovery", function()
		local f = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, disk = "hidden",
			found = "refused", previous = "member" }
		f.refused_since = nil
		assert.same({ "start", "permitted" }, { steady.decide(f).action, outcome(f, "start") })
		f.inventory, f.founding = nil, nil
		assert.same({ "start", "permitted" }, { steady.decide(f).action, outcome(f, "start") })
		f.me.peer_urls = {}
		assert.equal("wait", steady.decide(f).action)
	end)
end)

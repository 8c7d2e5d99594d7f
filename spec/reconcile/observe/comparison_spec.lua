-- The comparison of the members' data, against fake members a, b and c.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local consistency = require "facts.consistency"
local etcd = require "core.etcd"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local registration = require "reconcile.registration"
local replacement = require "reconcile.replacement"
local report = require "report.members"
local tasks = require "util.task"
local witnesses = require "reconcile.observe.witnesses"

describe("comparison", function()
	local members, requests, hashed, run, comparison

	local function member_at(url)
		requests = requests + 1
		local name = string.char(96 + tonumber(url:match "(%d+):23"))
		return members[name], build.id(name)
	end

	local function status(_, _, request)
		local member, id = member_at(request.url)
		return { status = 200, body = json.encode { header = { member_id = id, revision = tostring(member.revision) },
			raftIndex = tostring(member.applied), raftAppliedIndex = tostring(member.applied) } }
	end

	local function hashkv(request)
		local member, revision = member_at(request.url), json.decode(request.body).revision
		if member.down then return nil, "connection refused", "refused" end
		member.revision = table.remove(member.advances or {}, 1) or member.revision
		if revision > 0 and revision < member.compacted then return { status = 400, body = "has been compacted" } end
		if revision > member.revision then return { status = 400, body = "is a future revision" } end
		if revision == member.compacted then -- the hash that etcd stored during that compaction
			return { status = 200, body = json.encode { header = { revision = member.revision }, hash = 7, compact_revision = -1 } }
		end
		hashed = hashed .. "<" .. request.url:match "(%d+):23"
		tasks.sleep(0)
		hashed = hashed .. ">"
		local hash = table.remove(member.glitches or {}) or member.hash
		return { status = 200,
			body = json.encode { header = { revision = member.revision }, hash = hash, compact_revision = member.compacted } }
	end

	local function observe(names, own)
		local f = build.seen(build.voters(names or "abc", names))
		f.data_dir.member_id, f.me.running = build.id(own or "a"), { member_id = build.id(own or "a") }
		for name in (names or "abc"):gmatch "." do
			build.with(f.probes["i-" .. name], { revision = members[name].revision, applied = members[name].applied, api = "/v3" })
		end
		comparison.revisions(run, conclude.preview(f))
		return conclude.facts(f)
	end

	local function health(f)
		local list = {}
		for i, row in ipairs(report.of(f, f.cluster)) do list[i] = row.health end
		return table.concat(list, " ")
	end

	-- Returns the run of a command. That of a supervisor has a launch.
	local function new_run(keep, launch)
		local stored = {}
		return { overrides = {}, policy = { keep = keep, etcd = { tls = {} } }, memory = {}, launch = launch, place = {}, state = {
			remember = function(_, key, value) stored[key] = value and json.encode(value) end,
			save = function() return true end,
			recall = function(_, key) return stored[key] and json.decode(stored[key]) end,
		} }
	end

	before_each(function()
		members, requests, hashed = {}, 0, ""
		for name in ("abc"):gmatch "." do members[name] = { revision = 5, applied = 10, hash = 7, compacted = -1 } end
		run = new_run { verify = 60 }
		comparison = fresh("reconcile.observe.comparison", {
			["util.lazy"] = function()
				return { via = function() return {} end, request = status, revision = function() return members.a.revision end }
			end,
			["core.http"] = { request = hashkv }, ["util.task"] = { map = tasks.map, sleep = function() end },
		})
	end)

	it("sends no request while the probes look alike", function()
		members.b.applied, members.c.applied, members.c.revision = 10, 13, 8
		assert.equal("healthy healthy healthy", health(observe()))
		assert.equal(0, requests)
	end)

	it("takes an outvoted member out of health, endpoints, registration and the replacement gate", function()
		members.c.revision = 4
		local f = observe()
		assert.equal("healthy healthy unhealthy", health(f))
		assert.same({ build.client "a", build.client "b" }, f.cluster.endpoints)
		local want = assert(registration.want({ etcd = {} }, f))
		assert.same({ "ab", "" }, { build.names(want.members), build.names(want.silent) })
		assert.matches("differs from the majority's", replacement.refusal(f))
	end)

	it("keeps a verdict through passes that show nothing, until the members agree at one index", function()
		members.c.revision = 4
		observe()
		members.c.applied = 9
		assert.equal("healthy healthy unhealthy", health(observe()))
		members.c.applied, members.c.revision = 10, 5
		assert.equal("healthy healthy healthy", health(observe()))
	end)

	it("outvotes nobody if all three differ", function()
		members.b.revision, members.c.revision = 4, 3
		local f = observe()
		assert.equal("unknown unknown unknown", health(f))
		assert.matches("no majority decides", replacement.refusal(f))
	end)

	it("records a different hash for other runs, as long as keep.verify is set", function()
		members.c.hash = 8
		assert.is_true(comparison.hashes(run, observe()))
		run = { policy = run.policy, state = run.state, memory = {} }
		assert.equal("healthy healthy unhealthy", health(observe()))
		run.policy.keep.verify = nil
		assert.equal("healthy healthy healthy", health(observe()))
	end)

	for field, wrong in pairs { revision = 4, hash = 8 } do
		it(("does not let a new member's copy of a wrong %s outvote the local member, also after a restart"):format(field), function()
			run.launch = {}
			observe "ab"
			members.b[field], members.c[field] = wrong, wrong
			for _ = 1, 2 do
				local f = observe()
				comparison.hashes(run, f)
				assert.equal("unknown unknown unknown", health(f))
				run = { policy = run.policy, state = run.state, memory = {} }
			end
		end)
	end

	it("counts a new member once its hash has agreed with the local member's", function()
		run.launch = {}
		observe "ab"
		comparison.hashes(run, observe())
		members.a.revision = 4
		assert.equal("unhealthy healthy healthy", health(observe()))
	end)

	it("outvotes a new member that alone is wrong", function()
		run.launch = {}
		observe "ab"
		members.c.revision = 4
		assert.equal("healthy healthy unhealthy", health(observe()))
	end)

	it("counts a new member by its revision without hashes, and then sends no more requests", function()
		run = new_run({}, {})
		observe "ab"
		observe()
		requests = 0
		observe()
		assert.equal(0, requests)
		members.a.revision = 6
		assert.equal("unhealthy healthy healthy", health(observe()))
	end)

	it("keeps a member outvoted when one of the intact ones is replaced", function()
		run, members.d, members.a.revision = new_run({}, {}), members.c, 4
		observe()
		assert.equal("unhealthy healthy healthy", health(observe "abd"))
	end)

	it("does not count an outvoted member when an old one takes its snapshot", function()
		run = new_run({}, {})
		observe()
		members.b.revision = 4
		observe()
		members.c.revision = 4
		assert.equal("unknown unknown unknown", health(observe()))
	end)

	it("without a record, lets only the initial members outvote one that is ahead", function()
		members.a.revision = 6
		assert.matches("revision is highest on a %(%x+%), so", replacement.refusal(observe()))
		local id = build.CLUSTER
		finally(function() build.CLUSTER = id end)
		build.CLUSTER = etcd.founded { build.id "a", build.id "b", build.id "c" }
		assert.equal("unhealthy healthy healthy", health(observe()))
	end)

	it("without a record, spares a stopped member whose database is ahead", function()
		local f = observe()
		f.probes["i-a"], f.data_dir.applied = nil, 10
		assert.is_false(comparison.may_be_copied(run, f))
		members.a.revision = 6
		assert.is_true(comparison.may_be_copied(run, f))
		f.me.running = nil
		comparison.save_doubts(run, f)
		for _, probe in pairs(f.probes) do probe.revision, probe.applied = 20, 25 end
		assert.is_true(comparison.may_be_copied(run, f))
	end)

	it("keeps the doubts of a refused repair only until one side has been replaced", function()
		members.a.revision = 6
		comparison.save_doubts(run, observe())
		observe()
		local function refused(names)
			local f = build.seen(build.voters(names, names))
			f.data_dir.member_id = build.id(names:sub(1, 1))
			return comparison.may_be_copied(run, conclude.facts(f))
		end
		assert.same({ true, true, false, false }, { refused "abc", refused "abd", refused "ade", refused "bcd" })
		run.launch = {} -- a supervisor keeps the record current
		observe()
		assert.is_true(refused "ade")
	end)

	it("keeps the doubts of a refused repair over a start without a supervisor", function()
		members.a.revision = 6
		local f = observe()
		comparison.save_doubts(run, f)
		witnesses.forget(run.state)
		assert.same({ [build.id "b"] = true, [build.id "c"] = true }, witnesses.doubts(run.state, f.cluster))
		witnesses.record(run.state, f.cluster, {}, nil, { [build.id "a"] = true })
		witnesses.forget(run.state)
		assert.is_nil(witnesses.doubts(run.state, f.cluster), "doubts without a witness would never lapse")
	end)

	it("records no doubts for a member that is behind, whose later repair they would block", function()
		members.a.revision = 6
		local f = observe("abc", "b")
		comparison.save_doubts(run, f)
		assert.is_nil(witnesses.recorded(run.state, f.cluster))
	end)

	it("records doubts only if a member is seen to be behind, and never of the local one", function()
		local function doubts()
			local f = observe()
			comparison.hashes(run, f)
			comparison.save_doubts(run, f)
			return witnesses.doubts(run.state, f.cluster)
		end
		members.a.hash, members.b.applied, members.b.revision = 99, 1000, 100 -- too far apart to compare revisions
		assert.is_nil(doubts())
		members.c.revision = 4
		assert.same({ [build.id "b"] = true, [build.id "c"] = true }, doubts())
	end)

	local function observe_without_a(own)
		local f = build.seen(build.voters("bc", "abc"))
		f.data_dir.member_id = build.id(own or "b")
		for name in ("bc"):gmatch "." do
			build.with(f.probes["i-" .. name], { revision = members[name].revision, applied = 10, api = "/v3" })
		end
		comparison.revisions(run, conclude.preview(f))
		return conclude.facts(f)
	end

	it("remembers a dispute in later runs while the intact member is down, until they agree", function()
		run = new_run({}, {})
		observe("ab", "b")
		members.b.revision, members.c.revision = 4, 4
		observe("abc", "b")
		run = build.with(new_run({}, {}), { state = run.state })
		assert.is_true(observe_without_a().cluster.disputed)
		members.a.revision = 4
		observe("abc", "b")
		assert.is_nil(observe_without_a().cluster.disputed)
	end)

	it("does not hold the difference of a stopped member that was behind against two witnesses", function()
		local a, b, c = build.id "a", build.id "b", build.id "c"
		local function disputed(lower, standing)
			run = new_run {}
			witnesses.record(run.state, observe().cluster, { [a] = "witness", [b] = "witness", [c] = standing },
				{ [consistency.pair(a, b)] = lower })
			return observe_without_a "a".cluster.disputed
		end
		assert.is_nil(disputed(a, "witness"))
		assert.is_true(disputed(b, "witness"))
		assert.is_true(disputed(a, nil))
	end)

	it("begins no record while a voter is down", function()
		run, members.b.revision, members.c.revision = new_run({}, {}), 4, 4
		observe_without_a()
		assert.equal("unknown unknown unknown", health(observe("abc", "b")))
	end)

	it("honours the possible copies of 0.7.0 until they agree, and ignores another cluster's record", function()
		run.launch, members.a.hash = {}, 8
		run.state:remember("possible_copies", { [consistency.pair(build.id "a", build.id "c")] = true })
		run.state:remember("witnesses", { cluster_id = "1", members = { [build.id "c"] = "witness" } })
		comparison.hashes(run, observe())
		assert.equal("unknown unknown unknown", health(observe()))
		members.a.hash = 7
		comparison.hashes(run, observe())
		assert.is_nil(run.state:recall "possible_copies")
	end)

	it("never outvotes an intact member on any node, however one wrong member is copied", function()
		for seed = 1, tonumber(os.getenv "SEEDS") or 60 do
			math.randomseed(seed)
			local keep, names, runs = { repair = seed % 2 == 0 or nil }, seed % 3 == 0 and "abcde" or "abc", {}
			local field = keep.repair and #names == 3 and math.random(2) == 1 and "hash" or "revision"
			local function pick() return string.char(names:byte(math.random(#names))) end
			local function pass(own)
				run = runs[own]
				local f = observe(names, own)
				if keep.repair then comparison.hashes(run, f) end
				for name in names:gmatch "." do
					assert(members[name][field] == 4 or not f.probes["i-" .. name].outvoted, "seed " .. seed)
				end
			end
			for name in names:gmatch "." do
				members[name], runs[name] = { revision = 5, applied = 10, hash = 7, compacted = -1 }, new_run(keep, {})
			end
			for name in names:gmatch "." do pass(name) end
			members[pick()][field] = 4
			for new in ("fghi"):sub(1, field == "hash" and 1 or 4):gmatch "." do
				names = names:gsub(pick(), "")
				members[new], runs[new], names = members[pick()], new_run(keep, {}), names .. new
				witnesses.note_join(runs[new].state, { id = build.CLUSTER })
				for _ = 1, 4 do
					local name = pick()
					if math.random(3) == 1 then runs[name] = build.with(new_run(keep, {}), { state = runs[name].state }) end
					pass(name)
				end
			end
		end
	end)

	it("ignores a hash that differs only once", function()
		members.c.glitches = { 8 }
		local f = observe()
		assert.is_true(comparison.hashes(run, f))
		assert.equal("healthy healthy healthy", health(f))
	end)

	it("hashes each member once and one at a time, under writes and beside an unreachable member", function()
		local f = observe()
		members.a.advances, members.b.advances, members.c.advances = { 9 }, { 8, 12 }, { 15 }
		assert.is_true(comparison.hashes(run, f))
		members.a.down = true
		assert.is_false(comparison.hashes(run, f))
		assert.equal("<1><2><3><2><3>", hashed)
	end)

	it("starts again if a write overtakes a cluster that is compacted up to its revision", function()
		for _, member in pairs(members) do member.compacted, member.advances = 5, { 6 } end
		members.a.advances = { 5, 6 }
		assert.is_true(comparison.hashes(run, observe()))
		assert.equal("<1><2><3><1><2><3>", hashed)
	end)

	it("accepts another node's agreement only for all voters, and never against its own finding or for the gate", function()
		local f, digests = observe(), { [build.id "a"] = "x", [build.id "b"] = "x" }
		assert.is_false(comparison.accept(run, f, digests))
		digests[build.id "c"] = "x"
		assert.is_true(comparison.accept(run, f, digests))
		assert.is_nil(f.probes["i-a"].digest)
		members.c.hash = 8
		comparison.hashes(run, f)
		assert.is_false(comparison.accept(run, f, digests))
		assert.equal("healthy healthy unhealthy", health(observe()))
	end)

	it("compares an idle cluster that is compacted up to its revision", function()
		for _, member in pairs(members) do member.compacted = 5 end
		members.c.hash = 8
		local f = observe()
		assert.is_true(comparison.hashes(run, f))
		assert.equal("healthy healthy unhealthy", health(f))
	end)

	it("does not compare hashes of different compactions, or count a failed request", function()
		members.b.down, members.c.compacted, members.c.hash = true, 3, 8
		local f = observe()
		assert.is_false(comparison.hashes(run, f))
		assert.equal("healthy healthy healthy", health(f))
		assert.is_nil(f.probes["i-b"].digest)
	end)
end)

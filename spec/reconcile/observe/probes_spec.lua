-- Whom a look asks, how, and what an answer is worth.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local etcd = require "core.etcd"
local probing = require "standing.probing"
local task = require "core.task"

describe("probes", function()
	local answers, asked, logins, login, slept, clock

	local probes = fresh("reconcile.observe.probes", {
		["core.etcd"] = setmetatable({ probe = function(o)
			table.insert(asked, o)
			return answers[#asked] or answers[#answers]
		end }, { __index = etcd }),
		["etcd.storage.database"] = { has_member = function(database, id) return database[id] == true end },
		["core.task"] = setmetatable({
			sleep = function(seconds) slept = slept + seconds end, now = function() return clock end,
		}, { __index = task }),
		["etcd.login"] = setmetatable({ renew = function(l, urls)
			table.insert(logins, urls)
			l.token = login and "token" or nil
			return login, "no password"
		end }, { __index = require "etcd.login" }),
	})

	local run
	before_each(function()
		answers, asked, logins, login, slept, clock = {}, {}, {}, nil, 0, 100
		run = {
			policy = { etcd = { tls = {}, extra = {}, connect_timeout = 2, probe_timeout = 5 } }, memory = { login = {} },
			state = { recall = function() end },
		}
	end)

	local function keys(list)
		local out = {}
		for i, one in ipairs(list) do out[i] = one.key end
		return out
	end

	it("are of the listed machines that may live, those remembered and those of the founding, each once", function()
		local f = build.facts("a", "abc", { c = "dead" })
		run.state.recall = function(_, key)
			return key == "members"
				and { addresses = { { name = "b", peer_url = build.url "b" }, { name = "e", peer_url = build.url "e" }, { peer_url = "odd" } } }
		end
		f.data_dir.claim = { list = build.founders "aef" }
		assert.same({ "i-b", build.url "e", build.url "f" }, keys(probes.targets(run, f, false)))
		assert.equal(build.client "b", probes.targets(run, f, false)[1].client_url)
		assert.same({ "i-a", "i-b", build.url "e", build.url "f" }, keys(probes.targets(run, f, true)))
		assert.same({ { build.url "a" }, nil }, { probing.connection(run, probes.targets(run, f, false)).except,
			probing.connection(run, probes.targets(run, f, true)).except })
		f.inventory, f.data_dir = nil, { founders = build.founders "ag" }
		assert.same({ "i-a", build.url "b", build.url "e", build.url "g" }, keys(probes.targets(run, f, true)))
	end)

	it("are not of members that another machine remembered, from whose image this one was made, unless its data is here", function()
		local f, me = build.facts("a", "ab"), nil
		run.state.recall = function(_, key)
			return key == "me" and me or key == "members" and { addresses = { { name = "e", peer_url = build.url "e" } } }
		end
		local function asked_for(id, address, state)
			me, f.data_dir = { id = id, address = address }, { state = state }
			return #probes.targets(run, f, false) == 2
		end
		assert.is_false(asked_for("i-z", "192.0.2.9", "empty"))
		assert.is_true(asked_for("i-z", "192.0.2.9", "member"))
		assert.is_true(asked_for("i-z", f.me.address, "empty"))
		assert.is_true(asked_for("i-a", "192.0.2.9", "empty"))
	end)

	it("are not of the founders, who may be long gone, where the members of a used cluster are remembered", function()
		local f = build.facts("a", "a")
		run.state.recall = function(_, key)
			return key == "members" and { cluster_id = "7", addresses = { { name = "e", peer_url = build.url "e" } } }
		end
		for founder, more in pairs { [false] = {}, [build.url "g"] = { unused = true }, [build.url "h"] = { cluster_id = "8" } } do
			f.data_dir = build.with({ state = "member", cluster_id = "7", unused = false, founders = { { name = "g", peer_urls = { founder or build.url "i" } } } }, more)
			assert.same({ build.url "e", founder or nil }, keys(probes.targets(run, f, false)))
		end
	end)

	it("are noted by the machine whose address answered, also where only the address was known", function()
		local f = build.facts("a", "abc", { c = "dead" })
		answers[1] = { build.probe("b", "quorum"), build.probe("c", "refused", { key = build.url "c" }),
			build.probe("e", "refused", { key = build.url "e" }) }
		probes.ask(run, f, {})
		assert.same({ "quorum", "refused", "refused" },
			{ f.probes["i-b"].verdict, f.probes["i-c"].verdict, f.probes[build.url "e"].verdict })
		answers[1] = { build.probe("c", "unknown", { key = build.url "c" }) }
		asked = {}
		probes.ask(run, f, {}) -- that machine has an answer already
		assert.same({ "refused", "unknown" }, { f.probes["i-c"].verdict, f.probes[build.url "c"].verdict })
	end)

	it("are repeated with a login where one is wanted, and tell why there is none", function()
		local f = build.facts("a", "abc")
		answers = { { build.probe("b", "unknown", { login = true, why = "auth" }), build.probe("c", "quorum") },
			{ build.probe("b", "quorum"), build.probe("c", "quorum") } }
		login = true
		probes.ask(run, f, {})
		assert.same({ { build.client "b" } }, logins)
		assert.same({ nil, "token" }, { asked[1].authorization, asked[2].authorization })
		assert.equal("quorum", f.probes["i-b"].verdict)
		login, asked = nil, {}
		probes.ask(run, f, {})
		assert.equal(1, #asked)
		assert.equal("auth", f.probes["i-b"].why)
		run.memory.login.user, asked = "root", {}
		probes.ask(run, f, {})
		assert.equal("no password", f.probes["i-b"].why)
	end)

	it("keep a token only while its cluster works", function()
		for verdict, kept in pairs { quorum = "token", learner = "token", ["no-quorum"] = false, refused = false } do
			for _, id in ipairs { "1", "2" } do
				run.memory.login = { token = "token", cluster_id = "1" }
				answers = { { build.probe("b", verdict, { cluster_id = id }) } }
				probes.ask(run, build.facts("a", "abc"), {})
				assert.equal(id == "1" and kept or nil, run.memory.login.token, verdict)
			end
		end
	end)

	it("send no token to the members of a second cluster that they know of", function()
		local f, own = build.facts("a", "abc"), build.probe("c", "quorum", { cluster_id = "1" })
		local foreign = build.probe("b", "unknown", { login = true, cluster_id = "2" })
		local targets = { { key = foreign.key, peer_url = foreign.peer_url }, { key = own.key, peer_url = own.peer_url } }
		run.memory.login, login = { token = "token", cluster_id = "1" }, true
		answers = { { build.probe("b", "no-quorum", { cluster_id = "2" }), own },
			{ foreign, build.probe("c", "unknown", { login = true, cluster_id = "1" }) }, { own } }
		probes.ask(run, f, targets)
		probes.ask(run, f, targets)
		assert.is_nil(asked[2].authorization)
		assert.same({ "token", own.key, 1, { foreign.peer_url } },
			{ asked[3].authorization, asked[3].targets[1].key, #asked[3].targets, asked[3].except })
		assert.same({ "unknown", "quorum" }, { f.probes["i-b"].verdict, f.probes["i-c"].verdict })
	end)

	it("give those less time that did not answer in time a moment ago, and tell the same of them", function()
		local f = build.facts("a", "abc")
		local function look(why)
			answers, asked = { { build.probe("b", "unknown", { code = "timeout", why = why }), build.probe("c", "unknown", { code = "tls" }) } }, {}
			local hurried, targets = {}, probes.targets(run, f)
			for _, one in ipairs(targets) do hurried[one.key] = one.hurried end
			probes.ask(run, f, targets)
			return hurried
		end
		assert.same({ ["i-b"] = false, ["i-c"] = false }, look "no answer within 5 s")
		clock = 110
		assert.same({ ["i-b"] = true, ["i-c"] = false }, look "no answer within 1 s")
		assert.equal("no answer within 5 s", f.probes["i-b"].why)
		clock = 111
		assert.same({ ["i-b"] = false, ["i-c"] = false }, look "no answer within 5 s")
		answers = { { build.probe("b", "quorum") } }
		probes.ask(run, f, {})
		assert.is_false(look "no answer within 5 s"["i-b"])
		f.inventory = nil -- whoever was silent is asked all the same
		assert.same({ [build.url "b"] = true }, look "no answer within 5 s")
	end)

	it("are repeated where a process that was understood before has ended in the midst of its answer, and there alone", function()
		local f = build.facts("a", "abcde")
		local function broken(name, code)
			return build.with(build.probe(name, "unknown", { code = code }), { peer_url = build.url(name) })
		end
		run.memory.probes = { build.with(build.probe("b", "waiting"), { peer_url = build.url "b" }), broken("c", "tls"),
			build.with(build.probe("e", "waiting"), { peer_url = build.url "e" }) }
		answers = { { broken("b", "http"), broken("c", "tls"), broken("d", "http"), broken("e", "timeout") }, { build.probe("b", "refused") } }
		probes.ask(run, f, {})
		assert.same({ "refused", "unknown", "unknown" },
			{ f.probes["i-b"].verdict, f.probes["i-c"].verdict, f.probes["i-d"].verdict })
		assert.same({ "i-b" }, keys(asked[2].targets))
		-- An etcd that has started there since may not be listed by what the others said before.
		answers, asked = { { broken("b", "http") }, { build.etcd("b", "learner", build.members "abc") } }, {}
		f, run.memory.probes = build.facts("a", "ab"), { build.with(build.probe("b", "waiting"), { peer_url = build.url "b" }) }
		probes.ask(run, f, {})
		assert.equal("unknown", f.probes["i-b"].verdict)
	end)

	-- A look after this step, at b and c, which had quorum in the look before -> the facts, what b was asked
	local function after(step, more, second)
		local f, before = build.facts("d", "bcd"), {}
		for _, name in ipairs { "b", "c" } do
			before["i-" .. name] = build.with(build.etcd(name, "quorum", build.members "abc"),
				{ key = "i-" .. name, sent = 90, at = 98, leader = build.id "b", cluster_version = "3.5.0", applied = 9 })
		end
		run.memory.stepped, run.memory.probes, asked = step, before, {}
		answers = { { build.with(build.etcd("b", "quorum", build.members "bc"), build.with({ key = "i-b", sent = 100 }, more)),
			build.with(build.etcd("c", "quorum", build.members "bc"), { key = "i-c", sent = 100 }) }, second }
		local targets = probes.targets(run, f)
		local first = targets[1]
		local words = (first.brief and "brief" or "all") .. (first.healthy and ", healthy" or "")
		probes.ask(run, f, targets)
		return f, words
	end

	it("are short after a change: who had quorum is asked for that and its list, and still is who it was", function()
		local f, words = after "remove 7"
		assert.same({ "brief", 1, nil }, { words, #asked, f.quick })
		local b = f.probes["i-b"]
		assert.same({ "3.5.0", build.id "b", 100, 2 }, { b.cluster_version, b.leader, b.sent, #b.members })
	end)

	it("are for the list alone after this machine was added, and permit nothing but its start", function()
		local f, words = after "add "
		assert.same({ "brief, healthy", 1, true }, { words, #asked, f.quick })
		assert.equal(90, f.probes["i-b"].sent) -- when its health was asked
	end)

	it("are asked in full where a short answer is not what it was before", function()
		for _, other in ipairs { { verdict = "unknown" }, { member_id = "9" }, { cluster_id = "9" } } do
			local f = after("add ", other, { build.with(build.etcd("b", "no-quorum", build.members "bc"), { key = "i-b" }) })
			assert.same({ 2, nil, "no-quorum" }, { #asked, f.quick, f.probes["i-b"].verdict })
			assert.same({}, { asked[2].targets[1].brief, asked[2].targets[1].healthy })
		end
	end)

	it("are asked in full where nothing has changed, some time has passed, or everybody is to be asked", function()
		assert.equal("all", select(2, after(nil)))
		clock = 103
		assert.equal("all", select(2, after "remove 7"))
		clock, run.thorough = 100, true
		assert.equal("all", select(2, after "remove 7"))
	end)

	it("are asked as the policy's etcd says", function()
		run.policy.etcd.http_port, run.policy.etcd.tls.ca = 2381, "/ca"
		run.memory.login.token = "token"
		local o = probing.connection(run, "targets")
		assert.same({ "targets", 2, 5, 2381, true, "token" }, { o.targets, o.connect_timeout, o.timeout, o.http_port, o.learn, o.authorization })
		assert.same({ "/ca" }, { o.tls.ca })
		run.policy.etcd.http_port, run.policy.etcd.extra = nil, { ETCD_LISTEN_CLIENT_HTTP_URLS = "http://0.0.0.0:2382" }
		assert.equal(2382, probing.connection(run).http_port)
	end)

	local function mine(applied, verdict)
		return build.with(build.etcd("a", verdict or "quorum", build.members "abc"), { applied = applied })
	end
	local function on_data(applied, verdict)
		local f = build.facts("a", "abc")
		f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a", applied = 50 }
		f.probes["i-a"] = mine(applied, verdict)
		return f
	end

	it("look through an etcd that passes over what is written, and give it a moment to catch up", function()
		answers[1] = { mine(20) }
		local f = on_data(10)
		probes.doubt(run, f)
		assert.same({ "no-quorum", 50, 1 }, { f.probes["i-a"].verdict, f.probes["i-a"].passed_over, slept })
		assert.truthy(f.probes["i-a"].why:find("the local WAL ends before entry 50, which the database has already applied", 1, true))
		assert.is_false(asked[1].learn)
		local said = f.probes["i-a"].why
		answers[1] = { mine(30) }
		f = on_data(20)
		probes.doubt(run, f)
		assert.equal(said, f.probes["i-a"].why)
		answers[1] = { mine(50) }
		f = on_data(10)
		probes.doubt(run, f)
		assert.equal("quorum", f.probes["i-a"].verdict)
	end)

	it("look through a whole cluster whose leader lost entries, and leave one that merely follows alone", function()
		local function other(name, leader)
			return build.with(build.etcd(name, "quorum", build.members "abc"), { key = "i-" .. name, applied = 20, leader = build.id(leader) })
		end
		for leader, verdict in pairs { b = "no-quorum", c = "quorum" } do
			answers[1] = { other("b", leader) }
			local f = on_data(50)
			f.probes["i-b"] = other("b", leader)
			probes.doubt(run, f)
			assert.same({ "quorum", verdict }, { f.probes["i-a"].verdict, f.probes["i-b"].verdict })
		end
	end)

	it("do not judge another instance's etcd by this disk, although it has the same member ID", function()
		local f = on_data(50)
		f.probes["i-b"] = build.with(mine(10), { key = "i-b", leader = build.id "a" })
		probes.doubt(run, f)
		assert.same({ "quorum", 0 }, { f.probes["i-b"].verdict, #asked })
	end)

	it("judge a leader by this disk if it lists the local member here, or another member of this disk", function()
		for _, case in ipairs { { "x", "abc", "no-quorum" }, { "x", "abe", "no-quorum" }, { "a", "a", "no-quorum" },
			{ "x", "a", "quorum" }, { "x", "ae", "quorum" } } do
			local registered, stored, verdict = table.unpack(case)
			local f, members = on_data(50), build.members "abc"
			members[1].peer_urls, run.place = { build.url(registered) }, { database = {} }
			for name in stored:gmatch "." do run.place.database[etcd.hex(build.id(name))] = true end
			f.probes["i-c"] = build.with(build.etcd("c", "quorum", members), { key = "i-c", applied = 20, leader = build.id "c" })
			answers[1] = { build.with({}, f.probes["i-c"]) }
			probes.doubt(run, f)
			assert.equal(verdict, f.probes["i-c"].verdict, table.concat(case, " "))
		end
	end)

	it("doubt nobody else", function()
		for _, f in ipairs { on_data(50), on_data(10, "learner"), on_data(false) } do probes.doubt(run, f) end
		for key, value in pairs { cluster_id = "255", member_id = "255" } do
			local f = on_data(10)
			f.data_dir[key] = value
			probes.doubt(run, f)
		end
		local f = on_data(10)
		f.data_dir.applied = nil
		probes.doubt(run, f)
		assert.same({ 0, 0 }, { #asked, slept })
	end)
end)

-- What `status` prints, in the contract's shapes.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local json = require "core.json"
local log = require "core.log"
local overview = require "report.status"
local problems = require "report.problems"

local function facts(t)
	return build.with({ paused = false, me = {}, probes = {}, clusters = {}, data_dir = { state = "empty" } }, t)
end

local function json_of(f, registered)
	return json.encode(overview.object(f, registered)) .. "\n"
end

local SEEN = {
	desired = 3, me = { id = "a" },
	inventory = { self = "a", complete = true, instances = {
		{ id = "a", name = "a", state = "live", zone = "z1", addresses = { private_v4 = "127.0.0.2" }, member = "255" },
		{ id = "b", name = "b", state = "dead", zone = "", addresses = {} },
	} },
	probes = {
		a = { key = "a", peer_url = "http://127.0.0.2:2380", verdict = "quorum", why = "", cluster_id = "17293822569102704640", version = "3.4.23",
			db_size = 20480, applied = 9 },
		["http://127.0.0.9:2380"] = { peer_url = "http://127.0.0.9:2380", verdict = "unknown", why = "connecting timed out" },
	},
	clusters = { { id = "17293822569102704640", leader = "255", quorum = true, version = "3.4.0", alarms = {}, members = {
		{ id = "255", name = "a", peer_urls = { "http://127.0.0.2:2380" }, client_urls = { "http://127.0.0.2:2379" },
			learner = false, started = true, instance = "a" },
		{ id = "16", name = "", peer_urls = { "http://127.0.0.9:2380" }, client_urls = {}, learner = true, started = false },
	} } },
}

local REGISTERED = {
	{ what = "dns", ok = true, changed = false, values = { "1", "2" }, wanted = { "1", "2" }, why = "" },
	{ what = "lb", ok = true, changed = true, values = {}, wanted = { "3" }, why = "" },
	{ what = "register[3]", ok = false, changed = false, values = {}, wanted = {}, why = "no\nanswer", code = "timeout" },
}

describe("overview", function()
	it("escapes control characters in every field", function()
		local odd = "x\27[2J\r\nforged\a\u{9b}\u{202e}\xff"
		local f = require "script.guarded".copy(facts(SEEN))
		local cluster, instance = f.clusters[1], f.inventory.instances[2]
		f.cluster, cluster.alarms = cluster, { { alarm = odd, member_id = "255" } }
		cluster.members[1].name, cluster.members[2].peer_urls[1], f.probes.a.version, f.probes.a.why = odd, odd, odd, odd
		instance.id, instance.addresses.hostname = odd, odd
		local text = overview.text(f, { { what = odd, ok = true, changed = true, values = { odd }, wanted = { odd } } }, nil,
			problems.of { facts = f })
		assert.not_matches("[^\n -~]", text)
		assert.not_matches("\nforged", text)
		assert.matches("x\\x1b[2J\\x0d\\x0aforged", text, 1, true)
	end)

	it("keeps its layout in colour", function()
		local text = overview.text(facts(SEEN), {}, require "util.terminal".coloured)
		assert.matches("\27[32mhealthy\27[0m", text, 1, true)
		assert.equal(overview.text(facts(SEEN)), (text:gsub("\27%[%d+m", "")))
	end)

	it("shows no secret that somebody echoed, and nothing that a terminal would act on", function()
		log.secret "hush-of-overview"
		local why = "no: hush-of-overview \27[31m at http://u:p@h/"
		local f = facts { inventory_why = why, probes = { x = { peer_url = "http://x:2380", verdict = "unknown", why = why } } }
		local registered = { { what = "a", ok = false, values = {}, wanted = {}, why = why } }
		for _, text in ipairs { overview.text(f, registered), json_of(f, registered) } do
			assert.is_nil(text:find("hush", 1, true), text)
			assert.is_nil(text:find("u:p@", 1, true), text)
			assert.is_nil(text:find("\27", 1, true), text)
		end
	end)
end)

describe("overview.object", function()
	it("has the shape of the contract", function()
		assert.equal('{"clusters":[{"id":"f000000000000000","leader":"ff","members":['
			.. '{"alarms":[],"client_urls":["http://127.0.0.2:2379"],"db_size":20480,"health":"healthy","id":"ff",'
			.. '"instance":"a","learner":false,"name":"a","peer_urls":["http://127.0.0.2:2380"],"raft_lag":0,"role":"leader","started":true,"version":"3.4.23"},'
			.. '{"alarms":[],"client_urls":[],"db_size":null,"health":"unstarted","id":"10",'
			.. '"instance":null,"learner":true,"name":"","peer_urls":["http://127.0.0.9:2380"],"raft_lag":null,"role":"learner","started":false,"version":null}'
			.. '],"quorum":true,"version":"3.4.23"}],"complete":true,"desired":3,"instances":['
			.. '{"addresses":{"private_v4":"127.0.0.2"},"id":"a","member":"ff","name":"a","probe":"quorum","state":"live","why":"","zone":"z1"},'
			.. '{"addresses":{},"id":"b","member":null,"name":"b","probe":"unknown","state":"dead","why":"not probed","zone":""}'
			.. '],"paused":false,"registrations":[],"self":"a"}\n', json_of(facts(SEEN)))
	end)

	it("says which machine has which member while no cluster has quorum, and changes no facts", function()
		local f = build.facts("a", "ab", { b = "dead" })
		f.clusters = { { id = "1", alarms = {}, members = build.members "ab" } }
		local seen = json.decode(json_of(f))
		assert.same({ "i-a", "i-b" }, { seen.clusters[1].members[1].instance, seen.clusters[1].members[2].instance })
		assert.equal(seen.clusters[1].members[1].id, seen.instances[1].member)
		assert.is_nil(f.inventory.instances[1].member)
	end)

	it("says which machine has which member where two clusters have quorum, by the one that its etcd names", function()
		local f = build.facts("a", "abc")
		for i, names in ipairs { "ab", "bc" } do
			f.clusters[i] = { id = tostring(i), quorum = true, alarms = {}, members = build.members(names) }
		end
		f.clusters[2].members[1].id = "4095"
		for name, id in pairs { a = "1", b = "2", c = "2" } do
			f.probes["i-" .. name] = build.probe(name, "quorum", { cluster_id = id })
		end
		local seen = json.decode(json_of(f))
		assert.same({ "65", "fff", "67" }, { seen.instances[1].member, seen.instances[2].member, seen.instances[3].member })
		assert.same({ "i-a", "i-c" }, { seen.clusters[1].members[1].instance, seen.clusters[2].members[2].instance })
	end)

	it("names the oldest etcd of a cluster, and else what the cluster works as", function()
		local cluster = { id = "1", version = "3.5.0" }
		local function of(...)
			local probes = {}
			for i, version in ipairs { ... } do probes[i] = { cluster_id = "1", version = version } end
			return overview.version({ probes = probes }, cluster)
		end
		assert.same({ "3.5.9", "3.5.0" }, { of("3.5.10", "3.5.9", "3.6.1"), of() })
	end)

	it("has [] and null where nothing is known", function()
		assert.equal('{"clusters":[],"complete":false,"desired":null,"instances":[],"paused":false,"registrations":[],"self":null}\n',
			json_of(facts()))
		assert.equal("a", json.decode(json_of(facts { me = { id = "a" } })).self)
	end)

	it("has an object for each registrar", function()
		assert.same({
			{ changed = false, ok = true, values = { "1", "2" }, wanted = { "1", "2" }, what = "dns", why = "" },
			{ changed = true, ok = true, values = {}, wanted = { "3" }, what = "lb", why = "" },
			{ changed = false, ok = false, values = {}, wanted = {}, what = "register[3]", why = "no answer" },
		}, json.decode(json_of(facts(), REGISTERED)).registrations)
		assert.truthy(json_of(facts(), REGISTERED):find('"values":[],"wanted":["3"]', 1, true))
	end)
end)

describe("overview.text", function()
	it("is a table of the machines and lines for the clusters", function()
		assert.equal([[
INSTANCE  STATE  ADDRESS                PROBE    MEMBER  DETAIL
a (me)    live   127.0.0.2              quorum   ff
b         dead   -                      unknown  -       not probed
-         -      http://127.0.0.9:2380  unknown  -       connecting timed out

cluster f000000000000000: quorum, 2 members, leader ff, version 3.4.23
  MEMBER  NAME  ROLE     HEALTH     VERSION  DB SIZE  RAFT LAG  ALARMS  PEER URLS
  ff      a     leader   healthy    3.4.23   20 kB    0         -       http://127.0.0.2:2380
  10      -     learner  unstarted  -        -        -         -       http://127.0.0.9:2380
]], overview.text(facts(SEEN)))
	end)

	it("names the alarms that etcd has raised, and their members", function()
		local cluster = setmetatable({ alarms = {
			{ alarm = "CORRUPT", member_id = "255" }, { alarm = "CORRUPT" }, { alarm = "NOSPACE", member_id = "7" }, { alarm = "NEW" },
		} }, { __index = SEEN.clusters[1] })
		local f = facts(setmetatable({ clusters = { cluster } }, { __index = SEEN }))
		local text = overview.text(f, nil, nil, problems.of { facts = f })
		for _, line in ipairs {
			"alarm CORRUPT on a (ff), an unspecified member: the member's data differs from the other members', so etcd rejects writes\n  next step: compare",
			"alarm NOSPACE on removed member 7: the member's database exceeded the space quota, so etcd accepts only reads and deletes\n  next step: compact",
			"alarm NEW on an unspecified member: etcd-bootstrap does not know this alarm; see the etcd documentation\n  next step: find",
		} do
			assert.matches("\n" .. line, text, 1, true)
		end
		assert.same({ { alarm = "CORRUPT", member = "ff" }, { alarm = "CORRUPT", member = json.null },
			{ alarm = "NOSPACE", member = "7" }, { alarm = "NEW", member = json.null } },
			json.decode(json_of(f)).clusters[1].alarms)
	end)

	it("says of a cluster without quorum whether that is certain", function()
		local function line(probe)
			return overview.text(facts { clusters = { { id = "255", quorum = false, alarms = {}, members = {} } }, probes = { probe } })
		end
		local seen = { cluster_id = "255", verdict = "no-quorum", peer_url = "http://x:2380" }
		assert.matches("cluster ff: no quorum, 0 members, leader unknown, version unknown", line(seen), 1, true)
		seen.verdict, seen.login = "unknown", true
		assert.matches("cluster ff: quorum unknown, 0 members", line(seen), 1, true)
	end)

	it("says why discovery failed", function()
		local text = overview.text(facts { inventory_why = "static: m.json is cut" })
		assert.equal("discovery failed: static: m.json is cut", text:match "^[^\n]*")
		assert.truthy(text:find("cluster state unknown: discovery failed: static: m.json is cut\n$"))
	end)

	it("says why the instance list may be incomplete, and only then", function()
		local function text(inventory)
			inventory.instances = {}
			return overview.text(facts { inventory = inventory })
		end
		assert.matches("\nthe instance list may be incomplete: zone b is down\n", text { complete = false, why = "zone b is down" })
		assert.matches("may be incomplete: [^\n]*complete = true", text { complete = false })
		assert.not_matches("incomplete", text { complete = true })
	end)

	it("says what is registered, what will be, and what is not known", function()
		assert.truthy(overview.text(facts(), REGISTERED):find([[

dns: 1, 2
lb: nothing (out of date). `etcd-bootstrap finish` or `supervise` will change it to: 3
register[3]: lookup failed: no answer
]], 1, true))
	end)
end)

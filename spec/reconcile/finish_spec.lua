-- finish: what is still to be done for this machine's etcd, by what it and the others answer.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local finish = require "reconcile.finish"

local function url(name) return ("http://127.9.0.%d:2380"):format(name:byte() - 96) end

local function members(names, learner)
	local list = {}
	for name in names:gmatch "%l" do
		table.insert(list, { id = tostring(name:byte() - 96), name = name, peer_urls = { url(name) }, client_urls = {},
			learner = name == learner, started = true })
	end
	return list
end

-- Facts of machine a; verdicts: of each machine, as members of cluster 100 unless more says otherwise.
local function seen(verdicts, listed, more)
	local f = { me = { name = "a", peer_urls = { url "a" } }, probes = {}, data_dir = { state = "member", cluster_id = "100", member_id = "1" },
		inventory_why = "nobody said" }
	for name, verdict in pairs(verdicts) do
		local etcd = facts.is_etcd { verdict = verdict }
		f.probes[name] = { key = name, name = name, peer_url = url(name), verdict = verdict, why = "no route",
			cluster_id = etcd and (more and more[name] or "100") or nil, member_id = etcd and tostring(name:byte() - 96) or nil,
			members = etcd and listed or nil, answer = verdict == "waiting" and { name = name } or nil }
	end
	f.clusters = facts.clusters(f.probes, f.me)
	f.cluster = facts.one_quorum(f.clusters)
	return f
end

-- The same, where the log of machine a holds more than a founding.
local function used(f)
	f.data_dir.used = true
	return f
end

local ABC <const> = members "abc"

local UNSTARTED <const> = members "abc"
for _, member in ipairs(UNSTARTED) do member.started = false end

local cases = {
	{ "fails for a restored member whose peers were replaced before quorum",
		seen({ a = "no-quorum", b = "waiting", c = "waiting" }, UNSTARTED), "fail" },
	{ "waits if that cluster has had quorum", seen({ a = "no-quorum", b = "waiting", c = "waiting" }, ABC), "wait" },
	{ "a voter of a working cluster: done", seen({ a = "quorum", b = "quorum" }, ABC), "start" },
	{ "a learner: promoted", seen({ a = "learner", b = "quorum", c = "quorum" }, members("abc", "a")), "promote" },
	{ "a learner that no voter tells of: waits", seen({ a = "learner" }, members("abc", "a")), "wait" },
	{ "no etcd yet: waits", seen({ a = "refused", b = "quorum" }, ABC), "wait" },
	{ "a founding that waits for its majority", seen({ a = "founding" }, ABC), "wait" },
	{ "a founding that knows nobody yet, its log just begun", seen({ a = "founding" }, {}), "wait" },
	{ "a cluster that waits for its majority", seen({ a = "no-quorum" }, ABC), "wait" },
	{ "a founding whose others are empty: stop it, run again", seen({ a = "founding", b = "waiting", c = "waiting" }, ABC), "fail" },
	{ "a cluster that was used in its first seconds and has lost its majority: not to be stopped",
		used(seen({ a = "founding", b = "waiting", c = "waiting" }, ABC)), "wait" },
	{ "another cluster works beside one that was used in its first seconds: nobody stops it",
		used(seen({ a = "founding", b = "quorum" }, ABC, { b = "200" })), "wait" },
	{ "a founding of which one may still come", seen({ a = "founding", b = "waiting" }, ABC), "wait" },
	{ "removed: stop it, run again", seen({ a = "no-quorum", b = "quorum", c = "quorum" }, members "bc"), "fail" },
	{ "a working cluster that is another: stop it", seen({ a = "founding", b = "quorum" }, members "b", { b = "200" }), "fail" },
	{ "another cluster works while its own elects a leader: nobody stops it", seen({ a = "no-quorum", b = "quorum" }, ABC, { b = "200" }), "wait" },
	{ "a founding whose others are empty, beside two clusters that work",
		seen({ a = "founding", b = "waiting", c = "waiting", d = "quorum", e = "quorum" }, ABC, { d = "200", e = "300" }), "wait" },
}

describe("finish", function()
	for _, case in ipairs(cases) do
		local what, f, action = table.unpack(case)
		it(what, function()
			local plan = finish.decide(f)
			assert.equal(action, plan.action)
			assert.is_nil(plan.exit)
		end)
	end

	-- a calls itself healthy, and its gateway gives no list.
	local function ungated(listed, more)
		local f = seen({ a = "unknown" }, listed)
		local probe = f.probes.a
		probe.healthy, probe.cluster_id, probe.member_id, probe.members = true, "100", "1", listed
		for key, value in pairs(more or {}) do probe[key] = value end
		return finish.decide(f).action
	end

	it("takes health and the peer port's list for enough", function()
		assert.equal("start", ungated(ABC))
		assert.equal("start", ungated(ABC, { member_id = false }), "a list does not tell who answered at a host name; the disk does")
		assert.equal("wait", ungated(ABC, { healthy = false }))
		assert.equal("wait", ungated(members("abc", "a")))
		assert.equal("wait", ungated(ABC, { member_id = "2" }))
		assert.equal("wait", ungated(ABC, { cluster_id = "200" }))
		assert.equal("wait", ungated(members "bc"))
	end)

	it("says that its cluster works without this machine's etcd, and what may keep them apart", function()
		local plan = finish.decide(seen({ a = "no-quorum", b = "quorum", c = "quorum" }, ABC))
		assert.same({ "wait", "local etcd is running but not healthy, although cluster 64 has quorum" }, { plan.action, plan.reason })
		assert.matches("volume snapshot (and only then), stop the service, move DATA_DIR/member away", plan.advice, 1, true)
	end)

	it("says where the other members look for this machine's etcd in vain", function()
		local f = seen({ a = "no-quorum" }, ABC)
		assert.matches("unreachable: b, c$", finish.decide(f).reason)
		f.me = { name = "a", peer_urls = { "https://127.9.0.1:2380" }, addresses = { "127.9.0.1" } }
		f.probes.a.peer_url = f.me.peer_urls[1]
		local plan = finish.decide(f)
		assert.matches("its registered peer URL is http://127.9.0.1:2380, but it now uses https://127.9.0.1:2380", plan.reason, 1, true)
		assert.matches("one node at a time%. If the old addresses are gone, run `etcd%-bootstrap recover", plan.advice)
	end)

	it("says that quorum is lost if this etcd has had it, even while its client port does not respond", function()
		local f = seen({ a = "no-quorum", b = "no-quorum" }, ABC)
		assert.matches("has lost quorum", finish.decide(f, { established = true }).reason)
	end)

	it("says that quorum is lost if the cluster has had it, and too few voters respond to regain it", function()
		for _, f in ipairs { seen({ a = "no-quorum", b = "refused" }, ABC), used(seen({ a = "founding" }, ABC)) } do
			assert.matches("has lost quorum: 2 of its 3 voters must run; unreachable: b, c$", finish.decide(f).reason)
		end
	end)

	for what, f in pairs {
		["a bootstrap"] = seen({ a = "founding" }, UNSTARTED),
		["the first start of a restored cluster"] = used(seen({ a = "no-quorum" }, UNSTARTED)),
		["the election after a majority has restarted"] = used(seen({ a = "no-quorum", b = "no-quorum" }, ABC)),
		["the restart of the only member"] = used(seen({ a = "no-quorum" }, members "a")),
	} do
		it("does not say that quorum is lost during " .. what, function()
			assert.matches("has no quorum yet$", finish.decide(f).reason)
		end)
	end

	it("says why no etcd is seen here", function()
		local function why(f) return finish.decide(f).reason:match "^local etcd is not responding yet: (.*)" end
		assert.equal("connection refused at http://127.9.0.1:2380", why(seen({ a = "refused" }, ABC)))
		assert.equal("no route", why(seen({ a = "unknown" }, ABC)))
		local f = seen({}, ABC)
		assert.equal("nobody said", why(f))
		f.inventory_why = nil
		assert.matches("^this node's address is unknown%. .*etcd%.address", why(f))
	end)

	it("warns of another cluster with quorum, which a person has to look at", function()
		local plan = finish.decide(seen({ a = "no-quorum", b = "quorum" }, ABC, { b = "200" }))
		assert.is_true(plan.warn)
		assert.matches("^if cluster c8 is the right one, .*, stop etcd on this node, move [%w/_]+/member away and restart the service$", plan.advice)
	end)

	it("says that run still waits beside it", function()
		local f = seen({ a = "waiting", b = "waiting" }, ABC)
		f.probes.a.why = ""
		assert.matches("^local etcd is not responding yet: etcd%-bootstrap has not started etcd yet", finish.decide(f).reason)
	end)
end)

-- Registered peer URLs at which a member no longer responds, and who may update them.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local stale_urls = require "facts.stale_urls"
local steady = require "policies.steady"
local supervised = require "reconcile.supervised"

local OLD = "http://127.0.7.1:7001"

-- What `me` sees of a cluster in which a is registered at `url`.
local function facts(me, voters, url, change)
	local f, members = build.facts(me, "abcd"), build.members(voters, { a = { peer_urls = { url } } })
	f.desired, f.me.addresses, f.inventory.resolved = 4, { build.address(me) }, { localhost = { "127.0.0.1" }, ["a.test"] = { "127.0.7.1" } }
	if voters:find(me) then f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id(me) } end
	for name in voters:gmatch "." do f.probes["i-" .. name] = build.etcd(name, "quorum", members) end
	if change then change(f) end
	return conclude.facts(f)
end

local function close_peer_port(f) f.probes["i-a"].cluster_version = nil end

local function serve_old_url(f)
	f.probes[OLD] = build.with(build.etcd("a", "quorum", f.probes["i-a"].members), { key = OLD, peer_url = OLD })
end

describe("a stale peer URL", function()
	for voters, advice in pairs { a = "etcd-bootstrap finish", ab = "etcdctl member update 65 --peer-urls=" .. build.url "a", abc = "restart etcd" } do
		it(("among %d voters is reported with a remedy, and stops a join only if no URL works"):format(#voters), function()
			for _, me in ipairs { "a", "d" } do assert.matches(advice, stale_urls.of(facts(me, voters, OLD), {})[1].advice, 1, true) end
			assert.equal(#voters == 1 and "wait" or "add", steady.decide(facts("d", voters, OLD)).action)
		end)
	end

	it("is left to etcdctl if the data is hidden, because then no restart or supervisor updates it", function()
		local function hide(f) f.data_dir = { state = "hidden" } end
		for _, voters in ipairs { "a", "ab", "abc" } do
			for _, me in ipairs { "a", "d" } do
				local advice = stale_urls.of(facts(me, voters, OLD, hide), {})[1].advice
				assert.equal(("ETCDCTL_API=3 ETCDCTL_ENDPOINTS=http://%s:2379 etcdctl member update 65 --peer-urls=%s")
					:format(build.address "a", build.url "a"), advice:match "`(.-)`")
			end
		end
	end)

	it("has advice for a node whose data may be hidden, on a node whose data is not", function()
		assert.matches("data_dir = false, instead .*etcdctl member update", stale_urls.of(facts("b", "abc", OLD), {})[1].advice)
		assert.not_matches("etcdctl", stale_urls.of(facts("a", "abc", OLD), {})[1].advice)
	end)

	it("refers a script, which has no credentials for etcdctl, to the command `status`", function()
		assert.matches("`etcd%-bootstrap status` prints$", stale_urls.of(facts("d", "ab", OLD))[1].advice)
	end)

	it("is reported for a packaged etcd whose peer port is closed", function()
		assert.matches("stop etcd on i%-a", stale_urls.of(facts("d", "a", "http://localhost:2380", close_peer_port))[1].advice)
	end)

	it("is not reported for a host name, a URL that works, or if no peer port can be reached", function()
		assert.same({}, stale_urls.of(facts("d", "a", "http://a.test:2380")))
		assert.same({}, stale_urls.of(facts("d", "a", OLD, serve_old_url)))
		assert.same({}, stale_urls.of(facts("d", "a", OLD, close_peer_port)))
	end)

	it("is updated by a supervisor only for a sole voter that listens at the new one and is no possible copy", function()
		local function action(f, copy) return supervised.propose({}, f, { unverified = copy }).action end
		assert.equal("update", action(facts("a", "a", OLD)))
		assert.equal("start", action(facts("a", "a", OLD), true))
		assert.equal("start", action(facts("a", "ab", OLD)))
		assert.equal("start", action(facts("a", "a", OLD, close_peer_port)))
		assert.equal("start", action(facts("a", "a", OLD, function(f) f.me.uncovered = "wrong certificate" end)))
	end)
end)

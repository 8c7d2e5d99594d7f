-- Who this machine is: as the provider says, else as remembered, else as its disk and its interfaces tell.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local me = require "spec.support.fresh"("reconcile.observe.local_node",
	{ ["reconcile.observe.discovery"] = { last = function(run) return run.listed end } })
local net = require "core.net"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

local POLICY <const> = { etcd = {
	address = "private_v4", scheme = "http", peer_scheme = "http", client_port = 2379, peer_port = 2380, token = "t", extra = {},
} }

local function known(more)
	return build.with({ id = "i-a", name = "a", address = "127.0.7.1", on_interface = true, peer_urls = { build.url "a" },
		client_urls = { build.client "a" } }, more)
end

local function a_run(remembered, last)
	return { policy = POLICY, state = { recall = function(_, key) return key == "me" and remembered or nil end },
		listed = last, place = { database = "/nonexistent" } }
end

local function disk(state, more)
	return build.with({ state = state, member_id = build.id "a", cluster_id = build.CLUSTER }, more)
end

describe("me.remembered", function()
	it("is nobody on a copied disk, whose address another machine has", function()
		assert.equal("a", me.remembered(a_run(known()), disk "member").name)
		assert.is_nil(me.remembered(a_run(known { address = "192.0.2.7" }), disk "member"))
		assert.is_nil(me.remembered(a_run(nil), disk "member"))
	end)

	it("has the schemes and ports that the policy has now", function()
		local run = a_run(known())
		run.policy = { etcd = { scheme = "http", peer_scheme = "https", client_port = 2479, peer_port = 2380 } }
		local mine = me.remembered(run, disk "member")
		assert.same({ { "https://127.0.7.1:2380" }, { "http://127.0.7.1:2479" } }, { mine.peer_urls, mine.client_urls })
	end)

	it("is not believed on an empty disk without a claim, where the address cannot be checked", function()
		local run = a_run(known { address = "192.0.2.7", on_interface = false })
		assert.equal("a", me.remembered(run, disk "member").name)
		assert.equal("a", me.remembered(run, disk("empty", { claim = {} })).name)
		assert.is_nil(me.remembered(run, disk "empty"))
	end)
end)

describe("me.of", function()
	local interfaces = net.interfaces
	before_each(function() net.interfaces = function() return { "127.0.0.1", "fe80::1", "192.0.2.9", "192.0.2.10" } end end)
	after_each(function() net.interfaces = interfaces end)

	it("is what the provider says, and while that is silent what it said before", function()
		local list = build.inventory("b", "abc")
		assert.equal("b", me.of(a_run(known()), list, disk "member").name)
		assert.equal("b", me.of(a_run(known(), list), nil, disk "member").name)
		assert.equal("a", me.of(a_run(known()), nil, disk "member").name)
	end)

	it("has the address of the running etcd's launch, unless that was on another node", function()
		local here, list = scratch.new(), build.inventory("a", "abc")
		finally(function() here:remove() end)
		list.instances[1].addresses = {}
		local function address(host, data)
			local state <close> = assert(states.open(here.dir))
			state:remember("me", known { address = host })
			state:remember("launch", { argv = { "etcd" }, programs = {}, ca = {}, env = {
				ETCD_ADVERTISE_CLIENT_URLS = net.join("http", host, 2379),
				ETCD_INITIAL_ADVERTISE_PEER_URLS = net.join("http", host, 2380),
			} })
			assert(state:save())
			return me.of({ policy = POLICY, state = state, thorough = true }, list, disk("member", data)).address
		end
		assert.equal("192.0.2.9", address("192.0.2.9", { locked = true }))
		assert.is_nil(address("192.0.2.9", { locked = false }))
		assert.is_nil(address("192.0.2.7", { locked = true }))
	end)

	it("keeps a member's address while the provider lists none, unless the node or the policy has changed", function()
		local list = build.inventory("a", "abc")
		list.instances[1].addresses = {}
		local function address(state, more)
			return me.of(a_run(build.with(known { wanted = "private_v4" }, more)), list, disk(state)).address
		end
		assert.equal("127.0.7.1", address "member")
		assert.is_nil(address "empty")
		for key, value in pairs { wanted = "public_v4", id = "i-b", address = "192.0.2.7" } do
			assert.is_nil(address("member", { [key] = value }), key)
		end
	end)

	it("has the name that the policy gives, where nobody else knows it", function()
		local run = a_run(nil)
		assert.equal("id-65", me.of(run, nil, disk "member").name)
		run.policy = { etcd = build.with({ name = "set" }, POLICY.etcd) }
		assert.equal("set", me.of(run, nil, disk "member").name)
	end)

	it("says what is wrong with what the provider says, and is somebody all the same", function()
		local list = build.inventory("b", "abc")
		list.instances[2].name = "b,c"
		local mine, why = me.of(a_run(known()), list, disk "member")
		assert.equal("a", mine.name)
		assert.truthy(why:find("b,c", 1, true))
	end)

	it("is not whom the provider names, where etcd could not listen and could before", function()
		local list, data = build.inventory("b", "abc"), disk "member"
		list.instances[2].addresses.private_v4 = "192.0.2.77"
		local mine, why = me.of(a_run(known()), list, data)
		assert.equal("a", mine.name)
		assert.matches("identifies this node as i%-b at 192%.0%.2%.77, which is not a local address", why)
		local function believed(run, on) assert.equal("b", (me.of(run, list, on or data).name)) end
		believed(a_run(known { on_interface = false }))
		believed(a_run(known { address = "192.0.2.8" }))
		believed(a_run(known()), disk "empty")
		local run = a_run(known())
		run.policy = build.with(POLICY, { etcd = build.with(POLICY.etcd, { listen = "any" }) })
		believed(run)
	end)

	it("is what the log's founding list tells, where nothing is remembered", function()
		local founders = build.founders "abc"
		for i, founder in ipairs(founders) do founder.id = tostring(100 + i) end
		local mine = me.of(a_run(), nil, disk("member", { founders = founders, member_id = "102" }))
		assert.same({ "b", build.address "b", { build.url "b" } }, { mine.name, mine.address, mine.peer_urls })
		assert.same({ ("http://%s:2379"):format(build.address "b") }, mine.client_urls)
		founders[2].name = "b=c"
		assert.equal("id-66", me.of(a_run(), nil, disk("member", { founders = founders, member_id = "102" })).name)
	end)

	it("has its member's address in the database, whichever interface comes first", function()
		local members = stub(require "etcd.storage.database", "members",
			{ { id = "255", peer_urls = { "http://192.0.2.20:2380" } }, { id = "7", peer_urls = { "http://192.0.2.9:2380" } } })
		finally(function() members:revert() end)
		net.interfaces = function() return { "192.0.2.9", "192.0.2.20" } end
		assert.same({ "http://192.0.2.20:2379" }, me.of(a_run(), nil, disk("member", { member_id = "255" })).client_urls)
	end)

	it("has the first address that others could reach, where the log tells none", function()
		local mine = me.of(a_run(), nil, disk("member", { member_id = "255" }))
		assert.same({ "id-ff", "192.0.2.9" }, { mine.name, mine.address })
		assert.same({ { "http://192.0.2.9:2380" }, { "http://192.0.2.9:2379" } }, { mine.peer_urls, mine.client_urls })
		net.interfaces = function() return nil end
		assert.same({}, me.of(a_run(), nil, disk "member").peer_urls)
	end)

	it("is nobody with an empty disk that knows nothing", function()
		local mine = me.of(a_run(), nil, disk "empty")
		assert.same({ nil, {} }, { mine.name, mine.peer_urls })
		assert.is_nil(mine.address)
	end)
end)

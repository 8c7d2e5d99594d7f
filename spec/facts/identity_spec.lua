-- Addresses are compared as parsed and printed in one way, whoever wrote them: the provider, the
-- policy, etcd.  A machine is at each of its addresses.
-- SPDX-License-Identifier: MIT
local identity = require "facts.identity"
local alive = require "facts.liveness"
local inventory = require "sdk.inventory"
local net = require "core.net"

local function policy(etcd)
	local set = { name = nil, token = "t", scheme = "https", peer_scheme = "http", client_port = 23790, peer_port = 23800,
		address = "private_v4", tls = {}, extra = {} }
	for key, value in pairs(etcd or {}) do set[key] = value end
	return { etcd = set }
end

local function derived(etcd, ...)
	local list = { ... }
	local inv, why = inventory { self = list[1].id, instances = list }
	if not inv then return nil, why end
	local p = policy(etcd)
	local ok, problem = identity.derive(p, inv)
	return ok and inv, problem, p
end

describe("an address", function()
	local spellings = {
		{ "private_v6", { private_v6 = "FD00:0:0:0:0:0:0:0A" }, "http://[fd00::a]:23800", "https://[fd00::a]:23790" },
		{ "private_v6", { private_v6 = "fd00::192.0.2.1" }, "http://[fd00::c000:201]:23800", "https://[fd00::c000:201]:23790" },
		{ "private_v4", { private_v4 = "::ffff:10.0.0.1" }, "http://10.0.0.1:23800", "https://10.0.0.1:23790" },
		{ "hostname", { hostname = "Node-1.Example" }, "http://node-1.example:23800", "https://node-1.example:23790" },
		{ "fd00::/8", { private_v4 = "10.0.0.1", public_v6 = "2001:DB8::1", private_v6 = "FD00::1" },
			"http://[fd00::1]:23800", "https://[fd00::1]:23790" },
		{ "2001:db8::/32", { private_v4 = "10.0.0.1", public_v6 = "2001:DB8::1", private_v6 = "FD00::1" },
			"http://[2001:db8::1]:23800", "https://[2001:db8::1]:23790" },
		{ function(i) return i.addresses.public_v4 end, { private_v4 = "10.0.0.1", public_v4 = "192.0.2.7" },
			"http://192.0.2.7:23800", "https://192.0.2.7:23790" },
	}
	for _, case in ipairs(spellings) do
		it("is printed as " .. case[3], function()
			local inv, why, p = derived({ address = case[1] }, { id = "a", addresses = case[2] })
			assert.truthy(inv, why)
			assert.same({ case[3], case[4] }, { inv.instances[1].peer_url, inv.instances[1].client_url })
			local me = assert(identity.me(p, inv))
			assert.same({ { case[3] }, { case[4] } }, { me.peer_urls, me.client_urls })
		end)
	end

	it("of two machines is one address, however they are written", function()
		local _, why = derived({ address = "private_v6" }, { id = "a", addresses = { private_v6 = "fd00::1" } },
			{ id = "b", addresses = { private_v6 = "FD00:0::0:1" } })
		assert.equal("instances a and b have the same address, fd00::1; each running instance needs its own address", why)
		_, why = derived({ address = "hostname" }, { id = "a", addresses = { hostname = "n" } }, { id = "b", addresses = { hostname = "N" } })
		assert.equal("instances a and b have the same address, n; each running instance needs its own address", why)
	end)

	it("that is no host name is refused where the provider tells it", function()
		for _, name in ipairs { "a b", "a/b", "a:1", "u@a", "", "127.1" } do
			local inv, why = inventory { self = "a", instances = { { id = "a", addresses = { hostname = name } } } }
			assert.is_nil(inv, name)
			assert.truthy(why:find("addresses: hostname: expected a host name", 1, true), why)
		end
	end)
end)

describe("a machine with several addresses", function()
	local inv = assert(derived({ address = "private_v6" },
		{ id = "a", addresses = { private_v4 = "10.0.0.1", private_v6 = "fd00::1" } },
		{ id = "b", addresses = { private_v4 = "10.0.0.2", private_v6 = "fd00::2", public_v6 = "2001:DB8::2", hostname = "B.example" } }))
	inv.complete, inv.gone, inv.read, inv.same_since = true, "dead", 100, 0

	local function member(url, name)
		return { id = "7", name = name or "", peer_urls = { assert(net.url(url)).url }, client_urls = {}, learner = false, started = false }
	end

	for _, url in ipairs { "http://10.0.0.2:2380", "http://[FD00:0:0:0:0:0:0:2]:99", "https://[2001:db8::2]:2380", "http://b.EXAMPLE:2380" } do
		it("is where its member is, at " .. url, function()
			local m = member(url)
			alive.match(inv, { members = { m } })
			assert.equal("b", m.instance)
			assert.is_nil(alive.dead(m, inv))
			assert.is_nil(alive.dead(member(url, "renamed"), inv))
		end)
	end

	it("is not where another is", function()
		local m = member "http://10.0.0.3:2380"
		alive.match(inv, { members = { m } })
		assert.is_nil(m.instance)
		assert.equal("absence", alive.dead(m, inv))
	end)
end)

describe("a setting that is a function", function()
	local ADDRESSES <const> = { private_v4 = "10.0.0.1" }

	it("is named with its place where it gives nothing usable", function()
		for _, wrong in ipairs { "a b", 7 } do
			local _, why = derived({ address = function() return wrong end }, { id = "a", addresses = ADDRESSES })
			assert.truthy(why:find("^etcd.address %(.*identity_spec.lua:%d+%): .* an IP address or host name for instance a"), why)
		end
		local _, why = derived({ name = "a b=" }, { id = "a", addresses = ADDRESSES })
		assert.truthy(why:find("correct the policy key etcd.name$"), why)
		_, why = derived({ name = function() end }, { id = "a", addresses = ADDRESSES })
		assert.truthy(why:find("invalid member name: .*got nothing"), why)
	end)

	it("must give a token", function()
		local inv = assert(derived({ address = "private_v4" }, { id = "a", addresses = ADDRESSES }))
		local function refusal(token) return select(2, identity.me(policy { address = "private_v4", token = token }, inv)) end
		assert.truthy(refusal(function() end):find("etcd.token (", 1, true))
		assert.truthy(refusal(function() error "no tag" end):find("no tag", 1, true))
	end)

	it("says nothing yet where the machines are not known", function()
		assert.same({ name = "n", token = "t", peer_urls = {}, client_urls = {} }, identity.me(policy { name = "n" }))
		local function unknown() end
		assert.same({ token = "", peer_urls = {}, client_urls = {} }, identity.me(policy { name = unknown, token = unknown }))
	end)
end)

describe("identity.listen", function()
	it("is at every address where this machine's is a host name, which etcd does not listen at", function()
		local peers, clients = identity.listen(policy(), { me = { address = "n.example" } })
		assert.same({ { "http://0.0.0.0:23800" }, { "https://0.0.0.0:23790" } }, { peers, clients })
	end)
end)

describe("identity.is_local", function()
	it("knows each address of this machine, and no other", function()
		for _, address in ipairs(assert(net.interfaces())) do assert.is_true(identity.is_local(address), address) end
		assert.is_true(identity.is_local "127.0.7.1")
		assert.is_false(identity.is_local "192.0.2.1")
		assert.is_false(identity.is_local(nil))
	end)
end)

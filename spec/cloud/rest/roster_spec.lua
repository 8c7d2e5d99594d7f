-- The list of machines that is made of a cloud's answers, and what keeps it from being complete.
-- SPDX-License-Identifier: MIT
local roster = require "cloud.rest.roster"

local MACHINE <const> = { id = "id", name = "name", private_v4 = "ip", tags = "tags", launched = "born", state = "state" }

-- A table of a provider, and what was seen in a look, each with more fields.
local function given(more)
	local o = { what = "spec", machine = MACHINE, states = { on = "live", off = "unknown" } }
	for key, value in pairs(more or {}) do o[key] = value end
	return o
end
local function seen(more)
	local s = { here = {}, also = {}, missing = {} }
	for key, value in pairs(more or {}) do s[key] = value end
	return s
end
local function item(id, more)
	local one = { id = id, name = "n" .. id, ip = "10.0.0." .. id, state = "on" }
	for key, value in pairs(more or {}) do one[key] = value end
	return one
end

local function states(list)
	local words = {}
	for i, one in ipairs(list.instances) do words[i] = one.id .. " " .. one.state end
	return table.concat(words, ", ")
end

describe("cloud.rest.roster", function()
	it("has what is said of a machine, in whichever form", function()
		local function one(more) return assert(roster.of(given(), { item(1, more) }, nil, seen())).instances[1] end
		assert.same({ id = "1", name = "n1", addresses = { private_v4 = "10.0.0.1" }, launched = 0, tags = {}, state = "live" }, one())
		assert.same({ etcd = "", prod = "" }, one { tags = { "etcd", "prod" } }.tags)
		assert.same({ role = "etcd", n = "7" }, one { tags = { role = "etcd", n = 7, deep = {} } }.tags)
		assert.equal(1767323045, one { born = 1767323045 }.launched)
		assert.equal(1767323045, one { born = "2026-01-02T03:04:05Z" }.launched)
		assert.equal("unknown", one { state = "melting" }.state)
		assert.equal("1", one({ name = "" }).name)
	end)

	it("lists who is not selected only where somebody asks for it, as one that leaves", function()
		local all = { item(1), item(2), item(3), item(4, { state = "off" }) }
		local list = assert(roster.of(given { select = { tag = "etcd" }, gone = "dead" }, { item(1) }, all,
			seen { self = "10.0.0.3", missing = { { name = "n1" }, { name = "n2" }, { name = "x", peer_urls = { "http://10.0.0.4:2380" } },
				{ name = "gone" }, { name = "away" } } }))
		assert.same({ "1 live, 2 leaving, 3 leaving, 4 leaving", "3", { "away", "gone" } }, { states(list), list.self, list.forgotten })
		assert.equal("does not match the provider's filter (tag: etcd)", list.instances[2].why)
	end)

	for what, case in pairs {
		["its name"] = { { name = "etcd-a" }, true }, ["its id"] = { { name = "abc123" }, true }, ["its id in a name"] = { { name = "prod-abc123.2" }, true },
		["its address, written otherwise"] = { { name = "x", peer_urls = { "http://[fd00:0:0::1]:2380" } }, true },
		["its host name"] = { { name = "x", peer_urls = { "http://a.example:2380" } }, true },
		["a part of its id"] = { { name = "prod-abc1234" }, false }, ["another address"] = { { name = "x", peer_urls = { "http://[fd00::2]:2380" } }, false },
		["another host name"] = { { name = "x", peer_urls = { "http://b.example:2380" } }, false },
	} do
		it(("%s a member's machine by %s"):format(case[2] and "knows" or "does not know", what), function()
			local one = { id = "abc123", name = "etcd-a", ip = "fd00::1", host = "a.example" }
			local o = given { gone = "dead", select = {}, machine = { id = "id", name = "name", private_v6 = "ip", hostname = "host" } }
			local list = assert(roster.of(o, {}, { one }, seen { missing = { case[1] } }))
			assert.same({ case[2] and 1 or 0, case[2] and {} or { case[1].name } }, { #list.instances, list.forgotten })
		end)
	end

	it("does not know a member's machine by the address that this machine has now", function()
		local missing = { { name = "gone", peer_urls = { "http://10.0.0.1:2380" } }, { name = "n2", peer_urls = { "http://10.0.0.2:2380" } } }
		local function forgotten(mine)
			return roster.of(given { gone = "dead" }, { item(1), item(2) }, nil, seen { self = mine, missing = missing }).forgotten
		end
		assert.same({ "gone" }, forgotten "1")
		assert.same({}, forgotten "2")
	end)

	it("is this machine, and not one of another network that has its name or address", function()
		local other = item(9, { name = "n1", ip = "10.0.0.1" })
		for _, mine in ipairs { "1", "n1", "10.0.0.1" } do
			local list = assert(roster.of(given { select = {}, gone = "dead" }, { item(1) }, { item(1), other },
				seen { self = mine, missing = { { name = "gone", peer_urls = { "http://10.0.0.1:2380" } } } }))
			assert.same({ "1", "1 live, 9 leaving", {} }, { list.self, states(list), list.forgotten })
		end
	end)

	it("is not complete where the list of all machines lacks one that was selected", function()
		local function look(all)
			local list = assert(roster.of(given { select = {}, gone = "dead" }, { item(1), item(2) }, all, seen { missing = { { name = "gone" } } }))
			return { list.complete, list.why }
		end
		assert.same({ true }, look { item(1), item(2), item(3) })
		assert.same({ false, "two API responses disagree on whether instance n2 exists, which is usually temporary" }, look { item(1), item(3) })
		assert.same({ false, "two API responses disagree on whether instance n1 exists, which is usually temporary" }, look {})
	end)

	it("takes no short number in a member's name for a machine's id", function()
		assert.same({ "etcd-12345" }, roster.of(given { gone = "dead" }, { item(12345) }, nil, seen { missing = { { name = "etcd-12345" } } }).forgotten)
	end)

	it("says how many there should be, and how long the list lags behind", function()
		local list = assert(roster.of(given { desired = function(also) return also.size end }, { item(1) }, nil, seen { also = { size = 3.0 } }))
		assert.same({ 3, 15, "spec", true, "unknown" }, { list.desired, list.lag, list.source, list.complete, list.gone })
		list = assert(roster.of(given { desired = 5, lag = 60 }, { item(1) }, nil, seen()))
		assert.same({ 5, 60 }, { list.desired, list.lag })
	end)

	it("forgets nobody whom it has not looked for", function()
		local missing = seen { missing = { { name = "gone" } } }
		assert.is_nil(roster.of(given { select = { tag = "etcd" }, gone = "dead" }, { item(1) }, nil, missing).forgotten)
		assert.is_nil(roster.of(given(), { item(1) }, nil, missing).forgotten)
		assert.same({ "gone" }, roster.of(given { gone = "dead" }, { item(1) }, nil, missing).forgotten)
	end)

	it("is not complete where one has no address yet, or is not there yet", function()
		local function why(o, items, doubt) return roster.of(given(o), items, nil, seen(), doubt).why end
		assert.is_nil(why({}, { item(1) }))
		assert.equal("instance n1 has no address yet", why({}, { item(1, { ip = "" }) }))
		assert.is_nil(why({}, { item(1, { ip = "", state = "off" }) }))
		assert.equal("instance n2 is in the instance group but the API does not list it yet", why({ expected = function() return { "n1", "n2" } end }, { item(1) }))
		assert.equal("it is cut", why({}, { item(1) }, "it is cut"))
		assert.equal("a zone is silent", why({ doubt = function() return "a zone is silent" end }, { item(1) }))
		assert.is_false(roster.of(given(), { item(1, { ip = "" }) }, nil, seen()).complete)
	end)

	it("joins what is said twice of a machine, and refuses one id for two", function()
		local twice = given { machine = { id = "id", private_v4 = "ip", private_v6 = "ip6" } }
		local list = assert(roster.of(twice, { item(1), { id = 1, ip6 = "fd00::1" } }, nil, seen()))
		assert.same({ 1, { private_v4 = "10.0.0.1", private_v6 = "fd00::1" } }, { #list.instances, list.instances[1].addresses })
		assert.same({ nil, "the API returned a duplicate instance ID 1 (addresses 10.0.0.1 and 10.0.0.9); each instance needs a unique ID" },
			{ roster.of(twice, { item(1), item(1, { ip = "10.0.0.9" }) }, nil, seen()) })
		assert.same({ nil, "the API returned an instance without an ID or name; in a custom provider, check the JSON paths `machine.id` and `machine.name`" },
			{ roster.of(twice, { {} }, nil, seen()) })
	end)

	it("knows whether all have to be asked for", function()
		assert.is_false(roster.lacks(given(), { item(1) }, seen { self = "n1" }))
		assert.is_true(roster.lacks(given(), { item(1) }, seen { self = "n2" }))
		assert.is_false(roster.lacks(given(), { item(1) }, seen()))
		local function expected() return { "n2" } end
		assert.is_true(roster.lacks(given { expected = expected }, { item(1) }, seen { self = "n1" }))
		assert.is_false(roster.lacks(given { expected = expected }, { item(1), item(2) }, seen { self = "n1" }))
		assert.is_false(roster.lacks(given(), { {} }, seen { self = "n1" })) -- what is wrong with the list is told later
	end)

	it("finds a stopped instance without an address by a short ID or name inside the member name", function()
		local missing = { { name = "etcd-7" }, { name = "etcd-n7" }, { name = "etcd-n70" } }
		local list = assert(roster.of(given { gone = "dead" }, { item(7, { ip = "", state = "off" }) }, nil, seen { missing = missing }))
		assert.same({ "etcd-n70" }, list.forgotten)
	end)
end)

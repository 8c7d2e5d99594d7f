-- Lists of machines: what is taken, what is refused and why.
-- SPDX-License-Identifier: MIT
local inventory = require "sdk.inventory"

describe("inventory", function()
	local function instance(t)
		return inventory { self = "a", instances = { { id = "a", address = "127.0.0.2" }, t } }
	end

	it("sorts by id and fills in what is absent", function()
		local inv = assert(inventory { self = "b", instances = { { address = "127.0.0.3", id = "b" }, { address = "127.0.0.2" } } })
		assert.same({ "127.0.0.2", "b" }, { inv.instances[1].id, inv.instances[2].id })
		assert.same({
			id = "127.0.0.2", name = "127.0.0.2", addresses = { private_v4 = "127.0.0.2" }, zone = "", region = "",
			launched = 0, since = 0, tags = {}, state = "live",
		}, inv.instances[1])
		assert.same({ false, "unknown", 0 }, { inv.complete, inv.gone, inv.lag })
	end)

	it("puts an address where its family belongs, canonical", function()
		assert.same({ private_v6 = "fd00::1" }, assert(instance { id = "b", address = "FD00:0::1" }).instances[2].addresses)
	end)

	it("lets instances share their other addresses, and finds this node by one that is not shared", function()
		local function with_self(self)
			return inventory { self = self, instances = {
				{ id = "a", address = "10.0.0.1", other_addresses = { private_v4 = { "10.0.0.100" } } },
				{ id = "b", address = "10.0.0.2", other_addresses = { private_v4 = { "10.0.0.100" }, private_v6 = { "FD00:0::2" } } },
			} }
		end
		assert.equal("b", assert(with_self "fd00::2").self)
		assert.is_nil((with_self "10.0.0.100"))
	end)

	local wrong = {
		{ { id = "b", other_addresses = { private_v4 = "10.0.0.1" } }, "other_addresses: private_v4: expected a list of IP" },
		{ { id = "b", other_addresses = { private_v4 = { "10.0.0.1", "b" } } }, '"b" as item 2' },
		{ { id = "b", state = "runing" }, "b: state: expected one of .*, got \"runing\"" },
		{ { id = "b", state = "lve" }, "did you mean live%?" },
		{ { id = "a" }, "two instances have the id \"a\"" },
		{ { id = "b", name = "a" }, "instances a and b have the same name" },
		{ { id = "b", address = "127.0.0.2" }, "instances a and b have the same address, 127.0.0.2" },
		{ { id = "b", addresses = { public_v4 = "127.0.0.2" } }, "the same address" },
		{ { id = "b", address = "host.example" }, "b: address: expected an IP address .*" },
		{ { id = "b", adress = "127.0.0.3" }, "b: unknown key adress; did you mean address" },
		{ { zone = "z" }, "needs an `id`, `name` or `address` field" },
		{ { id = "b", since = "yesterday" }, "since: expected a Unix time, in seconds" },
		{ { id = "b", since = 1766289216000 }, "b: since: expected a Unix time, in seconds, got 1766289216000" },
		{ { id = "b", launched = 1766289216000000000 }, "b: launched: expected a Unix time, in seconds" },
		{ { id = "b", addresses = { lan = "127.0.0.3" } }, "b: addresses: unknown key lan" },
		{ { id = "b", addresses = { hostname = "a b" } }, "b: addresses: hostname: expected a host name" },
		{ { id = "b", addresses = { hostname = "" } }, "b: addresses: hostname: expected a host name" },
		{ { id = 7 }, "id: expected a string" }, { { id = "b", tags = { role = {} } }, "b: tags: expected a table such as" },
		{ { id = "b", tags = { "x" } }, "tags: expected a table such as" },
		{ { id = "b\n" }, "control characters" }, { { id = "b", why = "a\nb" }, "b: why: expected a single%-line string" },
	}
	for i, case in ipairs(wrong) do
		it(("is none with a wrong instance (%d)"):format(i), function()
			local inv, why, code = instance(case[1])
			assert.is_nil(inv)
			assert.equal("parse", code)
			assert.truthy(why:find(case[2]), why)
		end)
	end

	it("knows this machine by its address as well, unless that is a dead one's", function()
		local list = { { id = "a", address = "127.0.0.2" }, { id = "b", address = "127.0.0.3" }, { id = "c", address = "127.0.0.4", state = "dead" } }
		assert.equal("b", assert(inventory { self = "127.0.0.3", instances = list }).self)
		for _, self in ipairs { "127.0.0.4", "127.0.0.5", "none" } do
			local _, why = inventory { self = self, instances = list }
			assert.matches("is not in the instance list %(a, b, c%)", why)
		end
	end)

	it("is none without a list of machines", function()
		assert.same({ nil, "the provider's result has an invalid field `instances`: expected a table, got nothing", "parse" }, { inventory { self = "a" } })
		assert.matches("instances: entry 2 is nil", (select(2, inventory { self = "a", instances = { { id = "a" }, [3] = { id = "b" } } })))
		assert.error_matches(function() inventory(nil) end, "inventory: expected a table, as in inventory { instances")
	end)

	it("is none where a function returned something else", function()
		for _, value in ipairs { {}, { complete = true }, 7, "x" } do
			local inv, why = inventory.read(value)
			assert.is_nil(inv)
			assert.matches("^expected a result such as inventory {", why)
		end
	end)

	it("lets the dead share a name and an address with the living", function()
		assert(instance { id = "b", name = "a", address = "127.0.0.2", state = "dead" })
	end)

	describe("with a machine that is none of the others, but may be a member's,", function()
		local function with(self, ...)
			return inventory { self = self, instances = { { id = "a", address = "127.0.0.2" }, { id = "b", address = "127.0.0.3", state = "unknown" }, ... } }
		end
		local function outside(t)
			t.state, t.why = "leaving", "has no tag role"
			return t
		end

		it("leaves a name and an address that are used twice to the others", function()
			local inv = assert(with("a", outside { id = "7", name = "b", addresses = { private_v4 = "127.0.0.3", private_v6 = "fd00::7" } },
				outside { id = "8", name = "b", address = "127.0.0.8" }))
			assert.same({ "7", { private_v6 = "fd00::7" } }, { inv.instances[1].name, inv.instances[1].addresses })
			assert.same({ "8", { private_v4 = "127.0.0.8" } }, { inv.instances[2].name, inv.instances[2].addresses })
			assert.same({ "b", { private_v4 = "127.0.0.3" } }, { inv.instances[4].name, inv.instances[4].addresses })
		end)

		it("is refused where that one is this machine, or this machine is not known yet", function()
			for _, self in ipairs { "7", "127.0.0.2" } do
				local _, why = with(self, outside { id = "7", address = "127.0.0.3" })
				assert.truthy(why:find("have the same address, 127.0.0.3", 1, true), why)
			end
		end)
	end)

	it("has host names, and names of machines that the provider has forgotten", function()
		local inv = assert(inventory { self = "a", instances = { { id = "a", addresses = { hostname = "a.test" } } }, forgotten = { "b", "c" } })
		assert.same({ { hostname = "a.test" }, { "b", "c" } }, { inv.instances[1].addresses, inv.forgotten })
		for _, forgotten in ipairs { { "b", x = "c" }, { "b\n" }, { 7 } } do
			assert.matches("field `forgotten`: expected a list of names", (select(2, inventory { self = "a", instances = { { id = "a" } }, forgotten = forgotten })))
		end
	end)

	it("gives a standby its ID, and lets the next list lack it", function()
		local function make(self) return inventory { self = self, complete = true, instances = { { id = "a" } } } end
		for _, case in ipairs { { "a", "a", 1 }, { "b", "b", 2 }, { nil, "standby", 2 } } do
			local own = inventory.own(case[1], { standby = true })
			assert.equal(case[1], own)
			local made = assert(make(own))
			assert.same({ case[2], case[3], 1 }, { made.self, #made.instances, inventory.count(made.instances) })
		end
		assert.equal("conflict", select(3, make "b"))
		inventory.own("b", { standby = true })
		assert.equal("conflict", select(3, make(inventory.own("b", {}))))
	end)

	it("lets every list of a standby's discovery lack it, and none afterwards", function()
		local function make() return inventory { self = "b", complete = true, instances = { { id = "a" } } } end
		do
			local _ <close> = require "script.standby".discovery()
			inventory.own("b", { standby = true })
			assert.same({ "b", "b" }, { assert(make()).self, assert(make()).self })
		end
		assert.equal("conflict", select(3, make()))
	end)

	it("need not have this machine where it is a part of another", function()
		assert.same({ "a", false }, { inventory.own("a", { part = true }), inventory.own(nil, { part = true }) })
		assert.is_nil(inventory.own(nil, {}))
		assert.is_nil(inventory.own(nil))
		local part = assert(inventory { self = false, instances = { { id = "a" } } })
		assert.is_nil(part.self)
		assert.matches("self = false.*must list this node", (select(2, inventory.read { self = false, instances = { { id = "a" } } })))
	end)

	it("does not take i-1 for i-12, nor 10.0.2.15 for 10.0.2.150", function()
		assert(inventory { self = "i-1", instances = {
			{ id = "i-1", address = "10.0.2.15" }, { id = "i-12", address = "10.0.2.150" },
		} })
	end)

	it("wants this machine in the list", function()
		local _, why = inventory { self = "z", instances = { { id = "a" } } }
		assert.equal("this node, \"z\", is not in the instance list (a); "
			.. "check `self` in the inventory", why)
		local many = {}
		for i = 1, 7 do many[i] = { id = "m" .. i } end
		_, why = inventory { self = "z", instances = many }
		assert.equal("this node, \"z\", is not in the instance list (m1, m2, m3, m4, m5 and 2 more); "
			.. "check `self` in the inventory", why)
		_, why = inventory { instances = { { id = "a", address = "127.0.0.1" } } }
		assert.truthy(why:find("no listed instance has one of this node's", 1, true), why)
	end)

	it("tells a machine that a complete list lacks from a list with a fault, whether or not `self` is given", function()
		local function code(more)
			more.instances = { { id = "a", address = "127.0.0.2" } }
			return (select(3, inventory(more)))
		end
		assert.same({ "conflict", "conflict", "parse" }, { code { self = "z", complete = true }, code { complete = true }, code { self = "z" } })
		assert.equal("parse", (select(3, inventory { self = "z", instances = {}, complete = true })))
	end)

	it("knows this machine by the one local address", function()
		local net = require "core.net"
		local real = net.interfaces
		net.interfaces = function() return { "127.0.0.1", "10.1.2.3", "10.1.2.4" } end
		local inv = inventory { instances = { { id = "a", address = "127.0.0.1" }, { id = "b", address = "10.1.2.3" } } }
		local _, why = inventory { instances = { { id = "a", address = "10.1.2.4" }, { id = "b", address = "10.1.2.3" } } }
		net.interfaces = real
		assert.equal("b", inv.self)
		assert.truthy(why:find("more than one instance", 1, true), why)
	end)

	for key, value in pairs { desired = 2.5, complete = "yes", gone = "maybe", lag = -1, slef = "a", forgotten = "b" } do
		it("refuses a wrong " .. key, function()
			local inv, why = inventory { self = "a", instances = { { id = "a" } }, [key] = value }
			assert.is_nil(inv)
			assert.truthy(why:find(key, 1, true), why)
		end)
	end

	describe("decode", function()
		local DEFAULTS = { complete = true, gone = "dead", lag = 3, self = "b" }

		it("lets the text win over the defaults", function()
			local inv = assert(inventory.decode([[{"self":"a","complete":false,"desired":null,
				"instances":[{"id":"a","addresses":{"private_v4":"127.0.0.2","hostname":null}},{"id":"b","zone":null}]}]], DEFAULTS))
			assert.same({ "a", false, "dead", 3 }, { inv.self, inv.complete, inv.gone, inv.lag })
			assert.is_nil(inv.desired)
			assert.same({ private_v4 = "127.0.0.2" }, inv.instances[1].addresses)
		end)

		for _, text in ipairs { "", "[", "7", "[]", "{}", '{"instances":7}', '{"instances":["a"]}',
			'{"instances":[{"id":"a"}', '{"instances":{"a":1}}', ("["):rep(10000) } do
			it("is none for " .. text:sub(1, 20), function()
				local inv, why, code = inventory.decode(text, DEFAULTS)
				assert.is_nil(inv)
				assert.equal("parse", code)
				assert.is_string(why)
			end)
		end
	end)
end)

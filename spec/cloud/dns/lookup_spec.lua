-- Records of a name: aliases that are followed, and answers that are none.  A real name server is asked by
-- spec/providers/dns_spec.lua.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local message = require "cloud.dns.message"
local sdk = require "sdk.dns"

describe("cloud.dns.lookup", function()
	local zone, asked

	-- What a name server says: the records of a name and of one type, and its aliases.
	local lookup = fresh("cloud.dns.lookup", { ["core.dns"] = { query = function(o)
		asked[#asked + 1] = o
		local kind = o.type
		local said = zone[o.name .. " " .. kind] or zone[o.name] or {}
		if said.fails then return nil, said.fails, "timeout" end
		return message.write { id = 1, flags = said.flags or 0x8400, name = o.name, type = "A", answers = said.answers, authority = said.authority }
	end } })

	before_each(function() zone, asked = {}, {} end)

	local function record(name, kind, value, ttl) return { name = name, type = kind, ttl = ttl or 5, data = message.data(kind, value) } end
	local function alias(name, target) return record(name, "CNAME", target) end
	local function servers(name) return { { name = name, type = "NS", data = message.name "ns.example." } } end

	local function values(name)
		local records, why, code = lookup.records(name, "A", {})
		if not records then return why, code end
		local list = {}
		for i, one in ipairs(records) do list[i] = one.value end
		return table.concat(list, " ")
	end

	it("are asked of the server that is named, for as long as is said", function()
		for server, address in pairs { ["10.0.0.53"] = "10.0.0.53:53", ["10.0.0.53:5353"] = "10.0.0.53:5353", ["fd00::1"] = "[fd00::1]:53",
			["[fd00::1]:54"] = "[fd00::1]:54" } do
			assert(lookup.records("A.example.", "TXT", { server = server, timeout = 3 }))
			local last = asked[#asked]
			assert.same({ address, 3, "a.example.", 16 }, { last.server, last.timeout, last.name, last.type })
			assert.is_nil(sdk.server(server))
		end
		for _, wrong in ipairs { "ns.example", "10.0.0.53:x", 7, "" } do assert.is_string(sdk.server(wrong)) end
	end)

	it("are found at the end of aliases, in one answer or in several", function()
		zone["a."] = { answers = { alias("a", "b"), alias("b", "c"), record("c", "A", "10.0.0.3"), record("x", "A", "10.9.9.9") } }
		assert.equal("10.0.0.3", values "a")
		zone["a."], zone["b."] = { answers = { alias("a", "b") } }, { answers = { record("b", "A", "10.0.0.2") } }
		assert.equal("10.0.0.2", values "a")
		for _, both in ipairs { false, true } do
			zone["a."] = { answers = { alias("a", "b"), both and alias("b", "a") or nil } }
			zone["b."] = { answers = { alias("b", "a"), both and alias("a", "b") or nil } }
			assert.same({ "A lookup of a failed: the CNAME chain is too long or forms a loop; correct the CNAME records", "dns" }, { values "a" })
		end
		zone["b."], zone["a."] = nil, { answers = { alias("a", "b") }, flags = 0x8403 } -- there is no such name
		assert.equal("", values "a")
	end)

	it("are none where the server has none, and unknown where it only names others", function()
		assert.equal("", values "a")
		zone["a."] = { flags = 0x8000, authority = { { name = "", type = "SOA", data = message.name "ns." } } }
		assert.equal("", values "a")
		zone["a."] = { flags = 0x8000, authority = servers "example" }
		assert.same({ "A lookup of a failed: the name server returned a referral instead of an answer; set the provider option `server` to a recursive resolver",
			"dns" }, { values "a" })
		zone["a."] = { flags = 0x8400, authority = servers "example" }
		assert.equal("", values "a")
		zone["a."] = { fails = "no answer" }
		assert.same({ "A lookup of a failed: no answer", "timeout" }, { values "a" })
	end)

	it("are in one order on every machine, private addresses first", function()
		zone["a. 1"] = { answers = { record("a", "A", "203.0.113.1", 900), record("a", "A", "192.168.0.2"), record("a", "A", "10.0.0.9"), record("a", "A", "10.0.0.1"),
			record("a", "A", "1.1.1.1") } }
		zone["a. 28"] = { answers = { record("a", "AAAA", "2001:db8::1"), record("a", "AAAA", "fd00::1") } }
		local found = assert(lookup.addresses("a", {}))
		assert.same({ { "10.0.0.1", "10.0.0.9", "192.168.0.2", "1.1.1.1", "203.0.113.1" }, { "fd00::1", "2001:db8::1" }, 7 },
			{ found.v4, found.v6, #found.records })
		assert.same({ 15, 5, 0 }, { sdk.lag(found.records), sdk.lag({}, { found.records[2] }), sdk.lag() })
	end)
end)

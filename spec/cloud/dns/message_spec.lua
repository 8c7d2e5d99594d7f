-- Messages of DNS: what is written is read again, and no bytes raise or lead in circles.
-- SPDX-License-Identifier: MIT
local message = require "cloud.dns.message"

local function with(answers)
	local bytes = message.write { id = 7, flags = 0x8400, name = "example.com", type = "ANY", answers = answers }
	return bytes
end

local VALUES = {
	{ "A", "10.0.0.1" }, { "AAAA", "fd00::1" }, { "AAAA", "::" }, { "AAAA", "1:2:3:4:5:6:7:8" }, { "AAAA", "fe80::1:0:0:2" }, { "AAAA", "10.0.0.1" },
	{ "CNAME", "etcd.example.com." }, { "SRV", "1 2 2380 etcd-1.example.com." }, { "TXT", '"name=i-a"' }, { "TXT", '""' },
	{ "TXT", '"a \\"quoted\\" \\\\ and \\2281 \\009"' }, { "TXT", '"' .. ("x"):rep(600) .. '"' },
}

describe("cloud.dns.message", function()
	for _, case in ipairs(VALUES) do
		it(("reads %s %.40s as it was written"):format(case[1], case[2]), function()
			local m = assert(message.read(with { { name = "A.Example.com", type = case[1], ttl = 9, data = message.data(case[1], case[2]) } }))
			local record = m.answers[1]
			assert.same({ 7, 0, true, "a.example.com", case[1], 9, case[2] },
				{ m.id, m.code, m.authoritative, record.name, record.type, record.ttl, record.value })
			assert.equal(message.data(case[1], case[2]), record.data)
		end)
	end

	it("reads names that point back, and escapes what zone files do", function()
		local bytes = with {} .. "\1a\xC0\12" .. (">I2I2I4s2"):pack(16, 1, 0, "\1x") .. "\3a.b\xC0\12" .. (">I2I2I4s2"):pack(999, 1, 0, "")
		local m = assert(message.read(bytes:sub(1, 6) .. "\0\2" .. bytes:sub(9)))
		assert.same({ "a.example.com", "a\\046b.example.com", 999 }, { m.answers[1].name, m.answers[2].name, m.answers[2].type })
	end)

	it("reads of an SOA record the primary server, and takes labels of 63 bytes and names of 255", function()
		local long = (("x"):rep(63) .. "."):rep(3) .. ("x"):rep(61)
		local m = assert(message.read(with { { name = long, type = "SOA", data = message.name "ns.example.com" .. ("\0"):rep(22) } }))
		assert.same({ long, "ns.example.com." }, { m.answers[1].name, m.answers[1].value })
	end)

	it("has words for what a server answers, also where nobody knows them", function()
		assert.same({ "the name server refused the request (REFUSED)", "the name server returned an unknown error (RCODE 15)" }, { message.reason(5), message.reason(15) })
		assert.equal('a "b" 1', message.text '"a \\"b\\" \\049"')
	end)

	it("refuses names that lead in circles, forward, or on and on", function()
		for _, name in ipairs { "\xC0\29", "\1a\xC0\29", "\xC0\31\xC0\29", "\xC0\255", ("\63" .. ("x"):rep(63)):rep(4) .. "\0", "\64x\0" } do
			local bytes = with {}
			assert.equal(29, #bytes)
			bytes = bytes:sub(1, 6) .. "\0\1" .. bytes:sub(9) .. name .. (">I2I2I4s2"):pack(1, 1, 0, "\127\0\0\1")
			local m, why, code = message.read(bytes)
			assert.same({ nil, "parse" }, { m, code })
			assert.matches("^malformed DNS response %(a name", (why:gsub("a label", "a name"):gsub("invalid compression pointer", "a name")))
		end
	end)

	it("reports a response that ends early as truncated", function()
		local m, why, code = message.read(with {}:sub(1, 5))
		assert.same({ nil, "parse" }, { m, code })
		assert.matches("^malformed DNS response %(the response is truncated", why)
	end)

	it("refuses a record without a value, but for those of an update", function()
		for _, kind in ipairs { "A", "AAAA", "CNAME", "SRV", "TXT", "NS" } do
			local _, why = message.read(with { { name = "a", type = kind } })
			assert.matches("^malformed DNS response %(the " .. kind .. " record of a is empty", why)
			assert.is_nil(assert(message.read(with { { name = "a", type = kind, class = message.classes.ANY } })).answers[1].value)
		end
	end)

	it("refuses a message that is cut anywhere, in words", function()
		local records = {}
		for i, case in ipairs(VALUES) do records[i] = { name = "a.example.com", type = case[1], data = message.data(case[1], case[2]) } end
		local bytes = with(records)
		for n = 0, #bytes - 1 do
			local m, why, code = message.read(bytes:sub(1, n))
			assert.same({ nil, "parse", "string" }, { m, code, type(why) })
			assert.not_matches("%.lua", why)
		end
	end)
end)

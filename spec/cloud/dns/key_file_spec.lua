-- TSIG key files in the formats of BIND and Knot DNS.
-- SPDX-License-Identifier: MIT
local key_file = require "cloud.dns.key_file"

local ENTRY = "  - id: ddns\n    algorithm: hmac-sha256\n    secret: c2VjcmV0\n"
local FORMATS = {
	["tsig-keygen"] = 'key "ddns" {\n\talgorithm hmac-sha256;\n\tsecret "c2VjcmV0";\n};\n',
	["keymgr -t"] = "# hmac-sha256:ddns:c2VjcmV0\nkey:\n" .. ENTRY,
	["knot.conf"] = "server:\n  listen: ::1@53\nkey:\n" .. ENTRY .. "acl:\n  - id: update\n    key: ddns\n",
	["algorithm:name:secret"] = "hmac-sha256:ddns:c2VjcmV0\n",
	["name:secret"] = "ddns:c2VjcmV0\n",
}

describe("a TSIG key file", function()
	for name, text in pairs(FORMATS) do
		it("is read in the format " .. name, function()
			assert.same({ name = "ddns", algorithm = "hmac-sha256", secret = "secret" }, key_file.parse(text))
		end)

		it("is refused with two keys in the format " .. name, function()
			local key, message, code = key_file.parse(text .. text:gsub("ddns", "other"))
			assert.same({ nil, "parse" }, { key, code })
			assert.matches("2 TSIG keys", message)
		end)

		it("gives a key or an error for random mutations of the format " .. name, function()
			math.randomseed(1)
			for _ = 1, 2000 do
				local mutated = text:sub(1, math.random(#text)) .. string.char(math.random(0, 128)) .. text:sub(math.random(#text))
				local key, message = key_file.parse(mutated)
				assert.is_string(key and key.secret or message)
			end
		end)
	end

	it("keeps a Knot key name that YAML would read as a number or null", function()
		for _, name in ipairs { "20260101", "007", "2026.10", "null" } do
			assert.equal(name, assert(key_file.parse((FORMATS["keymgr -t"]:gsub("ddns", name)))).name)
		end
	end)

	it("is refused with two keys in one Knot section", function()
		assert.matches("2 TSIG keys", select(2, key_file.parse("key:\n" .. ENTRY .. ENTRY)), nil)
	end)
end)

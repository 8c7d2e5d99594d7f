-- What members may advertise and nobody can use, in words.
-- SPDX-License-Identifier: MIT
local oddities = require "facts.peer_urls"

local function member(id, name, urls, advertised)
	return { id = id, name = name, peer_urls = urls, advertised = advertised }
end

describe("oddities.of", function()
	it("has nothing to say of plain members", function()
		assert.same({}, oddities.of { member("16", "a", { "http://a:1", "http://a:1" }), member("17", "", { "http://b:1" }) })
	end)

	it("says nothing of a URL that is written in another way", function()
		assert.same({}, oddities.of { member("16", "a", { "http://a:1" }, { "http://A:1" }) })
	end)

	it("names the member and the URL, and no secret", function()
		local said = oddities.of { member("16", "a", {}, { "unix://sock:1", "http://u:pass@h:0", "http://h:1?token=x" }) }
		assert.equal(1, #said)
		assert.matches("^member 10 %(a%) advertises the peer URL unix://sock:1 and http://%[secret%]@h:0 and http://h:1%?%.%.%.,", said[1])
		assert.is_nil(said[1]:find("pass", 1, true) or said[1]:find("token", 1, true))
	end)

	it("names two members at one URL", function()
		assert.matches("^member 10 %(a%) and member 11 have the same peer URL http://a:1,",
			oddities.of { member("16", "a", { "http://a:1" }), member("17", "", { "http://a:1" }) }[1])
	end)
end)

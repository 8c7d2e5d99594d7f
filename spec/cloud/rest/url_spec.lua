-- Where a question goes, and that what an answer says does not lead elsewhere.
-- SPDX-License-Identifier: MIT
local url = require "cloud.rest.url"

describe("the address of a question", function()
	local q = { path = "/v1/{project}/list", query = { a = "x y", b = "{project}" }, page = "token" }

	it("has the words that are known, encoded", function()
		assert.equal("http://h/x/v1/p%20q/list?a=x%20y&b=p%20q", url.of(url.base("http://h/x/", {}), q, { project = "p q" }))
		assert.error_matches(function() url.of("http://h", q, {}) end, "/v1/{project}/list: undefined placeholder {project}")
	end)

	it("of the next page stays with the service that has the token", function()
		assert.equal("http://h/v1/p/list?a=x%20y&b=p&token=7", url.of("http://h", q, { project = "p" }, nil, "7"))
		assert.equal("https://h:1/v2/next?c=d", url.of("https://h:1/base", q, {}, nil, "http://evil.example/v2/next?c=d"))
	end)
end)

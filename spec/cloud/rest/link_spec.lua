-- The Link header (RFC 8288) and its relative references (RFC 3986).
-- SPDX-License-Identifier: MIT
local link = require "cloud.rest.link"

local ORIGIN = "https://api.example"
local URL = ORIGIN .. "/v1/zone/hosts?tag=etcd"

describe("link.next", function()
	for _, header in ipairs {
		'</2>; rel="next"', "</2>;rel=next", '</2> ; REL = "NEXT" ', '</2>; rel="last next"', "</2>; rel='next'",
		"</1>; rel=prev, , </2>; rel=next,</9>; rel=last,", "</2>; crossorigin; type=text/json; rel=next;",
		[[</1>; title="a\", </3>; rel=next"; rel=prev, </2>; rel="n\ext"]], "</2>; rel=next; rel=prev",
		"</2>; rel=next, <https://api.example/2>; rel=next", "<https://docs.example>; rel=help, </2>; rel=next",
	} do
		it("finds the next page in " .. header, function() assert.equal(ORIGIN .. "/2", link.next(URL, header)) end)
	end

	for _, header in ipairs {
		"", "</1>; rel=prev; title=next", "</1>; rel=next-archive", "</1>; rel=prev; rel=next", "</;rel=next>; rel=up",
	} do
		it("finds no next page in " .. header, function() assert.same({}, { link.next(URL, header) }) end)
	end

	for reference, path in pairs {
		["?p=2"] = "/v1/zone/hosts?p=2", [""] = "/v1/zone/hosts?tag=etcd", ["more#top"] = "/v1/zone/more",
		["./a/../b?c=/../,;"] = "/v1/zone/b?c=/../,;", [".."] = "/v1/", ["../../../a"] = "/a", ["/a@b"] = "/a%40b",
		["//api.example/a"] = "/a", ["HTTPS://API.example:443?p=2"] = "/?p=2",
	} do
		it("resolves <" .. reference .. ">", function()
			assert.equal(ORIGIN .. path, link.next(URL, "<" .. reference .. ">; rel=next"))
		end)
	end

	it("keeps the endpoint's user and password", function()
		assert.equal("http://me:pw@[::1]:81/b", link.next("http://me:pw@[::1]:81/a", "<http://[::1]:81/b>; rel=next"))
	end)

	for reason, headers in pairs {
		["another origin"] = {
			"<http://api.example/2>; rel=next", "<//api.example:8443/2>; rel=next", "<urn:page:2>; rel=next",
			"<https://api.example@other.example/2>; rel=next", "<https://api.example.org/2>; rel=next",
		},
		malformed = {
			"/2; rel=next", "</2; rel=next", "</2>; next", '</2>; rel="next', "</2> rel=next", "</a b>; rel=next",
			"</1>; rel=prev </2>; rel=next",
		},
		ambiguous = { "</2>; rel=next, </3>; rel=next", '</2>; rel=next; anchor="/disks"' },
	} do
		for _, header in ipairs(headers) do
			it("refuses " .. header, function()
				local url, message = link.next(URL, header)
				assert.is_nil(url)
				assert.matches(reason, message)
			end)
		end
	end

	it("ignores a malformed header that cannot name a next page", function()
		assert.same({}, { link.next(URL, "https://api.example/docs; rel=help") })
	end)
end)

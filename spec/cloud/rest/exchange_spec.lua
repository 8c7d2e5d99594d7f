-- One question to a service: what is asked again, with which token, and what a refusal is called.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local fresh = require "spec.support.fresh"

describe("cloud.rest.exchange", function()
	local answers, asked, clock, slept

	-- What an answer takes is on the clock; a pause ends at once, and is noted.
	local time = {
		now = function() return clock end, time = function() return 1767323045 end, -- 2026-01-02 03:04:05 UTC
		sleep = function(seconds) clock, slept[#slept + 1] = clock + seconds, seconds end,
	}
	local exchange = fresh("cloud.rest.exchange", {
		["core.http"] = { request = function(o)
			asked[#asked + 1] = o
			local answer = table.remove(answers, 1) or { body = '{"fine":true}' }
			clock = clock + (answer.takes or 0)
			if answer.code then return nil, "no connection", answer.code end
			return { status = answer.status or 200, body = answer.body or "", headers = answer.headers or {} }
		end },
		["core.task"] = time, ["util.backoff"] = fresh("util.backoff", { ["core.task"] = time }),
	})

	before_each(function() answers, asked, clock, slept = {}, {}, 1000, {} end)

	local function ask(more)
		local q = { what = "spec", url = "https://h/x", pause = 0 }
		for key, value in pairs(more or {}) do q[key] = value end
		return exchange.ask(q)
	end

	-- A failure in short: what is said of it, and its code.
	local function failure(answer, why, code)
		assert.is_nil(answer)
		return { why, code }
	end

	for _, code in ipairs { "timeout", "refused", "unreachable", "dns", "http", "parse" } do
		it("asks again after " .. code .. ", but for a change", function()
			answers = { { code = code }, { code = code } }
			assert.is_true(assert(ask()).fine)
			answers = { { code = code } }
			assert.equal(code, (select(3, ask { once = true })))
			assert.equal(4, #asked)
		end)
	end

	for status, code in pairs { [401] = "auth", [403] = "denied", [404] = "missing", [409] = "conflict", [412] = "conflict", [400] = "http",
		[302] = "http" } do
		it(("calls status %d %s, and does not ask again"):format(status, code), function()
			answers = { { status = status, body = '{"error":{"message":"because"}}' } }
			local answer, why, kind, response = ask()
			assert.same({ nil, code, status, 1 }, { answer, kind, response.status, #asked })
			assert.matches("^spec GET /x: status " .. status, why)
			assert.truthy(why:find(status == 302 and "is not followed" or ": because", 1, true), why)
		end)
	end

	it("says what the service says, wherever that stands", function()
		for body, said in pairs { ['{"message":"a","error":"b"}'] = ": a", ['{"errors":[{"code":7,"detail":"c"}]}'] = ": c", ["<p>d</p>"] = ": <p>d</p>",
			[""] = "" } do
			answers = { { status = 400, body = body } }
			assert.same({ "spec GET /x: status 400" .. said, "http" }, failure(ask()))
		end
	end)

	it("asks again where the service is busy, or its answer is none", function()
		for _, status in ipairs { 408, 429, 500, 502, 503, 504, 509 } do answers[#answers + 1] = { status = status } end
		for _, answer in ipairs { { status = 403, body = "rateLimitExceeded" }, { status = 403, body = "quotaExceeded" },
			{ status = 413, headers = { ["retry-after"] = "1" } }, { body = "<html>" }, { body = "7" } } do
			answers[#answers + 1] = answer
		end
		assert.is_true(assert(ask()).fine)
		assert.equal(13, #asked)
		answers = { { status = 418 } }
		assert.is_true(assert(ask { busy = { [418] = true } }).fine)
		answers = { { status = 413 } }
		assert.same({ "spec GET /x: status 413", "http" }, failure(ask()))
	end)

	it("asks for eight seconds with pauses that grow, and never after the deadline", function()
		local random = math.random
		math.random = function() return 1 end -- luacheck: ignore
		for _ = 1, 20 do answers[#answers + 1] = { status = 503 } end
		local told = failure(ask { pause = 0.5 })
		local long = slept
		slept = {}
		ask { pause = 0.5, deadline = clock + 2 }
		math.random = random -- luacheck: ignore
		assert.same({ { "spec GET /x: status 503", "http" }, { 0.5, 1, 2, 4 }, { 0.5, 1 } }, { told, long, slept })
	end)

	it("takes nothing but JSON for an answer, and says so", function()
		answers = { { body = "7" }, { body = "<html>" } }
		assert.same({ "spec GET /x: the response is not a JSON object or array; check the endpoint URL and any proxy. The body was: 7", "parse" },
			failure(ask { once = true }))
		assert.matches("^spec GET /x: the response is not a JSON object or array; .+: <html>$", failure(ask { once = true })[1])
	end)

	it("tells what was refused before the service fell silent", function()
		answers = { { status = 503, body = "slowly" }, { code = "timeout", takes = 60 } }
		assert.same({ "spec GET /x: no connection; previous error: spec GET /x: status 503: slowly", "timeout" }, failure(ask()))
	end)

	it("names the proxy where there is no connection", function()
		local restore = fake.environment { https_proxy = "http://me:hush@proxy:3128" }
		answers = { { code = "refused" }, { code = "refused" } }
		local through, direct = failure(ask { once = true }), failure(ask { once = true, direct = true })
		restore()
		assert.same({ "spec GET /x: no connection (https_proxy is http://proxy:3128)", "refused" }, through)
		assert.same({ "spec GET /x: no connection", "refused" }, direct)
	end)

	it("asks nobody, and shows nothing, where the address is none: any part of it may be a password", function()
		for _, url in ipairs { "h/x", "https://h/x@y", "https://h h/x", "https://h/x y", "https://h/x#y" } do
			assert.same({ "spec: invalid endpoint; expected a URL such as https://HOST:PORT", "usage" }, failure(ask { url = url }))
		end
		assert.same({}, asked)
	end)

	it("leaves a service alone for as long as that wants", function()
		for _, wish in ipairs { "100", "Fri, 02 Jan 2026 03:05:45 GMT" } do
			local quiet, before = {}, #asked
			answers = { { status = 429, headers = { ["retry-after"] = wish } } }
			for _ = 1, 2 do assert.same({ "spec GET /x: status 429", "throttled" }, failure(ask { quiet = quiet })) end
			assert.equal(before + 1, #asked)
			clock = clock + 97 -- what is left is worth waiting for
			assert.is_true(ask { quiet = quiet }.fine)
			assert.same({ { 3 }, before + 2 }, { slept, #asked })
			slept = {}
		end
	end)

	it("reckons a pause by the service's clock, since this machine's may not be set yet", function()
		answers = { { status = 429, headers = { ["retry-after"] = "Thu, 01 Jan 2099 00:00:05 GMT", date = "Thu, 01 Jan 2099 00:00:00 GMT" } } }
		assert.is_true(assert(ask { quiet = {} }).fine)
		assert.same({ 5 }, slept)
	end)

	it("shows a token, and another one where that was refused, once", function()
		local refused = {}
		local function token(held)
			if held then refused[#refused + 1] = held.text end
			return { text = held and "new" or "old", where = "there" }
		end
		answers = { { status = 401 } }
		assert(ask { token = token })
		assert.same({ "Bearer old", "Bearer new", "old" }, { asked[1].headers.Authorization, asked[2].headers.Authorization, refused[1] })
		answers = { { status = 401 }, { status = 401 } }
		local _, why, code = ask { token = token, header = { "X-Token", "%s" } }
		assert.same({ "auth", "new", 4 }, { code, asked[4].headers["X-Token"], #asked })
		assert.matches("the token from there is valid$", why)
		assert.same({ "spec: no token", "missing" }, failure(ask { token = function() return nil, "no token", "missing" end }))
		assert.equal(4, #asked)
	end)

	it("sends a change through a connection of its own, which cannot have died, and waits for no answer after the deadline", function()
		ask { once = true }
		ask { deadline = clock + 3 }
		assert.same({ false, 30, true, 3 }, { asked[1].keep, asked[1].timeout, asked[2].keep, asked[2].timeout })
	end)

	it("trusts whom it is told to, and uses a proxy but for this machine's metadata", function()
		ask { ca = "/ca", body = { a = 1 }, timeout = 2, deadline = clock + 60 }
		assert.same({ { ca = "/ca" }, '{"a":1}', "application/json", true, 2, 2 }, { asked[1].tls, asked[1].body, asked[1].headers["Content-Type"],
			asked[1].proxy, asked[1].timeout, asked[1].connect_timeout })
	end)

	it("reads a word in this machine's metadata, or in JSON a number of any length", function()
		local function metadata(field) return exchange.metadata("spec", { url = "http://m/id", field = field }, clock + 5) end
		answers = { { body = " i-1\n" }, { body = '{"a":{"id":6543210987654321987}}' }, { body = "" }, { body = "{}" }, { status = 404 } }
		assert.same({ "i-1", "6543210987654321987" }, { metadata(), metadata "a.id" })
		local advice = "; to identify this node without metadata, set the provider option `self` to this node's instance ID"
		assert.same({ "spec: the response of the instance metadata service is empty" .. advice, "parse" }, failure(metadata()))
		assert.same({ "spec: the response of the instance metadata service has no a.id" .. advice, "parse" },
			failure(metadata "a.id"))
		assert.same({ "spec metadata GET /id: status 404" .. advice, "missing" },
			failure(metadata()))
		assert.same({ 2, false }, { asked[1].timeout, asked[1].proxy })
	end)

	it("retries after status 403 only if the token has changed, and does not report it as rejected", function()
		local function token(rejected)
			assert.is_nil(rejected)
			return { text = asked[1] and "new" or "old", where = "there" }
		end
		answers = { { status = 403 } }
		assert(ask { token = token })
		assert.equal("Bearer new", asked[2].headers.Authorization)
		answers = { { status = 403 } }
		assert.same({ "denied", 3 }, { (select(3, ask { token = token })), #asked })
	end)
end)

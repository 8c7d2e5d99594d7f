-- gateway: when a login is renewed, which member is asked, and what an answer means.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local json = require "core.json"

local BARE <const> = { status = 401, body = json.encode { message = "etcdserver: invalid auth token" } }

-- A gateway whose members give these answers, one after another, and what was sent to them.
local function asking(answers, renewal)
	local sent = {}
	local fakes = {
		["core.http"] = { request = function(o)
			sent[#sent + 1] = { o.url, o.headers.authorization }
			return table.unpack(table.remove(answers, 1))
		end },
		["etcd.login"] = {
			said = require "etcd.login".said,
			wanted = function(text) return text:find("invalid auth token", 1, true) ~= nil end,
			renew = function(login)
				login.token = "new"
				return table.unpack(renewal or { true })
			end,
		},
	}
	return fresh("etcd.gateway", fakes), sent
end

local function via(more)
	local how = { endpoints = { "http://a", "http://b" }, api = "/v3", login = { token = "old" } }
	for key, value in pairs(more or {}) do how[key] = value end
	return how
end

describe("gateway.request", function()
	local function request(answers, renewal, more)
		local gateway, sent = asking(answers, renewal)
		return sent, gateway.request(via(more), "http://a", { url = "http://a/x" })
	end

	it("logs in and asks once more where etcd wants a login", function()
		for _, status in ipairs { 400, 401 } do
			local sent, response = request { { { status = status, body = BARE.body } }, { { status = 200 } } }
			assert.equal(200, response.status)
			assert.same({ { "http://a/x", "old" }, { "http://a/x", "new" } }, sent)
		end
	end)

	it("does not log in after any other answer", function()
		for _, answer in ipairs { { { status = 200, body = BARE.body } }, { { status = 403, body = "no" } }, { nil, "silence", "timeout" } } do
			assert.equal(1, #request { answer })
		end
		assert.equal(1, #request({ { BARE } }, nil, { login = false }))
	end)

	it("says why the login failed", function()
		local _, response, why, code = request({ { BARE } }, { nil, "wrong password", "auth" })
		assert.same({ nil, "auth" }, { response, code })
		assert.equal("wrong password (etcdserver: invalid auth token)", why)
		local gateway = asking({ { BARE } }, { nil, "wrong password", "auth" })
		local with_user = via { login = { user = "root" } }
		assert.equal("wrong password", (select(2, gateway.request(with_user, "http://a", { url = "http://a/x" }))))
	end)
end)

describe("gateway.call", function()
	local function call(...)
		local gateway, sent = asking { ... }
		return #sent, gateway.call(via(), "/kv/range", {})
	end

	it("builds the body anew for each attempt, if it is a function", function()
		local gateway, attempts = asking { { nil, "refused", "refused" }, { BARE }, { { status = 200, body = "{}" } } }, 0
		assert(gateway.call(via(), "/kv/deleterange", function()
			attempts = attempts + 1
			return {}
		end))
		assert.equal(3, attempts)
	end)

	it("takes the first answer, and passes over only who refuses connections or has no address", function()
		for _, unsent in ipairs { "refused", "dns" } do
			assert.same({ count = "1" }, (select(2, call({ nil, "no", unsent }, { { status = 200, body = '{"count":"1"}' } }))))
		end
		local _, none, why, code = call { nil, "silence", "timeout" }
		assert.same({ nil, "silence", "timeout" }, { none, why, code })
		_, none, why, code = call({ nil, "r", "refused" }, { nil, "r", "refused" })
		assert.same({ nil, "r", "refused" }, { none, why, code })
	end)

	it("tells who is not allowed from what does not work", function()
		for status, expected in pairs { [401] = "auth", [403] = "auth", [400] = "http", [500] = "http", [200] = "http" } do
			local _, none, why, code = call { { status = status, body = "no" } }
			assert.same({ nil, expected }, { none, code })
			assert.matches(("http://a/v3/kv/range .*status %d: no$"):format(status), why)
		end
		local _, none = call { { status = 500, body = "{}" } }
		assert.is_nil(none)
	end)
end)

describe("gateway.via", function()
	it("asks a cluster as this run does", function()
		local login = {}
		local how = asking({}).via({ policy = { etcd = { tls = { ca = "/ca" } } }, memory = { login = login } }, { endpoints = { "http://a" }, api = "/v3beta" })
		assert.same({ { "http://a" }, "/v3beta", "/ca" }, { how.endpoints, how.api, how.tls.ca })
		assert.equal(login, how.login)
	end)
end)

describe("gateway.said", function()
	it("is etcd's message, else the beginning of the page", function()
		local gateway = asking {}
		assert.equal("m", gateway.said { body = '{"message":"m","error":"e"}' })
		assert.equal("e", gateway.said { body = '{"error":"e"}' })
		assert.equal('{"error":1}', gateway.said { body = '{"error":1}' })
		assert.equal(200, #gateway.said { body = ("x"):rep(300) })
	end)
end)

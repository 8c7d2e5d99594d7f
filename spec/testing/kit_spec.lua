-- What the specs of policies call: facts from a few words, scripted answers, a policy's functions.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local scratch = require "spec.support.scratch"
local script = require "testing.http_mock"
local steady = require "policies.steady"
local testing = require "testing.kit"

local NIGHT <const> = testing.at "2026-12-01T03:00Z"

describe("testing.facts", function()
	local function world(more)
		local words = { me = "d", machines = { a = "live", b = "live", c = "live", d = "live" }, members = { "a", "b", "c" }, now = NIGHT }
		for key, value in pairs(more or {}) do words[key] = value end
		return testing.facts(words)
	end

	local ABC <const> = { a = "live", b = "live", c = "live" }

	it("names the line of the spec that is wrong", function()
		local wrong = {
			['`me` is "z", but `machines` has no node of that name'] = { me = "z", machines = ABC },
			["unknown option membrs; did you mean members%?"] = { me = "a", machines = ABC, membrs = {} },
			['the node "d" is in `members`, but not in `machines`'] = { me = "a", machines = ABC, members = { "d" } },
			["got b = \"alive\"; did you mean live%?"] = { me = "a", machines = { a = "live", b = "alive" } },
		}
		for message, words in pairs(wrong) do
			local _, why = pcall(function() local facts = testing.facts(words) return facts end)
			assert.matches("kit_spec.lua:%d+: testing.facts: .*" .. message, why)
		end
	end)

	-- What steady makes of them, and what the gate says to that.
	local plans = {
		{ "claim", testing.facts { me = "a", machines = ABC } },
		{ "wait", testing.facts { me = "a", machines = ABC, answers = { b = "refused" } } },
		{ "wait", world { desired = 3 } }, { "add", world() }, { "add", world { finish = true } },
		{ "remove", world { machines = { a = "live", b = "live", c = { state = "dead", since = NIGHT - 60 }, d = "live" } } },
		{ "wait", world { machines = { a = "live", b = "live", c = { state = "dead", since = NIGHT - 59 }, d = "live" } } },
		{ "remove", world { machines = { a = "live", b = "live", c = "gone", d = "live" } } },
		{ "remove", world { me = "c" } }, { "start", world { me = "c", disk = "member" } },
		{ "wait", world { answers = { a = "refused", b = "refused" } } }, { "fail", world { disk = "damaged" } },
		{ "promote", world { members = { "a", "b", { name = "c", learner = true } } } },
		{ "claim", testing.facts { me = "a", machines = ABC, paused = true }, rule = "paused" },
	}
	for i, case in ipairs(plans) do
		it(("makes a world in which steady says %s (%d)"):format(case[1], i), function()
			local plan = steady.decide(case[2])
			assert.equal(case[1], plan.action, plan.reason)
			local fine, message, rule = testing.judge(case[2], plan)
			assert.same({ not case.rule or nil, case.rule }, { fine, rule }, message)
		end)
	end

	it("takes fields for words, and facts that follow from nothing", function()
		local f = world {
			machines = { a = { state = "live", zone = "z", address = "192.0.2.1" }, b = "live", c = "booting", d = "live" }, paused = true,
			answers = { a = { verdict = "quorum", version = "3.6.0" } }, disk = { state = "unknown", why = "no right to read" },
			etcd = { client_port = 4001 }, list = { complete = false },
		}
		assert.same({ "z", "http://192.0.2.1:2380", "http://192.0.2.1:4001" },
			{ f.inventory.instances[1].zone, f.inventory.instances[1].peer_url, f.inventory.instances[1].client_url })
		assert.same({ "3.6.0", true, "no right to read", false },
			{ f.probes.a.version, f.paused, f.data_dir.why, f.inventory.complete })
	end)

	it("has no judge for what a policy may not do", function()
		local f = world()
		local fine, _, rule = testing.judge(f, { action = "remove", reason = "x", member = f.cluster.members[1].id })
		assert.same({ nil, "not-proven-dead" }, { fine, rule })
	end)

	local wrong = {
		{ { machines = ABC }, "me: expected a non%-empty, single%-line string" }, { { me = "x", machines = ABC }, '`me` is "x", but `machines` has no node of that name' },
		{ { me = "a", machines = { a = "lvie" } }, "machines: expected one of .* got a = \"lvie\"; did you mean live%?" },
		{ { me = "a", machines = ABC, answers = { a = 7 } }, "answers: expected one of .* got a = 7" },
		{ { me = "a", machines = ABC, answres = {} }, "unknown option answres; did you mean answers%?" },
		{ { me = "a", machines = ABC, members = { "x" } }, 'the node "x" is in `members`, but not in `machines`' },
		{ { me = "a", machines = { a = { state = "live", zoen = "z" } } }, "instance a: unknown key zoen" },
	}
	for _, case in ipairs(wrong) do
		it("says what is wrong: " .. case[2], function()
			local fine, why = pcall(testing.facts, case[1])
			assert.is_false(fine)
			assert.truthy(why:find(case[2]), why)
		end)
	end
end)

describe("testing.http", function()
	after_each(script.stop)

	it("answers what is written, in turn, and keeps every call", function()
		local recorder = testing.http {
			["GET http://x/y"] = { { status = 503 }, { body = "[]", headers = { ETag = "7" } } }, ["POST https://x/z?q=1"] = "made",
		}
		assert.equal(503, assert(http.request { url = "http://x/y" }).status)
		for _ = 1, 2 do
			local response = assert(http.request { url = "http://x/y", headers = { Accept = "a" } })
			assert.same({ 200, "[]", "7" }, { response.status, response.body, response.headers.etag })
		end
		assert.equal("made", assert(http.request { url = "https://x/z?q=1", body = "b" }).body)
		assert.same({ 4, "GET", "a", "POST", "b" }, { #recorder.calls, recorder.calls[2].method, recorder.calls[2].headers.Accept,
			recorder.calls[4].method, recorder.calls[4].body })
	end)

	it("is cut at each byte, and nothing but the whole is taken for an answer", function()
		local answers, whole = {}, nil
		for n = 0, 200 do answers["GET http://x/" .. n] = { body = '{"a":1}', cut = n } end
		testing.http(answers)
		for n = 0, 200 do
			local response, why, code = http.request { url = "http://x/" .. n }
			whole = whole or response and n
			assert(response ~= nil == (whole ~= nil), n)
			if response then assert.equal('{"a":1}', response.body) end
			if not response then assert(why:find("http://x/" .. n, 1, true) and not why:find "127.0.0.1" and code, why) end
		end
		assert.is_true(whole > 60)
	end)

	it("comes too late", function()
		testing.http { ["GET http://x/"] = { delay = 60 } }
		local response, why, code = http.request { url = "http://x/", timeout = 0.01 }
		assert.same({ nil, "timeout" }, { response, code })
		assert.truthy(why:find("http://x/", 1, true), why)
	end)

	it("passes each request to a function, which can return what an earlier one stored", function()
		local stored, seen = { status = 404 }, nil
		local recorder = testing.http {
			["GET http://x/k"] = function() return stored end,
			["POST http://x/k"] = function(request)
				stored, seen = request.body, request
				return { status = 201, headers = { ETag = "1" } }
			end,
		}
		assert.equal(404, assert(http.request { url = "http://x/k" }).status)
		local created = assert(http.request { url = "http://x/k", body = "v", headers = { Accept = "a" } })
		assert.same({ 201, "1" }, { created.status, created.headers.etag })
		assert.equal("v", assert(http.request { url = "http://x/k" }).body)
		assert.same({ method = "POST", url = "http://x/k", body = "v", headers = { Accept = "a" } }, seen)
		assert.same(seen, recorder.calls[2])
	end)

	it("accepts a function in a list, and a list from a function", function()
		testing.http {
			["GET http://x/in"] = { "first", function(request) return request.url end },
			["GET http://x/from"] = function() return { "first", { body = "second" } } end,
		}
		local function body(url) return assert(http.request { url = url }).body end
		assert.same({ "first", "http://x/in", "http://x/in" }, { body "http://x/in", body "http://x/in", body "http://x/in" })
		assert.same({ "first", "second", "second" }, { body "http://x/from", body "http://x/from", body "http://x/from" })
	end)

	it("delays or cuts the response of a function", function()
		testing.http { ["GET http://x/"] = { function() return { delay = 60 } end, function() return { cut = 20 } end } }
		assert.equal("timeout", select(3, http.request { url = "http://x/", timeout = 0.01 }))
		assert.equal("http", select(3, http.request { url = "http://x/" }))
	end)

	it("names the request whose function returns no valid response", function()
		for _, case in ipairs {
			{ nil, "it must return a string, a table .* got nothing$" }, { 404, "it must return .* got 404$" },
			{ false, "it must return .* got false$" }, { print, "it must return .* got a function$" },
			{ { 404 }, "it must return .* got 404$" }, { { kvs = {} }, "kvs" }, { { body = {} }, "body.* got a table" },
			{ { status = 7 }, "status.* got 7" },
		} do
			testing.http { ["GET http://x/"] = function() return case[1] end }
			assert.error_matches(function() http.request { url = "http://x/" } end,
				"testing.http: the function for GET http://x/: .*" .. case[2])
		end
	end)

	it("names the request whose fixed response has the wrong type", function()
		for _, response in ipairs { 404, true, false, { 404 } } do
			testing.http { ["GET http://x/"] = response }
			assert.error_matches(function() http.request { url = "http://x/" } end,
				"^testing.http: GET http://x/: the response must be a string, a table")
		end
	end)

	it("passes on an error of the function", function()
		testing.http { ["GET http://x/"] = function() error "unexpected body" end }
		assert.error_matches(function() http.request { url = "http://x/" } end, "unexpected body")
	end)

	it("raises for what is not written", function()
		testing.http { ["GET http://x/machines"] = "" }
		assert.error_matches(function() http.request { url = "http://x/machine" } end,
			"no response for GET http://x/machine; did you mean GET http://x/machines%?")
	end)

	it("refuses an answer to an address without a method", function()
		assert.error_matches(function() testing.http { ["http://x/machines"] = "" } end,
			'testing.http: expected a method and a URL as each key, .* got "http://x/machines"')
	end)
end)

describe("testing.load", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function()
		script.stop()
		here:remove()
	end)

	it("gives the functions of a policy, called as in a run", function()
		local path = here:write("p.lua", [[
			local function discover()
				local response, why, code = http.request { url = "http://cloud/" .. args.group }
				if not response then return nil, why, code end
				return inventory { instances = json.decode(response.body), self = "a", complete = true }
			end
			return {
				discover = discover, decide = function(f) return { action = "wait", reason = f.me.name .. args[1] } end,
				register = { function(want) return { what = "x", values = {}, wanted = { want.members[1].name } } end },
			}]])
		local p = testing.load(path, { set = { group = 7 }, args = { "!" } })
		testing.http { ["GET http://cloud/7"] = { { body = '[{"id":"a"}]' }, { cut = 9 } } }
		assert.equal("a", assert(p.discover()).instances[1].name)
		local list, why, code = p.discover()
		assert.is_nil(list)
		assert.truthy(why:find "p.lua:" or why:find "http://cloud/7", why)
		assert.equal("string", type(code))
		local f = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" }, members = { "a", "b", "c" },
			answers = { a = "quorum" } }
		assert.same({ action = "wait", reason = "a!" }, p.decide(f))
		assert.same({ "a" }, p.register(f)[1].wanted)
		assert.equal("/var/lib/etcd", p.etcd.data_dir)
	end)

	it("finds a policy beside the spec, and gives its provider as long as a run does", function()
		local p = testing.load "../../examples/static.lua"
		assert.is_table(p.etcd)
		p = testing.load(here:write("p.lua", "return { discover = function(ask) return nil, ('%.0f %d'):format("
			.. "ask.deadline - task.now(), #ask.missing), 'timeout' end }"))
		assert.same({ nil, "10 0", "timeout" }, { p.discover() })
	end)

	it("has the variables of the environment that a test gives, and no others of these names, until it is over", function()
		local path = os.getenv "PATH"
		testing.env { PATH = false, ZONE = "z" }
		local during = { os.getenv "ZONE", os.getenv "PATH" or "none", os.getenv "HOME" }
		testing.forget()
		assert.same({ "z", "none", os.getenv "HOME" }, during)
		assert.same({ path, nil }, { os.getenv "PATH", os.getenv "ZONE" })
	end)

	it("renders the outputs of each kind of machine", function()
		local p = testing.load(here:write("p.lua", "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, "
			.. "output = { ['/x'] = function(c) return c.role .. ' ' .. tostring(c.state) end } }"))
		assert.same({ ["/x"] = "member new" }, testing.render(p))
		assert.same({ ["/x"] = "member existing" }, testing.render(p, "joiner"))
		assert.same({ ["/x"] = "standby nil" }, p.output "standby")
		assert.has_error(function() testing.render(p, "somebody") end)
		assert.error_matches(function() testing.render "p.lua" end, "expected the result of testing.load")
	end)

	it("raises what check would say, and what is wrong with a plan", function()
		assert.error_matches(function() testing.load(here:write("p.lua", "return {}")) end, "p.lua: discover: ")
		local p = testing.load(here:write("q.lua", "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, "
			.. "decide = function() return {} end }"))
		assert.error_matches(function() p.decide {} end, "q.lua:1%): invalid plan: action: ")
	end)

	it("reads the time as people write it", function()
		assert.equal(1796119200, testing.at "2026-12-01T10:00Z")
		assert.equal(1796119201, testing.at "2026-12-01T11:00:01+01:00")
		assert.has_error(function() testing.at "10:00" end)
	end)
end)

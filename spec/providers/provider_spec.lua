-- provider.json as an author meets it: the example, what is wrong in a table, and the way of the questions.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local listener = require "spec.core.listener"
local policies = require "config.load"
local proc = require "core.proc"
local provider = require "providers.provider"
local scratch = require "spec.support.scratch"
local task = require "core.task"

describe("provider.json", function()
	it("shows nothing of a password in its endpoint, however that is written", function()
		for _, endpoint in ipairs { "http://me:hush@127.0.0.1:9", "http://hush@127.0.0.1:9", "http://me:hu/shush@127.0.0.1:9", "http://me:hu shush@127.0.0.1:9",
			"http://http:/me:hush@127.0.0.1:9", "http://127.0.0.1:9/?key=hush", "http://127.0.0.1:9/#hush" } do
			local list, why = provider.json { endpoint = endpoint, path = "/x", machine = { id = "id" } } { deadline = task.now() }
			assert.is_nil(list)
			assert.is_nil(why:find "hush" or why:find "shush", why)
		end
	end)

	local here, server, restore
	lazy_setup(function()
		here = scratch.new()
		server = fake.start(here.dir)
	end)
	lazy_teardown(function()
		server:stop()
		here:remove()
	end)
	after_each(function()
		if restore then restore() end
		restore = nil
	end)

	it("makes a provider of the example's table", function()
		restore = fake.environment { VULTR_API_KEY = "t" }
		local policy = assert(policies.load("examples/own-cloud.lua", { args = { endpoint = server.url, self = "7" } }))
		local function page(following, ...)
			return { { body = ('{"meta":{"links":{"next":"%s"}},"instances":[%s]}'):format(following, table.concat({ ... }, ",")) } }
		end
		local a = '{"id":"7","label":"a","power_status":"running","internal_ip":"10.99.0.7"}'
		local b = '{"id":"9","label":"b","power_status":"stopped","internal_ip":"10.99.0.9"}'
		local web = '{"id":"8","label":"web","power_status":"running","internal_ip":""}'
		server:say({ path = "/v2/instances?cursor=bmV4dA%3D%3D&per_page=100&tag=etcd", answers = page("", b) },
			{ path = "/v2/instances?per_page=100&tag=etcd", answers = page("bmV4dA==", a) },
			{ path = "/v2/instances?per_page=100", answers = page("", a, b, web) })
		local list = assert(policy.discover { deadline = task.now() + 5, missing = { { name = "web" }, { name = "c" } } })
		local found = {}
		for i, one in ipairs(list.instances) do found[i] = ("%s %s %s"):format(one.name, one.state, one.why or one.addresses.private_v4) end
		assert.same({ "a live 10.99.0.7", "web leaving does not match the provider's filter (tag: etcd)", "b unknown 10.99.0.9" }, found)
		assert.same({ "7", true, { "c" } }, { list.self, list.complete, list.forgotten })
	end)

	it("of Hetzner has the address of a server with IPv6 alone", function()
		server:say { path = "/v1/servers", answers = { { body = [[{"meta":{"pagination":{"next_page":null}},"servers":[{"id":1,"name":"a",
			"status":"running","private_net":[],"public_net":{"ipv4":null,"ipv6":{"ip":"2001:db8:1::/64"}}}]}]] } } }
		restore = fake.environment { HCLOUD_TOKEN = "t" }
		local list = assert(require "providers.hetzner".labels { role = "etcd", endpoint = server.url, self = "1" } {})
		assert.same({ true, { public_v6 = "2001:db8:1::1" } }, { list.complete, list.instances[1].addresses })
	end)

	it("takes a list of addresses, best first, and skips what is no IP address", function()
		server:say { path = "/list", answers = { { body = '[{"id":"a","ips":[null,"10.99.0.2",{},"10.0.0.0/8","10.99.0.1"],"none":[]}]' } } }
		local list = assert(provider.json { endpoint = server.url, path = "/list", self = "a",
			machine = { id = "id", private_v4 = "ips", public_v4 = "none" } } {})
		assert.same({ private_v4 = "10.99.0.2" }, list.instances[1].addresses)
		assert.same({ private_v4 = { "10.99.0.1" } }, list.instances[1].other_addresses)
	end)

	it("of DigitalOcean lists a reserved IP as a further address", function()
		server:say { path = "/v2/droplets", answers = { { body = [[{"droplets":[{"id":1,"status":"active","networks":{"v4":[
			{"type":"public","ip_address":"192.0.2.9"},{"type":"public","ip_address":"192.0.2.1"}]}}]}]] } } }
		restore = fake.environment { DIGITALOCEAN_TOKEN = "t" }
		local one = assert(require "providers.digitalocean".tag { "etcd", endpoint = server.url, self = "1" } {}).instances[1]
		assert.same({ "192.0.2.9", { public_v4 = { "192.0.2.1" } } }, { one.addresses.public_v4, one.other_addresses })
	end)

	it("of Hetzner takes no label that would be more than one condition", function()
		assert.error_matches(function()
			local ask = require "providers.hetzner".labels { role = "etcd,stage!=prod" }
			return ask
		end, "^hetzner.labels: the label role has an invalid character")
	end)

	it("of Consul takes the agent's address with a scheme or without", function()
		local body = '[{"Node":{"Node":"a","Address":"10.99.0.1"},"Service":{"Address":""}}]'
		server:say { path = "/v1/health/service/etcd", answers = { { body = body } } }
		restore = fake.environment {}
		for _, address in ipairs { server.url, (server.url:gsub("^http://", "")) } do
			local list = assert(require "providers.consul".service { "etcd", address = address, self = "a" } {})
			assert.equal("10.99.0.1", list.instances[1].addresses.private_v4)
		end
	end)

	it("of Consul and of Nomad has machines with IPv6 alone", function()
		restore = fake.environment {}
		for body, service in pairs {
			['[{"Node":{"Node":"a","Address":"fd00::1"},"Service":{"Address":""}}]'] = require "providers.consul".service,
			['[{"NodeID":"a","Address":"fd00::1"}]'] = require "providers.nomad".service,
		} do
			server:say { path = "/v1/", answers = { { body = body } } }
			local list = assert(service { "etcd", address = server.url, self = "a" } {})
			assert.same({ { private_v6 = "fd00::1" }, 5, "unknown" }, { list.instances[1].addresses, list.lag, list.gone })
		end
	end)

	it("of Consul and of Nomad trusts the authorities that the agent's variable names", function()
		restore = fake.environment { CONSUL_CACERT = here:path "none.pem", NOMAD_CACERT = here:path "none.pem" }
		for _, service in ipairs { require "providers.consul".service, require "providers.nomad".service } do
			local ask = service { "etcd", address = server.url:gsub("^http", "https"), self = "a" }
			assert.matches("none%.pem", (select(2, ask {})))
		end
	end)

	it("asks as the table says, and for the further lists in the same way", function()
		server:say({ path = "/region/x/disks?page=2", answers = { { body = '{"list":[{},{}]}' } } },
			{ path = "/region/x/disks", answers = { { body = '{"list":[{}],"next":2}' } } },
			{ path = "/region/x/list", answers = { { body = '{"list":[{"name":"a","ip":"10.99.0.1"}]}' } } })
		local list = assert(provider.json {
			endpoint = function(known) return server.url .. "/region/" .. known.region .. "/" end, here = function() return { region = "x" } end,
			path = "/list", method = "POST", query = { kind = "etcd" }, body = { all = true }, items = "list", headers = { ["X-Mine"] = "1" },
			token_file = here:write("token", "secret\n"), header = { "X-Token", "is %s" }, self = "a", machine = { name = "name", private_v4 = "ip" },
			also = { disks = { path = "/disks", items = "list", next = function(answer) return answer.next end } },
			desired = function(also) return #also.disks end,
		} {})
		assert.equal(3, list.desired)
		for _, request in ipairs(server:asked()) do
			local headers = request.headers
			assert.same({ "1", "is secret" }, { headers["x-mine"], headers["x-token"] })
			if request.method == "POST" then assert.same({ "/region/x/list?kind=etcd", '{"all":true}' }, { request.path, request.body }) end
		end
		assert.equal(3, #server:asked())
	end)

	it("goes by the name of its host where it has no other, and tells what it lacks before it can ask", function()
		local o = { endpoint = server.url, path = "/none", self = "a", machine = { name = "name" } }
		assert.matches("^127%.[%d.]+ GET /none: status 404", (select(2, provider.json(o) {})))
		o.what = "ours"
		assert.matches("^ours GET /none: status 404", (select(2, provider.json(o) {})))
		o.here = function() return nil, "no region", "usage" end
		assert.same({ nil, "no region", "usage" }, { provider.json(o) {} })
	end)

	it("says where the answer should have had a list", function()
		server:say { path = "/list", answers = { { body = '{"of":{"a":1}}' } } }
		local o = { endpoint = server.url, path = "/list", items = "of", self = "a", machine = { name = "name" }, what = "ours" }
		assert.same({ nil, "ours /list: the response has no instance list in its JSON field `of`; "
			.. "check the provider option `endpoint` (in a custom provider, also `path` and `items`)", "parse" },
			{ provider.json(o) {} })
	end)

	it("asks the API through the environment's proxy, and the metadata never", function()
		server:say({ path = "http://api.example/list", answers = { { body = '[{"name":"a","ip":"10.99.0.1"}]' } } },
			{ path = "/id", answers = { { body = "a" } } })
		local script = here:write("ask.lua", ([[
			local provider = require "providers.provider"
			local ask = provider.json { endpoint = "http://api.example", path = "/list", self = { url = %q },
				machine = { name = "name", private_v4 = "ip" } }
			print(assert(ask {}).self)]]):format(server.url .. "/id"))
		local result = assert(proc.run { listener.binary(), "lua", script, timeout = 20,
			env = { http_proxy = server.url, no_proxy = "", NO_PROXY = "" } })
		assert.equal("a\n", result.stdout, result.stderr)
		local asked = server:paths()
		table.sort(asked)
		assert.same({ "GET /id", "GET http://api.example/list" }, asked)
	end)

	it("tells ids with many digits apart, and refuses one id for two machines", function()
		local ask = provider.json { endpoint = server.url, path = "/list", self = "a", machine = { id = "id", name = "name", private_v4 = "ip" } }
		local body = '[{"id":%s,"name":"a","ip":"10.99.0.1"},{"id":%s,"name":"b","ip":"10.99.0.2"}]'
		server:say { path = "/list", answers = { { body = body:format("1234567890123456781", "1234567890123456782") } } }
		local list = assert(ask { deadline = task.now() + 5 })
		assert.same({ 2, "1234567890123456781" }, { #list.instances, list.self })
		server:say { path = "/list", answers = { { body = body:format("7", "7") } } }
		local _, why, code = ask { deadline = task.now() + 5 }
		assert.equal("parse", code)
		assert.truthy(why:find("duplicate instance ID 7 (addresses 10.99.0.1 and 10.99.0.2)", 1, true), why)
	end)

	it("knows a member by an id in its name, where neither name nor address fit", function()
		server:say({ path = "/list?tag=etcd", answers = { { body = '[{"id":1000001,"name":"a","ip":"10.99.0.1"}]' } } }, { path = "/list",
			answers = { { body = '[{"id":1000001,"name":"a","ip":"10.99.0.1"},{"id":1000002,"name":"b","ip":"10.99.0.2"}]' } } })
		local ask = provider.json { endpoint = server.url, path = "/list", select = { tag = "etcd" }, self = "1000001", gone = "dead",
			machine = { id = "id", name = "name", private_v4 = "ip" } }
		local list = assert(ask { deadline = task.now() + 5, missing = { { name = "etcd-1000002" }, { name = "etcd-100000" } } })
		assert.same({ { "etcd-100000" }, "leaving" }, { list.forgotten, list.instances[2].state })
	end)

	it("asks for all machines only where a member is missing", function()
		server:say { path = "/list?tag=etcd", answers = { { body = '[{"name":"a","ip":"10.99.0.1"}]' } } }
		local ask = provider.json { endpoint = server.url, path = "/list", select = { tag = "etcd" }, self = "a", gone = "dead",
			machine = { name = "name", private_v4 = "ip" } }
		assert(ask { deadline = task.now() + 5, missing = {} })
		assert.same({ "GET /list?tag=etcd" }, server:paths())
	end)

	it("finds this machine among those that are not selected, or has no list", function()
		local some = { path = "/list?tag=etcd", answers = { { body = '[{"name":"b","ip":"10.99.0.2"}]' } } }
		server:say(some, { path = "/list", answers = { { body = '[{"name":"a","ip":"10.99.0.1"},{"name":"b","ip":"10.99.0.2"}]' } } })
		local ask = provider.json { endpoint = server.url, path = "/list", select = { tag = "etcd" }, self = "a", machine = { name = "name", private_v4 = "ip" } }
		local list = assert(ask {})
		assert.same({ "a", "leaving", "live" }, { list.self, list.instances[1].state, list.instances[2].state })
		server:say(some, { path = "/list", answers = { { status = 403 } } })
		assert.equal("denied", select(3, ask {}))
	end)

	it("leaves a service alone for as long as that asks for", function()
		server:say { path = "/list", answers = { { status = 429, headers = { ["Retry-After"] = "3600" } } } }
		local ask = provider.json { endpoint = server.url, path = "/list", self = "a", machine = { name = "name" } }
		for _ = 1, 2 do assert.equal("throttled", select(3, ask {})) end
		assert.equal(1, #server:asked())
	end)

	it("trusts the authorities of a file", function()
		local ask = provider.json { endpoint = server.url:gsub("^http", "https"), path = "/list", self = "a", ca = here:path "none.pem",
			machine = { name = "name" } }
		assert.matches("none%.pem", (select(2, ask {})))
	end)

	it("does without an optional answer that it may not have, and without no other", function()
		local ask = provider.json { endpoint = server.url, path = "/list", self = "a", machine = { name = "name", private_v4 = "ip" }, pause = 0,
			also = { x = { path = "/x", optional = true } }, desired = function(also) return also.x == false and 5 or 3 end }
		for status, desired in pairs { [403] = 5, [404] = 5, [400] = false } do
			server:say({ path = "/list", answers = { { body = '[{"name":"a","ip":"10.99.0.1"}]' } } }, { path = "/x", answers = { { status = status } } })
			local list = ask { deadline = task.now() + 5 }
			assert.equal(desired, list and list.desired or false)
		end
	end)

	it("has no complete list where one page shows that it is not whole, and does not guess who this machine is", function()
		server:say({ path = "/list?page=2", answers = { { body = '{"of":[{"name":"b","ip":"198.51.100.2"}]}' } } },
			{ path = "/list", answers = { { body = '{"of":[{"name":"a","ip":"198.51.100.1"}],"silent":"zone 2 is silent","next":"2"}' } } })
		local o = { endpoint = server.url, path = "/list", next = "next", page = "page", machine = { name = "name", private_v4 = "ip" },
			items = function(answer) return answer.of, answer.silent end }
		local _, why, code = provider.json(o) { deadline = task.now() + 5 }
		assert.same({ "parse", true }, { code, why:find("no listed instance has one of this node's", 1, true) ~= nil })
		o.self = "a"
		local list = assert(provider.json(o) { deadline = task.now() + 5 })
		assert.same({ 2, false, "zone 2 is silent" }, { #list.instances, list.complete, list.why })
	end)

	it("need not know this machine where its list is a part of another", function()
		local answers = { { body = '[{"name":"a","ip":"198.51.100.1"}]' } }
		server:say({ path = "/list", answers = answers }, { path = "/id", answers = { { status = 503 }, { status = 404 } } })
		local ask = provider.json { endpoint = server.url, path = "/list", self = { url = server.url .. "/id" },
			machine = { name = "name", private_v4 = "ip" } }
		local list = assert(ask { deadline = task.now() + 5, part = true })
		assert.same({ 1, nil }, { #list.instances, list.self })
		assert.equal(2, #server:asked()) -- the metadata once, or each look would wait for them
		local _, why, code = ask { deadline = task.now() + 5 }
		assert.equal("missing", code)
		assert.truthy(why:find("set the provider option `self`", 1, true), why)
	end)

	local whole = { endpoint = "http://x", path = "/", machine = {} }
	for what, change in pairs {
		["endpoint: expected a non-empty string or a function, got nothing"] = { endpoint = false },
		["path: expected a non-empty, single-line string, got nothing"] = { path = false },
		["machine: expected a table, got nothing"] = { machine = false },
		["self: expected an ID, an address, or { url = METADATA_URL }, got 7"] = { self = 7 },
		["token_variable: expected an environment variable name"] = { token_variable = { 7 } },
		["desired: expected a whole number from 1 to 1000, or a function, got 1.5"] = { desired = 1.5 },
		["`ca` has no effect when `tls` is set"] = { ca = "/ca.pem", tls = { cert = "/client.pem" } },
		["unknown option itmes; did you mean items?"] = { itmes = "a" },
		["machine: unknown option adress"] = { machine = { adress = "a" } },
		["states.on: expected booting, live, leaving, dead or unknown, got \"up\""] = { states = { on = "up" } },
		["next: expected a JSON path such as \"meta.next\", or a function, got \"a..b\""] = { next = "a..b" },
		["also.x: unknown option pth; did you mean path?"] = { also = { x = { pth = "/" } } },
		["gone: expected \"dead\" or \"unknown\""] = { gone = "alive" },
	} do
		it("says what is wrong in the table: " .. what, function()
			local o = {}
			for _, part in ipairs { whole, change } do
				for key, value in pairs(part) do o[key] = value or nil end
			end
			local fine, why = pcall(function()
				local made = provider.json(o)
				return made
			end)
			assert.is_false(fine)
			assert.truthy(why:find(what, 1, true), why)
			assert.truthy(why:find "provider_spec.lua:", why)
		end)
	end
end)

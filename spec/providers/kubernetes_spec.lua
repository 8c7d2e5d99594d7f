-- What is Kubernetes' own: what a service and its StatefulSet must say, and a pod that is in several slices.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local json = require "core.json"
local kubernetes = require "providers.kubernetes"
local net = require "core.net"
local served = require "spec.providers.served"
local task = require "core.task"

local CLOUD = clouds["kubernetes.endpoints"]

served.describe("kubernetes", function(s)
	local machines = { { name = "etcd-0", address = "10.99.0.1" } }

	local function make(o)
		o.self, o.token_file = "etcd-0", s.here:write("token", "t")
		return CLOUD.make(o)
	end

	it("names a pod as the service makes it known, and has its addresses from every slice", function()
		local rules = CLOUD.others { {}, {}, {} }
		local body = json.decode(CLOUD.page(machines))
		body.items[2] = { addressType = "IPv6", endpoints = { { addresses = { "fd00::1" }, targetRef = { name = "etcd-0" } } } }
		s.server:say({ path = CLOUD.list, answers = { { body = json.encode(body) } } }, table.unpack(rules))
		local inventory = assert(s:look(make))
		assert.same({ true, 3, { private_v4 = "10.99.0.1", private_v6 = "fd00::1", hostname = "etcd-0.etcd.db.svc.cluster.local" } },
			{ inventory.complete, inventory.desired, inventory.instances[1].addresses })
		assert.truthy(table.concat(s.server:paths(), " "):find("labelSelector=kubernetes.io%2Fservice-name%3Detcd", 1, true))
	end)

	it("takes no other list for one of slices", function()
		for _, body in ipairs { '{"kind":"PodList","items":[]}', '{"kind":"EndpointSliceList"}' } do
			s.server:say({ path = CLOUD.list, answers = { { body = body } } }, table.unpack(CLOUD.others(machines)))
			local _, why, code = s:look(make)
			assert.equal("parse", code)
			assert.matches("the response has no instance list", why)
		end
	end)

	it("shows a token again that the API server has refused, as it does for seconds after its start", function()
		local refused = { status = 401, body = '{"message":"Unauthorized"}' }
		s.server:say({ path = CLOUD.list, answers = { refused, refused, { body = CLOUD.page(machines) } } }, table.unpack(CLOUD.others(machines)))
		local ask = make { endpoint = s.server.url, pause = 0 }
		assert.equal("auth", (select(3, ask {})))
		assert.equal(1, #assert(ask {}).instances)
	end)

	it("asks the API server that the pod's environment names", function()
		s:environment { KUBERNETES_SERVICE_HOST = "127.0.0.1", KUBERNETES_SERVICE_PORT = s.server.refused:match "%d+$" }
		local _, why, code = kubernetes.endpoints { service = "etcd", namespace = "db", token_file = s.here:write("token", "t"),
			ca = s.here:write("ca", "") } { deadline = task.now() + 0.3 }
		assert.same("refused", code, why)
	end)

	for what, case in pairs {
		["the service etcd hides pods that are not ready; set `publishNotReadyAddresses: true`"] = { 1, '{"spec":{}}' },
		["the StatefulSet etcd starts one pod at a time; recreate it with `podManagementPolicy: Parallel`"] = { 2,
			'{"items":[{"metadata":{"name":"etcd"},"spec":{"serviceName":"etcd","replicas":3}}]}' },
	} do
		it("tells that " .. what, function()
			local rules = CLOUD.others(machines)
			rules[case[1]].answers = { { body = case[2] } }
			s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(machines) } } }, table.unpack(rules))
			local inventory = assert(s:look(make))
			assert.is_false(inventory.complete)
			assert.truthy(inventory.why:find(what, 1, true), inventory.why)
		end)
	end

	for what, case in pairs {
		["a StatefulSet of one pod as it is"] = { '{"serviceName":"etcd","replicas":1}', 1 },
		["no StatefulSet of another service for its own"] = { '{"serviceName":"web","replicas":2}' },
	} do
		it("takes " .. what, function()
			local rules = CLOUD.others(machines)
			rules[2].answers = { { body = '{"items":[{"metadata":{"name":"x"},"spec":' .. case[1] .. "}]}" } }
			s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(machines) } } }, table.unpack(rules))
			local inventory = assert(s:look(make))
			assert.same({ true, case[2] }, { inventory.complete, inventory.desired }, inventory.why)
		end)
	end

	it("names pods below the domain of the cluster, and not those without a host name", function()
		local body = json.decode(CLOUD.page { machines[1], { name = "etcd-1", address = "10.99.0.2" } })
		body.items[1].endpoints[2].hostname = nil
		s.server:say({ path = CLOUD.list, answers = { { body = json.encode(body) } } }, table.unpack(CLOUD.others(machines)))
		local inventory = assert(s:look(function(o)
			o.domain = "k8s.example"
			return make(o)
		end))
		assert.equal("etcd-0.etcd.db.svc.k8s.example", inventory.instances[1].addresses.hostname)
		assert.same({ private_v4 = "10.99.0.2" }, inventory.instances[2].addresses)
		assert.matches("not k8s.example, set the option `domain`", inventory.instances[1].address_advice.hostname, 1, true)
		assert.is_nil(inventory.instances[2].address_advice)
	end)

	it("does without a token by a proxy, and without what its role may not read", function()
		s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(machines) } } }, { path = "/api/", answers = { { status = 403 } } },
			{ path = "/apis/apps/", answers = { { status = 403 } } })
		local inventory = assert(s:look(function(o)
			o.service, o.namespace, o.self = "etcd", "db", "etcd-0"
			return kubernetes.endpoints(o)
		end))
		assert.same({ true, nil }, { inventory.complete, inventory.desired })
		assert.matches("replicas", inventory.size_setting)
	end)

	for what, case in pairs { ["no pod"] = { {}, "parse" }, ["only other pods"] = { machines, "conflict" } } do
		it("tells a new pod that it is not listed yet, if the Service lists " .. what, function()
			s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(case[1]) } } }, table.unpack(CLOUD.others(machines)))
			local _, why, code = s:look(CLOUD.make)
			assert.matches("the Service etcd does not list this pod yet", why)
			assert.same({ case[2] }, { code, why:match "self" })
		end)
	end

	it("waits for its own pod before a start, but only the first time", function()
		local fake = stub(net, "interfaces", { "10.99.0.1" })
		finally(function() fake:revert() end)
		local unlisted, listed = { body = CLOUD.page {} }, { body = CLOUD.page(machines) }
		local function serve(...) s.server:say({ path = CLOUD.list, answers = { ... } }, table.unpack(CLOUD.others(machines))) end
		serve(unlisted, listed)
		assert.equal("etcd-0", assert(CLOUD.make { endpoint = s.server.url } { acts = true }).self)

		local discover = CLOUD.make { endpoint = s.server.url }
		serve(unlisted)
		assert.is_nil((discover { acts = true, deadline = task.now() + 0.9 }))
		serve(unlisted, listed)
		assert.is_nil((discover { acts = true }))
	end)

	it("says what a policy lacks", function()
		assert.error_matches(function() kubernetes.endpoints {} end, "kubernetes.endpoints: the option `service` is required")
		local _, why = s:look(function(o)
			o.service, o.token_file = "etcd", "/nonexistent/token"
			return kubernetes.endpoints(o)
		end)
		assert.truthy(why:find("set the provider option `namespace`", 1, true), why)
	end)

	describe("with several StatefulSets", function()
		local function discover(...)
			local rules, sets = CLOUD.others(machines), {}
			for i, spec in ipairs { ... } do sets[i] = { metadata = { name = "zone-" .. i }, spec = spec } end
			rules[1].answers = { { body = '{"spec":{"publishNotReadyAddresses":true,"selector":{"app":"etcd"}}}' } }
			rules[2].answers = { { body = json.encode { items = sets } } }
			s.server:say({ path = CLOUD.list, answers = { { body = CLOUD.page(machines) } } }, table.unpack(rules))
			return assert(s:look(make))
		end
		local single = { serviceName = "etcd", replicas = 1 }

		it("adds up their replicas", function()
			local list = discover(single, { serviceName = "etcd", replicas = 2, podManagementPolicy = "Parallel" }, { serviceName = "etcd", replicas = 0 })
			assert.same({ 3, true }, { list.desired, list.complete })
		end)

		it("counts a set that the Service selects under another serviceName", function()
			local function labelled(app) return { serviceName = "other", replicas = 1, template = { metadata = { labels = { app = app } } } } end
			assert.equal(2, discover(single, labelled "etcd", labelled "web").desired)
		end)

		it("checks the podManagementPolicy of each", function()
			local list = discover(single, { serviceName = "etcd", replicas = 2, podManagementPolicy = "OrderedReady" })
			assert.is_false(list.complete)
			assert.matches("zone%-2 starts one pod .*podManagementPolicy", list.why)
		end)
	end)
end)

-- Where the providers ask first, as the service's documentation has it: the address alone decides which machines are
-- listed, and which service answers.
-- SPDX-License-Identifier: MIT
local azure = require "providers.azure"
local consul = require "providers.consul"
local digitalocean = require "providers.digitalocean"
local exchange = require "cloud.rest.exchange"
local fake = require "spec.cloud.aws.fake"
local hetzner = require "providers.hetzner"
local kubernetes = require "providers.kubernetes"
local linode = require "providers.linode"
local nomad = require "providers.nomad"

-- The first question of a look in this environment.
local function first(make, environment)
	local ask, asked = exchange.ask, nil
	local restore = fake.environment(environment or {})
	exchange.ask = function(q)
		asked = asked or q
		return nil, "nobody answers", "missing"
	end
	local fine, why = pcall(function() return make() {} end)
	exchange.ask = ask
	restore()
	assert.is_true(fine, why)
	return asked
end

describe("where a provider asks:", function()
	local METADATA = "http://169.254.169.254/"

	for what, case in pairs {
		["the servers with all labels"] = { function() return hetzner.labels { stage = "prod", role = "etcd", self = "1" } end,
			"https://api.hetzner.cloud/v1/servers?label_selector=role%3Detcd%2Cstage%3Dprod&per_page=50" },
		["the droplets with a tag"] = { function() return digitalocean.tag { "etcd", self = "1" } end,
			"https://api.digitalocean.com/v2/droplets?per_page=200&tag_name=etcd" },
		["all Linodes"] = { function() return linode.tag { "etcd", self = "1" } end,
			"https://api.linode.com/v4/linode/instances?page_size=500" },
		["Hetzner's metadata, who this machine is"] = { function() return hetzner.labels { role = "etcd" } end,
			METADATA .. "hetzner/v1/metadata/instance-id" },
		["DigitalOcean's metadata, who this machine is"] = { function() return digitalocean.tag "etcd" end, METADATA .. "metadata/v1/id" },
	} do
		it(what, function() assert.equal(case[2], first(case[1]).url) end)
	end

	it("Azure's metadata, through no proxy", function()
		local question = first(function() return azure.vmss() end)
		assert.same({ METADATA .. "metadata/instance?api-version=2021-02-01", { Metadata = "true" }, true },
			{ question.url, question.headers, question.direct })
	end)

	it("the agent of Consul that the variables name, or this machine's", function()
		local function make() return consul.service { "etcd", tag = "prod", datacenter = "two" } end
		for at, environment in pairs {
			["http://127.0.0.1:8500"] = { CONSUL_HTTP_ADDR = "" }, ["http://10.0.0.1:8500"] = { CONSUL_HTTP_ADDR = "10.0.0.1:8500" },
			["https://10.0.0.2:8501"] = { CONSUL_HTTP_ADDR = "10.0.0.2:8501", CONSUL_HTTP_SSL = "true" },
			["https://10.0.0.3:8500"] = { CONSUL_HTTP_ADDR = "http://10.0.0.3:8500", CONSUL_HTTP_SSL = "true" },
			["https://10.0.0.4:8501"] = { CONSUL_HTTP_ADDR = "https://10.0.0.4:8501", CONSUL_HTTP_SSL = "false" },
			["http://10.0.0.5:8500"] = { CONSUL_HTTP_ADDR = "http://10.0.0.5:8500", CONSUL_HTTP_SSL = "0" },
			["https://127.0.0.1:8500"] = { CONSUL_HTTP_ADDR = "", CONSUL_HTTP_SSL = "1" },
		} do
			assert.equal(at .. "/v1/health/service/etcd?dc=two&tag=prod", first(make, environment).url)
		end
	end)

	it("Consul's `address` over HTTPS if CONSUL_HTTP_SSL is set, unless it has a scheme", function()
		for address, scheme in pairs { ["127.0.0.1:8500"] = "^https:", ["http://127.0.0.1:8500"] = "^http:" } do
			local function make() return consul.service { "etcd", address = address } end
			assert.matches(scheme, first(make, { CONSUL_HTTP_SSL = "true" }).url)
		end
	end)

	it("the agent of Nomad that the variable or the policy names, or this machine's", function()
		local function make(address)
			return function() return nomad.service { "etcd", namespace = "db", address = address } end
		end
		local elsewhere = { NOMAD_ADDR = "https://10.0.0.1:4646" }
		assert.equal("http://127.0.0.1:4646/v1/service/etcd?namespace=db", first(make(), { NOMAD_ADDR = "" }).url)
		assert.equal("https://10.0.0.1:4646/v1/service/etcd?namespace=db", first(make(), elsewhere).url)
		assert.equal("http://10.0.0.2:4646/v1/service/etcd?namespace=db", first(make "http://10.0.0.2:4646", elsewhere).url)
	end)

	it("the API server that a pod's variables name, with the pod's token and authorities", function()
		local function make() return kubernetes.endpoints { service = "etcd", namespace = "db", self = "etcd-0" } end
		local path = "/apis/discovery.k8s.io/v1/namespaces/db/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3Detcd&limit=500"
		local question = first(make, { KUBERNETES_SERVICE_HOST = "fd00::1", KUBERNETES_SERVICE_PORT = "6443" })
		assert.same({ "https://[fd00::1]:6443" .. path, "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt", "function" },
			{ question.url, question.ca, type(question.token) })
		assert.equal("https://10.0.0.1:443" .. path, first(make, { KUBERNETES_SERVICE_HOST = "10.0.0.1" }).url)
		assert.equal("https://kubernetes.default.svc" .. path, first(make).url)
	end)
end)

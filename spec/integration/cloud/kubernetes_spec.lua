-- The Kubernetes provider against a real API server and its controllers. The spec sets the status of the pods.
-- SPDX-License-Identifier: MIT
local isolated = require "spec.integration.isolated"
local kube = require "spec.integration.kube"
local kubernetes = require "providers.kubernetes"
local served = require "spec.providers.served"
local world = require "spec.integration.world"

local URL, MERGE = kube.URL, "application/merge-patch+json"
local CORE, SETS = "/api/v1/namespaces/db/", "/apis/apps/v1/namespaces/db/statefulsets"
local SUPERVISED, INIT = "examples/kubernetes.yaml", "examples/kubernetes-init.yaml"

-- Starts the control plane.  Returns an administrator's client and the CA certificate.
local function start(w)
	w:process("storage", { isolated.cache .. "/bin/etcd-3.5", "--data-dir", w.root .. "/etcd", "--unsafe-no-fsync" })
	local api, ca = kube.start_api_server(w, "http://127.0.0.1:2379")
	kube.start_controllers(w, "statefulset,endpointslice,serviceaccount")
	assert(api("POST", "/api/v1/namespaces", { metadata = { name = "db" } }))
	assert(api("POST", "/api/v1/nodes", { metadata = { name = "node", labels = { ["topology.kubernetes.io/zone"] = "a" } } }))
	world.wait(function() return api("GET", "/api/v1/namespaces/kube-system/serviceaccounts/default") and api("GET", CORE .. "serviceaccounts/default") end,
		30, "the controllers run", 0.2)
	return api, ca
end

-- Creates the objects of a manifest.  An unknown field is an error.
local function create(api, manifest, query)
	for document in ("\n" .. manifest .. "\n---"):gmatch "(.-)\n%-%-%-" do
		local version, kind = document:match '\napiVersion: "?([%w./]+)', document:match '\nkind: "?(%a+)'
		local path = ("/%s/%s/namespaces/%s/%ss?fieldValidation=Strict%s")
			:format(version == "v1" and "api" or "apis", version, document:match 'namespace: "?([%w-]+)' or "db", kind:lower(), query or "")
		assert(api("POST", path, document, "application/yaml"))
	end
end

local function run_pod(api, name, address)
	local path = CORE .. "pods/" .. name
	world.wait(function() return api("POST", path .. "/binding", { metadata = { name = name }, target = { name = "node" } }) end, 30, name .. " exists")
	return assert(api("PATCH", path .. "/status", { status = { phase = "Running", podIP = address, podIPs = { { ip = address } } } }, MERGE))
end

describe("kubernetes.endpoints with a real API server", function()
	isolated.it("kubernetes", "follows the pods of the example, with the example's role", function(w)
		local api, ca = start(w)
		create(api, world.succeed(world.binary, "render", "examples/static-pod.lua"):gsub("^==[^\n]*\n", ""), "&dryRun=All")
		create(api, world.read(INIT), "&dryRun=All")
		create(api, world.read(SUPERVISED))
		world.write(w.root .. "/token", assert(api("POST", CORE .. "serviceaccounts/etcd/token", '{"spec":{}}')).status.token)
		local discover = kubernetes.endpoints { service = "etcd", namespace = "db", self = "etcd-0", endpoint = URL, ca = ca, token_file = w.root .. "/token" }
		local function await(states)
			return world.wait(function()
				local list, message = discover {}
				return list and served.states(list) == states and list, message or served.states(list)
			end, 30, states, 0.2)
		end

		run_pod(api, "etcd-0", "10.1.0.1")
		local list = await "etcd-0 live" -- pending pods are not listed
		assert.same({ 3, true, "a", { private_v4 = "10.1.0.1", hostname = "etcd-0.etcd.db.svc.cluster.local" } },
			{ list.desired, list.complete, list.instances[1].zone, list.instances[1].addresses })

		run_pod(api, "etcd-1", "10.1.0.2")
		assert(api("DELETE", CORE .. "pods/etcd-1"))
		await "etcd-0 live, etcd-1 leaving"
		assert(api("DELETE", CORE .. "pods/etcd-1?gracePeriodSeconds=0"))
		run_pod(api, "etcd-1", "10.1.0.9")
		assert.equal("10.1.0.9", await "etcd-0 live, etcd-1 live".instances[2].addresses.private_v4)

		-- A second set, which the API lists first.
		local spec = assert(api("GET", SETS .. "/etcd")).spec
		spec.replicas, spec.podManagementPolicy = 1, nil
		assert(api("POST", SETS, { metadata = { name = "another" }, spec = spec }))
		run_pod(api, "another-0", "10.1.0.4")
		list = await "another-0 live, etcd-0 live, etcd-1 live"
		assert.same({ 4, true }, { list.desired, list.complete })
		assert(api("PATCH", SETS .. "/another", { spec = { replicas = 2 } }, MERGE))
		list = assert(discover {})
		assert.same({ 5, false }, { list.desired, list.complete })
		assert.matches("another starts one pod .*podManagementPolicy", list.why)
	end)
end)

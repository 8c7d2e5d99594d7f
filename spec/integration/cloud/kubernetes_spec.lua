-- The Kubernetes provider and the example manifests against a real API server and its controllers.
-- The spec stands in for the scheduler and the kubelet.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local http = require "core.http"
local isolated = require "spec.integration.isolated"
local kube = require "spec.integration.kube"
local kubelet = require "spec.integration.kubelet"
local kubernetes = require "providers.kubernetes"
local proc = require "core.proc"
local served = require "spec.providers.served"
local world = require "spec.integration.world"

local URL, MERGE = kube.URL, "application/merge-patch+json"
local CORE, SETS = "/api/v1/namespaces/db/", "/apis/apps/v1/namespaces/db/statefulsets"
local SUPERVISED, INIT = "examples/kubernetes.yaml", "examples/kubernetes-init.yaml"
local PODS = { "etcd-0", "etcd-1", "etcd-2" }

-- Starts the control plane.  Returns an administrator's client and the CA certificate.
local function start(w)
	w:process("storage", { isolated.cache .. "/bin/etcd-3.5", "--data-dir", w.root .. "/etcd", "--unsafe-no-fsync" })
	local api, ca = kube.start_api_server(w, "http://127.0.0.1:2379", "--bind-address=0.0.0.0")
	kube.start_controllers(w, "statefulset,endpointslice,serviceaccount,disruption")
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

describe("the example manifests", function()
	local function set_ready(api, name, seconds_ago)
		local ready = { type = "Ready", status = "True", lastTransitionTime = os.date("!%Y-%m-%dT%H:%M:%SZ", os.time() - seconds_ago) }
		assert(api("PATCH", CORE .. "pods/" .. name .. "/status", { status = { conditions = { ready } } }, MERGE))
	end

	local function await_status(api, path, wanted)
		world.await_same(wanted, function()
			local status, found = assert(api("GET", path)).status, {}
			for key in pairs(wanted) do found[key] = status[key] end
			return found
		end)
	end

	for _, example in ipairs { SUPERVISED, INIT } do
		isolated.it("kubernetes", example .. " spreads its pods, and has them updated and evicted one at a time", function(w)
			local api = start(w)
			create(api, world.read(example))
			local function is_terminating(name) return assert(api("GET", CORE .. "pods/" .. name)).metadata.deletionTimestamp ~= nil end
			local function evict(name)
				return api("POST", CORE .. "pods/" .. name .. "/eviction", { apiVersion = "policy/v1", kind = "Eviction", metadata = { name = name } })
			end
			local function replace(name, address)
				world.wait(function() return is_terminating(name) end, 30, name .. " is terminating")
				assert(api("DELETE", CORE .. "pods/" .. name .. "?gracePeriodSeconds=0"))
				run_pod(api, name, address)
			end
			for i, name in ipairs(PODS) do
				run_pod(api, name, "10.1.0." .. i)
				set_ready(api, name, 3600)
			end

			local pod = assert(api("GET", CORE .. "pods/etcd-0"))
			local rules = assert(pod.spec.affinity, "no affinity").podAntiAffinity
			local term = rules.preferredDuringSchedulingIgnoredDuringExecution[1].podAffinityTerm
			assert.is_nil(rules.requiredDuringSchedulingIgnoredDuringExecution)
			assert.same({ topologyKey = "kubernetes.io/hostname", labelSelector = assert(api("GET", SETS .. "/etcd")).spec.selector }, term)

			-- The controller updates the status at the end of the pass in which it would delete the next pod.
			assert(api("PATCH", SETS .. "/etcd", { spec = { template = { metadata = { annotations = { restarted = "1" } } } } }, MERGE))
			replace("etcd-2", "10.1.0.4")
			set_ready(api, "etcd-2", 31) -- DNS may have had the old address until now
			await_status(api, SETS .. "/etcd", { updatedReplicas = 1, readyReplicas = 3, availableReplicas = 2 })
			assert.is_false(is_terminating "etcd-1")
			set_ready(api, "etcd-2", 60)
			replace("etcd-1", "10.1.0.5")
			set_ready(api, "etcd-1", 0)

			-- The budget does not wait for minReadySeconds.
			await_status(api, "/apis/policy/v1/namespaces/db/poddisruptionbudgets/etcd", { expectedPods = 3, disruptionsAllowed = 1 })
			assert(evict "etcd-0")
			assert.matches("status 429: .*disruption budget", (select(2, evict "etcd-2")))
		end)
	end
end)

describe("the pods of the examples", function()
	local GUIDE = assert(fs.read "docs/guides/kubernetes.md")

	-- Creates the objects of a manifest, and returns its pods, whose containers have yet to be started.
	local function create_pods(w, manifest, domain)
		local api, ca = start(w)
		create(api, manifest)
		kubelet.start(w)
		local objects, hosts, pods = {}, { "127.0.0.1 localhost" }, {}
		for i, name in ipairs(PODS) do
			objects[i] = run_pod(api, name, "10.96.1." .. i)
			table.insert(hosts, ("%s %s.etcd.db.svc.%s"):format(objects[i].status.podIP, name, domain))
		end
		for i, object in ipairs(objects) do pods[i] = kubelet.create(w, object, { api = api, ca = ca, hosts = table.concat(hosts, "\n") }) end
		return pods
	end

	local function start_pods(w, pods)
		local inits = {}
		for i, pod in ipairs(pods) do inits[i] = pod.spec.initContainers and kubelet.run(w, pod, pod.spec.initContainers[1]) end
		local started = {}
		world.wait(function() -- an init container may wait for another pod's etcd
			local all = true
			for i, pod in ipairs(pods) do
				if not started[i] and (not inits[i] or inits[i].done) then
					assert.equal(0, inits[i] and inits[i]:exit() or 0)
					started[i] = kubelet.run(w, pod, pod.spec.containers[1])
				end
				all = all and started[i]
			end
			return all
		end, 60, "the init containers have finished")
		for _, pod in ipairs(pods) do
			local probe = pod.spec.containers[1].readinessProbe.httpGet
			world.wait(function()
				local response, message = http.request { url = ("http://%s:%d%s"):format(pod.address, probe.port, probe.path), timeout = 5 }
				return response and response.status == 200, message or response.body
			end, 60, pod.name .. " is ready")
		end
	end

	-- Returns the exit status and the output of a command.
	local function exec(w, pod, ...)
		local run = kubelet.run(w, pod, pod.spec.containers[1], { "etcd-bootstrap", ... })
		return run:exit(), run:stdout() .. run:log()
	end

	local function edit_policy(pod, pattern, replacement)
		local path = pod.dir .. "/volumes/policy/policy.lua"
		assert(fs.write(path, (world.read(path):gsub(pattern, replacement)), { mode = "0644" }))
	end

	local as_root = proc.uid() == 0 and isolated.it or function(_, name) pending(name .. " (needs root)") end

	for _, example in ipairs { SUPERVISED, INIT } do
		as_root("kubernetes", example .. " bootstraps and restarts with the guide's security context", function(w)
			local shown = assert(GUIDE:match "```yaml\n(securityContext:.-)```", "the guide shows no security context")
			local manifest = world.read(example):gsub("\n      serviceAccountName: etcd", "%0" .. ("\n" .. shown):gsub("\n", "\n      "))
			local pods = create_pods(w, manifest, "cluster.local")
			start_pods(w, pods)
			local cluster_id = w:converge "etcd-0 etcd-1 etcd-2"
			w:must_put("etcd-0", "key", "value")
			local context = pods[1].spec.securityContext
			assert.is_true(context.runAsNonRoot and context.runAsUser > 0)
			assert.equal(context.runAsUser, assert(fs.stat(pods[1].dir .. "/volumes/data/etcd/member")).uid)

			for _, pod in ipairs(pods) do
				w:stop(pod.name)
				kubelet.apply_fs_group(pod)
			end
			start_pods(w, pods)
			assert.equal(cluster_id, w:converge "etcd-0 etcd-1 etcd-2")
			w:must_get("etcd-2", "key", "value")
			assert.equal("700\n", world.succeed("stat", "-c", "%a", pods[1].dir .. "/volumes/data/etcd.state"):sub(-4))
			if example == SUPERVISED then
				local command = assert(GUIDE:match "kubectl exec etcd%-0 %-%- etcd%-bootstrap (%a+)\n", "the guide shows no kubectl exec")
				world.wait(function()
					local status, output = exec(w, pods[1], command)
					return status == 0, output
				end, 30, command .. " finds no problem")
			end
		end)
	end

	as_root("kubernetes", "respond to an IPv6 probe only with the `listen` address in the example's comment", function(w)
		local pod = create_pods(w, world.read(SUPERVISED), "cluster.local")[1]
		local function probe(host)
			local response, _, code = http.request { url = ("http://%s:2382/readyz"):format(host), timeout = 5 }
			return response and response.status or code
		end
		local function probe_ipv6()
			kubelet.run(w, pod, pod.spec.containers[1])
			world.await_same(503, function() return probe(pod.address) end)
			local result = probe "[fd00::2]"
			w:stop(pod.name)
			return result
		end
		world.succeed("ip", "addr", "add", "fd00::1/64", "dev", "br0", "nodad")
		world.succeed("nsenter", "-t", tostring(pod.sandbox.pid), "-n", "ip", "addr", "add", "fd00::2/64", "dev", "eth0", "nodad")
		assert.equal("refused", probe_ipv6())
		edit_policy(pod, '"0%.0%.0%.0:2382"', (assert(world.read(SUPERVISED):match '"%[::%]:%d+"', "no address for IPv6")))
		assert.equal(503, probe_ipv6())
	end)

	as_root("kubernetes", "name the option `domain` under another cluster domain, and bootstrap once it is set", function(w)
		local pods = create_pods(w, world.read(SUPERVISED), "k8s.example")
		for _, pod in ipairs(pods) do kubelet.run(w, pod, pod.spec.containers[1]) end
		local advice = "if the cluster domain is not cluster.local, set the option `domain`"
		w.machines["etcd-0"].run:says(advice, 60)
		world.await_match("option `domain`", function() return assert(http.request { url = "http://10.96.1.1:2382/readyz" }).body end)
		for _, command in ipairs { "status", "diagnose" } do
			assert.matches(advice, (select(2, exec(w, pods[1], command))), 1, true)
		end
		for _, pod in ipairs(pods) do w:stop(pod.name) end
		assert.matches(advice, (select(2, exec(w, pods[1], "run", "--timeout", "8"))), 1, true)

		for _, pod in ipairs(pods) do edit_policy(pod, 'service = "etcd"', '%0, domain = "k8s.example"') end
		start_pods(w, pods)
		w:converge "etcd-0 etcd-1 etcd-2"
	end)
end)

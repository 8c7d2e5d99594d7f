-- The shipped manifests and the text of the Kubernetes guide, on real kubelets and under a writer.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local etcd = require "spec.integration.cluster"
local kubernetes = require "spec.integration.containers.kubernetes"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local GUIDE, SUPERVISED, INIT = "guides/kubernetes.md", "examples/kubernetes.yaml", "examples/kubernetes-init.yaml"
local PODS = { "etcd-0", "etcd-1", "etcd-2" }
local DNS_TTL = 30 -- seconds

local function replace(text, pattern, replacement)
	local result, count = text:gsub(pattern, replacement)
	assert(count > 0, "the manifest has no " .. pattern)
	return result
end

local function manifest_of(ns, example)
	local text = replace(world.read(example), "image: etcd%-bootstrap\n", "image: " .. ns:image "etcd-bootstrap-3.6" .. "\n")
	return example == INIT and replace(text, "image: etcd:%S+", "image: " .. ns:image "etcd-3.6") or text
end

-- Returns a writer, and the members.
local function install(ns, manifest)
	ns:apply(manifest)
	ns:run "kubectl create service clusterip client --tcp=2379; kubectl set selector service client app=etcd"
	ns:await_ready "etcd"
	local writer = ns:writer "client"
	return writer, ns:await_members(writer, table.concat(PODS, " "))
end

local function url_of(pod)
	return ("http://%s:2379"):format(pod.status.podIP)
end

-- Checks that every pod is a voter with all acknowledged writes, and that only the pod `replaced` has become a new
-- member since the members were `before`. Returns the members.
local function verify(ns, writer, before, replaced)
	local members = ns:wait(function()
		local now = ns:await_members(writer, before.names)
		return (not replaced or now.by[replaced].id ~= before.by[replaced].id) and now
	end, 60, "the member is replaced")
	ns:await_ready "etcd"
	ns:verify(writer)
	for _, name in ipairs(PODS) do
		if name ~= replaced then world.invariant(assert.equal, before.by[name].id, members.by[name].id, name .. " is a new member") end
		local url = url_of(ns:await_pod(name))
		world.invariant(assert.same, {}, ns:wait(function() return writer:missing(url) end, 30, "a read on " .. name))
	end
	return members
end

local function await_healthy_diagnosis(ns)
	ns:wait(function()
		local status, output = ns:try(manual.block(GUIDE, "kubectl exec etcd-0 -- etcd-bootstrap diagnose"))
		assert.no_match("executable file not found", output, 1, true)
		return status == 0 and output:find "nothing: ", output
	end, 30, "diagnose finds no problem")
end

local function etcd_status(pod)
	for _, status in ipairs(pod.status.containerStatuses) do
		if status.name == "etcd" then return status end
	end
end

-- Sends a signal to process 1 of a pod's etcd container.
local function signal(ns, pod, name)
	ns:on_node(pod.spec.nodeName, ("ctr -n k8s.io tasks kill --signal %s %s"):format(name, etcd_status(pod).containerID:match "%x+$"))
end

local function seconds_of(timestamp)
	return tonumber(world.succeed("date", "--date", timestamp, "+%s"))
end

local function ready_since(pod)
	for _, condition in ipairs(pod.status.conditions) do
		if condition.type == "Ready" then return seconds_of(condition.lastTransitionTime) end
	end
end

local function with_security_contexts(manifest)
	local function indented(text, indent) return (("\n" .. text):gsub("\n$", ""):gsub("\n", "\n" .. indent)) end
	local pod, container = manual.block(GUIDE, "runAsNonRoot"), manual.block(GUIDE, "allowPrivilegeEscalation")
	manifest = replace(manifest, "\n( +)serviceAccountName: etcd", function(indent)
		return indented("serviceAccountName: etcd\n" .. pod, indent)
	end)
	return replace(manifest, "\n( +)(image: %S+)", function(indent, image) return indented(image .. "\n" .. container, indent) end)
end

local function declare_common_tests(it, example)
	it(example .. " keeps every write through a deleted pod, a lost volume and a removed member", function(ns)
		local writer, members = install(ns, manifest_of(ns, example))
		await_healthy_diagnosis(ns)

		local old = ns:await_pod "etcd-0"
		ns:run "kubectl delete pod etcd-0"
		assert.not_equal(old.status.podIP, ns:await_pod("etcd-0", old).status.podIP)
		verify(ns, writer, members)

		ns:await_pod("etcd-1", ns:lose_volumes "etcd-1")
		members = verify(ns, writer, members, "etcd-1")

		local removed = ns:await_pod "etcd-2"
		ns:wait(function() -- etcd refuses while a member has only just connected
			return etcd.change(url_of(ns:await_pod "etcd-0"), "/v3/cluster/member/remove", { ID = members.by["etcd-2"].id })
		end, 30, "etcd-2 is removed")
		verify(ns, writer, members, "etcd-2")
		assert.equal(removed.metadata.uid, ns:await_pod "etcd-2".metadata.uid)
	end)

	it(example .. " spreads its pods, and has them updated and evicted one at a time", function(ns)
		local writer, members = install(ns, manifest_of(ns, example))
		local old, new, nodes = {}, {}, {}
		for i, name in ipairs(PODS) do
			old[i] = ns:await_pod(name)
			assert.is_nil(nodes[old[i].spec.nodeName], "two pods share a node")
			nodes[old[i].spec.nodeName] = true
		end

		ns:run "kubectl rollout restart statefulset etcd"
		for i = #PODS, 1, -1 do new[i] = ns:await_pod(PODS[i], old[i]) end
		for i = 1, #PODS - 1 do
			assert.is_true(seconds_of(new[i].metadata.creationTimestamp) - ready_since(new[i + 1]) > DNS_TTL)
		end
		verify(ns, writer, members)

		assert.not_equal(new[2].spec.nodeName, ns:drain "etcd-1".spec.nodeName)
		verify(ns, writer, members)

		local function evict(name)
			return ns:request("POST", "pods/" .. name .. "/eviction", { apiVersion = "policy/v1", kind = "Eviction", metadata = { name = name } })
		end
		ns:wait(function() return evict "etcd-0" end, 30, "etcd-0 is evicted")
		assert.matches("status 429: .*disruption budget", (select(2, evict "etcd-2")))
		ns:await_pod("etcd-0", new[1])
		verify(ns, writer, members)
	end)

	it(example .. " scales down to one pod with the guide's steps", function(ns)
		local writer = install(ns, manifest_of(ns, example))
		local function command(pattern) return assert(world.read("docs/" .. GUIDE):match("`(etcd%-bootstrap " .. pattern .. ")`")) end
		ns:run "kubectl scale statefulset etcd --replicas=2"
		ns:await_ready "etcd"
		ns:run("kubectl exec etcd-0 -- " .. command "evict %-%-member NAME.-":gsub("NAME", "etcd-2"))
		ns:await_members(writer, "etcd-0 etcd-1")

		local policy = replace(ns:get "configmaps/etcd".data["policy.lua"], "^return {", "%0 size = 1,")
		assert(ns:request("PATCH", "configmaps/etcd", { data = { ["policy.lua"] = policy } }))
		ns:wait(function() return ns:run "kubectl exec etcd-1 -- cat /policy/policy.lua" == policy end, 60, "the pod has the policy")
		ns:run("kubectl exec etcd-1 -- " .. command "leave")
		ns:wait(function() return ns:run "kubectl logs etcd-1":find "the desired size is 1" end, 60, "etcd-1 does not rejoin")
		ns:run "kubectl scale statefulset etcd --replicas=1"
		ns:await_ready "etcd"
		ns:await_members(writer, "etcd-0")
		ns:verify(writer)
	end)

	it(example .. " passes Pod Security `restricted` with the guide's settings, and restarts all pods", function(ns)
		ns:run(("kubectl label namespace %s pod-security.kubernetes.io/{enforce,warn}=restricted"):format(ns.name))
		local function admits(manifest)
			return ns:try("kubectl apply --dry-run=server --warnings-as-errors -f -", manifest) == 0
		end
		local manifest = manifest_of(ns, example)
		assert.is_false(admits(manifest))
		assert.is_true(admits(with_security_contexts(manifest)))
		local writer, members = install(ns, with_security_contexts(manifest))

		ns:run "kubectl delete pods --all"
		for _, name in ipairs(PODS) do ns:await_pod(name) end
		verify(ns, writer, members)
		local user, volume = ns:await_pod "etcd-0".spec.securityContext.runAsUser, ns:volume "data-etcd-0"
		assert.equal(user .. "\n", world.succeed("stat", "-c", "%u", volume .. "/etcd/member"))
		assert.matches("700\n$", world.succeed("stat", "-c", "%a", volume .. "/etcd.state"))
		await_healthy_diagnosis(ns)
	end)
end

kubernetes.describe("on real kubelets,", function(it)
	declare_common_tests(it, SUPERVISED)
	declare_common_tests(it, INIT)

	it(INIT .. " restarts etcd on its data, and never as the old member on an empty disk", function(ns)
		local writer, members = install(ns, manifest_of(ns, INIT))
		local function kill_etcd(pod)
			signal(ns, pod, "KILL")
			ns:wait(function()
				return etcd_status(assert(ns:get("pods/" .. pod.metadata.name))).restartCount > etcd_status(pod).restartCount
			end, 60, "etcd is restarted")
		end
		-- The configuration of a pod that has joined would let an empty etcd take that member's ID.
		ns:await_pod("etcd-1", ns:lose_volumes "etcd-1")
		members = verify(ns, writer, members, "etcd-1")

		local pod = ns:await_pod "etcd-1"
		signal(ns, pod, "STOP")
		world.succeed("rm", "-r", ns:volume "data-etcd-1" .. "/etcd/member")
		kill_etcd(pod)
		local started = ('"msg":"starting local member","local%%-member%%-id":"%s"')
			:format(world.succeed("printf", "%x", members.by["etcd-1"].id))
		local log = ns:wait(function()
			local _, text = ns:try "kubectl logs etcd-1 -c etcd"
			return (text:find "starting local member" or text:find "etcd%.yaml: no such file") and text, text
		end, 30, "etcd has started or exited")
		world.invariant(assert.is_nil, log:match(started), "etcd started as the old member on an empty disk")
		members = verify(ns, writer, members, "etcd-1")

		-- Intact data starts although `run` fails. After the second kill, etcd stays down long enough for the sidecar.
		assert(ns:request("PATCH", "configmaps/etcd", { data = { ["policy.lua"] = "return { listne = true }" } }))
		ns:wait(function() return ns:run "kubectl exec etcd-0 -- cat /policy/policy.lua":find "listne" end, 60, "the pod has the policy")
		repeat kill_etcd(ns:await_pod "etcd-0") until ns:run "kubectl logs etcd-0":find "listne"
		ns:await_pod "etcd-0"
		verify(ns, writer, members)
	end)

	it(SUPERVISED .. " serves each name of its Service with the policy of `init kubernetes`", function(ns)
		local pki, policy = ns.world.root .. "/pki", world.succeed(world.binary, "init", "kubernetes")
		world.succeed(world.binary, "cert", "ca", pki)
		world.succeed(world.binary, "cert", "client", "app", pki)
		ns:run("kubectl create secret generic pki --from-file=" .. pki)
		local manifest = replace(manifest_of(ns, SUPERVISED), "(policy%.lua: |\n).-\n(%-%-%-)", function(head, tail)
			return head .. policy:gsub("[^\n]+", "    %0") .. tail
		end)
		manifest = replace(manifest, "\n( +)volumeMounts:", "%0\n%1  - { name: pki, mountPath: /etc/etcd/pki }")
		ns:apply(replace(manifest, "\n( +)volumes:", "%0\n%1  - { name: pki, secret: { secretName: pki, defaultMode: 0400 } }"))
		ns:run "kubectl expose service etcd --name other --port 2379"
		ns:await_ready "etcd"

		local health = "kubectl exec etcd-0 -- env --chdir /etc/etcd/pki curl --silent --show-error --fail --cacert ca.crt "
			.. "--cert app.crt --key app.key https://%s:2379/health"
		local function await_output(host, text)
			ns:wait(function()
				local _, output = ns:try(health:format(host))
				return output:find(text, 1, true), output
			end, 60, host .. " responds with " .. text)
		end
		local service = "etcd." .. ns.name
		for _, host in ipairs { "etcd", service, service .. ".svc", service .. ".svc.cluster.local" } do
			await_output(host, '"health":"true"')
		end
		await_output("other", "no alternative certificate subject name matches")
	end)
end)

kubernetes.describe("under another cluster domain,", function(it)
	it(SUPERVISED .. " names the option `domain`, and bootstraps with it and the comment's IPv6 address", function(ns)
		local manifest = manifest_of(ns, SUPERVISED)
		local function await_output(command, text)
			ns:wait(function()
				local _, output = ns:try(command)
				return output:find(text, 1, true), output
			end, 60, command .. " prints " .. text)
		end
		local advice = "if the cluster domain is not cluster.local, set the option `domain`"
		local probe = "kubectl exec etcd-0 -- curl --silent --write-out 'status %%{http_code}' 'http://%s:2382/readyz'"
		ns:apply(manifest)
		await_output("kubectl logs etcd-0", advice)
		await_output(probe:format "127.0.0.1", "option `domain`")
		await_output("kubectl exec etcd-0 -- etcd-bootstrap status", advice)
		await_output("kubectl exec etcd-0 -- etcd-bootstrap diagnose", advice)
		await_output(probe:format "[::1]", "status 000")

		manifest = replace(manifest, 'service = "etcd"', '%0, domain = "k8s.example"')
		manifest = replace(manifest, '"0%.0%.0%.0:2382"', (assert(manifest:match '"%[::%]:%d+"', "no address for IPv6")))
		ns:apply(manifest)
		ns:run "kubectl delete pods --all"
		local writer, members = install(ns, manifest)
		assert.equal(("http://etcd-0.etcd.%s.svc.k8s.example:2380"):format(ns.name), members.by["etcd-0"].peer)
		ns:verify(writer)
		await_output(probe:format "[::1]", "status 200")
	end)
end, "k8s.example")

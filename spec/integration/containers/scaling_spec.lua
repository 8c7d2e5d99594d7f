-- Scaling a StatefulSet on real kubelets, under a writer. SEED=N plays another random history.
--
-- Invariant: a member is removed only if its ordinal lies beyond at least one replica, and no acknowledged write is lost.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local chart = require "spec.integration.containers.chart"
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local kubelets = require "spec.integration.containers.kubelets"
local kubernetes = require "spec.integration.containers.kubernetes"
local task = require "core.task"
local world = require "spec.integration.world"

local SEED = tonumber(os.getenv "SEED") or 1
local STEPS = 5
local PARTITION = 300 -- seconds; the guide promises that a scale-down outlasts this
local READ_TOKEN = "cat /var/run/secrets/kubernetes.io/serviceaccount/token"
local GUIDE = world.read "docs/guides/kubernetes.md"

local function names(count)
	local list = {}
	for ordinal = 0, count - 1 do table.insert(list, "etcd-" .. ordinal) end
	return table.concat(list, " ")
end

local function await_size(ns, writer, count)
	ns:await_ready "etcd"
	return ns:await_members(writer, names(count))
end

local function assert_kept(before, after)
	for name, member in pairs(after.by) do
		world.invariant(assert.equal, (before.by[name] or member).id, member.id, name .. " was removed")
	end
end

local function await_hooks(ns, pods)
	for pod in pods:gmatch "%S+" do
		local command = ("kubectl exec %s -- sh -c 'grep -qs if.surplu[s] /proc/*/cmdline'"):format(pod)
		ns:wait(function() return ns:try(command) == 0 end, 10, "the hook has begun")
	end
end

local function assert_no_hook_failed(ns)
	assert.equal("", ns:run "kubectl get events --field-selector reason=FailedPreStopHook -o custom-columns=:message --no-headers")
end

-- Returns values with which a pod's hook creates the file `delayed` on its volume, and starts once that is removed.
local function delayed_hooks(ns)
	ns:run("kubectl create configmap delay --from-file=etcd-bootstrap=/dev/stdin", [[#!/bin/sh
		if [ "$1" = leave ]; then touch /data/delayed; fi
		while [ "$1" = leave ] && [ -e /data/delayed ]; do sleep 0.1; done
		exec /usr/local/bin/etcd-bootstrap "$@"]])
	return { extraVolumes = { { name = "delay", configMap = { name = "delay", defaultMode = tonumber("555", 8) } } },
		extraVolumeMounts = { { name = "delay", mountPath = "/usr/local/sbin" } } }
end

-- Returns the files that delay the pods' hooks.
local function force_while_delayed(ns, pods)
	local files = {}
	for pod in pods:gmatch "%S+" do files[pod] = ns:volume("data-" .. pod) .. "/delayed" end
	for pod, file in pairs(files) do ns:wait(function() return world.read(file) end, 30, "the hook of " .. pod .. " is due") end
	ns:run("kubectl delete pod --grace-period=0 --force " .. pods)
	return files
end

local function force_before_hooks(ns, pods)
	for _, file in pairs(force_while_delayed(ns, pods)) do assert(os.remove(file)) end
end

local function await_rejection(ns, token)
	local review = { apiVersion = "authentication.k8s.io/v1", kind = "TokenReview", spec = { token = token } }
	ns:wait(function()
		return not assert(ns.cluster.api("POST", "/apis/authentication.k8s.io/v1/tokenreviews", review)).status.authenticated
	end, 30, "the token is rejected")
end

-- Drops the packets between a pod and all other pods, until the returned value is closed.
local function isolate(ns, pod)
	local function change(command)
		ns:on_node(pod.spec.nodeName, ([[set -e -- %s %s %s
			iptables -t raw $1 PREROUTING -s $2 -d $3 -j DROP
			iptables -t raw $1 PREROUTING -s $3 -d $2 -j DROP]]):format(command, pod.status.podIP, kubelets.PODS))
	end
	change "--insert"
	return setmetatable({}, { __close = function() change "--delete" end })
end

kubernetes.describe("scaling", function(it)
	it("takes the chart from five members to three, to one, back over the old claims, and through zero", function(ns)
		local release = chart.release(ns)
		release:apply { replicaCount = 3 }
		local writer = ns:writer "etcd"
		local members, first = await_size(ns, writer, 3), ns:get "pods/etcd-0"
		for _, count in ipairs { 5, 3, 1, 3 } do
			release:submit { replicaCount = count }
			local before = members
			members = await_size(ns, writer, count)
			assert_kept(before, members)
			ns:verify(writer)
		end
		assert.equal(first.metadata.uid, ns:get "pods/etcd-0".metadata.uid, "scaling restarted a pod")
		ns:wait(function()
			local page = assert(http.request { url = ("http://%s:2382/metrics"):format(first.status.podIP), proxy = false }).body
			return page:find "\netcd_bootstrap_healthy_voters 3\n", page
		end, 15, "the supervisor that stayed reaches the new pods")

		release:apply { replicaCount = 0 }
		release:apply { replicaCount = 3 }
		assert.equal(members.ids, await_size(ns, writer, 3).ids)
		ns:verify(writer)
		assert_no_hook_failed(ns)
	end)

	it("keeps quorum from three members to one, although a surplus pod is down, and grows again", function(ns)
		local release = chart.release(ns)
		release:apply { replicaCount = 3 }
		local writer = ns:writer "etcd"
		local before = await_size(ns, writer, 3)
		ns:run "kubectl create quota two --hard=pods=2; kubectl wait quota/two --for 'jsonpath={.status.used.pods}'"
		ns:run "kubectl delete pod etcd-2"
		release:submit { replicaCount = 1 }
		assert_kept(before, await_size(ns, writer, 1))
		ns:verify(writer)
		ns:run "kubectl delete quota two"
		release:submit { replicaCount = 3 }
		await_size(ns, writer, 3)
		ns:verify(writer)
		assert_no_hook_failed(ns)
	end)

	it("keeps quorum from five members to one, although the surplus pods are deleted by force, the leader among them", function(ns)
		local release = chart.release(ns)
		release:apply { replicaCount = 5, backup = { enabled = true } }
		local writer = ns:writer "etcd"
		local before = await_size(ns, writer, 5)
		ns:wait(function()
			for ordinal = 0, 3 do -- only the leader accepts this
				local url = ("http://%s:2379"):format(ns:get("pods/etcd-" .. ordinal).status.podIP)
				cluster.call(url, "/v3/maintenance/transfer-leadership", { targetID = before.by["etcd-4"].id })
			end
			return ns:get "pods/etcd-4/log":match "^.*node is ([^\n]*) the coordinator" == "now"
		end, 90, "etcd-4 coordinates")
		release:submit { replicaCount = 1 }
		await_hooks(ns, "etcd-1 etcd-2 etcd-3 etcd-4")
		ns:run "kubectl delete pod etcd-1 etcd-2 etcd-3 etcd-4 --grace-period=0 --force"
		assert_kept(before, ns:await_members(writer, names(1), 180))
		ns:verify(writer)
		release:submit { replicaCount = 3 }
		await_size(ns, writer, 3)
		ns:verify(writer)
	end)

	it("reaches one member under TLS, although the pod that stays restarts beside pods that were deleted by force", function(ns)
		local release = chart.release(ns)
		local writer = release:apply_with_tls()
		local before, old = await_size(ns, writer, 3), ns:get "pods/etcd-0"
		release:submit { replicaCount = 1 }
		await_hooks(ns, "etcd-1 etcd-2")
		ns:run "kubectl delete pod etcd-1 etcd-2 --grace-period=0 --force; kubectl delete pod etcd-0"
		ns:await_pod("etcd-0", old)
		assert_kept(before, ns:await_members(writer, names(1), 180))
		ns:verify(writer)
	end)

	it("reaches one member under TLS after a long partition, although the surplus pods are deleted by force", function(ns)
		local release = chart.release(ns)
		local writer = release:apply_with_tls()
		local before = await_size(ns, writer, 3)
		do
			local _ <close>, healed = isolate(ns, ns:get "pods/etcd-0"), task.now() + PARTITION
			release:submit { replicaCount = 1 }
			await_hooks(ns, "etcd-1 etcd-2")
			ns:run "kubectl delete pod etcd-1 etcd-2 --grace-period=0 --force"
			task.sleep(healed - task.now())
		end
		assert_kept(before, ns:await_members(writer, names(1), 180))
		ns:verify(writer)
	end)

	it("lets new pods wait for the containers of pods that were deleted by force", function(ns)
		local release = chart.release(ns)
		release:apply(delayed_hooks(ns))
		local writer = ns:writer "etcd"
		local before = await_size(ns, writer, 3)
		release:submit { replicaCount = 1 }
		local files = force_while_delayed(ns, "etcd-1 etcd-2")
		release:submit { replicaCount = 3 }
		for pod in pairs(files) do
			ns:wait(function()
				local log = ns:get("pods/" .. pod .. "/log?container=wait")
				return type(log) == "string" and log:find "waiting", log
			end, 30, pod .. " waits")
		end
		ns:verify(writer)
		for _, file in pairs(files) do assert(os.remove(file)) end
		assert.equal(before.ids, await_size(ns, writer, 3).ids)
		for pod in pairs(files) do assert.equal(0, ns:get("pods/" .. pod).status.containerStatuses[1].restartCount) end
		ns:verify(writer)
	end)

	it("stops pods that were deleted by force during their hooks, once the scale-down is undone", function(ns)
		local release = chart.release(ns)
		release:apply()
		local writer = ns:writer "etcd"
		local before = await_size(ns, writer, 3)
		do
			local _ <close> = isolate(ns, ns:get "pods/etcd-0") -- so that no member can be removed meanwhile
			release:submit { replicaCount = 1 }
			await_hooks(ns, "etcd-1 etcd-2")
			ns:run "kubectl delete pod etcd-1 etcd-2 --grace-period=0 --force"
			release:submit { replicaCount = 3 }
			for pod in ("etcd-1 etcd-2"):gmatch "%S+" do ns:await_pod(pod) end
			ns:await_writes(writer)
		end
		assert.equal(before.ids, await_size(ns, writer, 3).ids)
		ns:verify(writer)
	end)

	it("scales down while the service account changes, by an upgrade and by a rollback", function(ns)
		local release = chart.release(ns)
		release:apply()
		local writer = ns:writer "etcd"
		local before = await_size(ns, writer, 3)
		release:submit { replicaCount = 1, serviceAccount = { name = "other" } }
		assert_kept(before, await_size(ns, writer, 1))
		for _, count in ipairs { 3, 1 } do
			release:run "helm rollback etcd"
			await_size(ns, writer, count)
			ns:verify(writer)
		end
		assert_no_hook_failed(ns)
	end)

	it("keeps only surplus pods running, if pods are deleted by force before their hooks have read the list", function(ns)
		local release = chart.release(ns)
		release:apply(delayed_hooks(ns))
		local writer = ns:writer "etcd"
		local before, old = await_size(ns, writer, 3), ns:get "pods/etcd-1"
		local token = release:exec("etcd-1", READ_TOKEN)
		assert(ns:request("DELETE", "pods/etcd-1"))
		local delay = force_while_delayed(ns, "etcd-1")["etcd-1"]
		await_rejection(ns, token)
		assert(os.remove(delay))
		ns:await_pod("etcd-1", old)
		local wait = ns:get "pods/etcd-1".status.initContainerStatuses[1].state.terminated
		local seconds = world.succeed("sh", "-c", 'echo $(($(date -d "$1" +%s) - $(date -d "$0" +%s)))', wait.startedAt, wait.finishedAt)
		assert.is_true(tonumber(seconds) < 70, "the hook kept the old container running for " .. seconds)
		assert.equal(before.ids, await_size(ns, writer, 3).ids)

		release:submit { replicaCount = 1 }
		force_before_hooks(ns, "etcd-1 etcd-2")
		assert_kept(before, ns:await_members(writer, names(1), 180))
		ns:verify(writer)
	end)

	it("stops the pods of an uninstalled release, whose hooks the API server rejects", function(ns)
		local release, files = chart.release(ns), {}
		release:apply(delayed_hooks(ns))
		for i = 1, 3 do files[i] = ns:volume("data-etcd-" .. i - 1) .. "/delayed" end
		local token = release:exec("etcd-0", READ_TOKEN)
		release:run "helm uninstall etcd; kubectl delete serviceaccount etcd"
		await_rejection(ns, token)
		for _, file in ipairs(files) do ns:wait(function() return os.remove(file) end, 30, "a hook is due") end
		ns:wait(function() return not assert(ns:get "pods").items[1] end, 15, "the pods have stopped")
	end)

	it("stops the old pods soon, although their release is installed again before their hooks begin", function(ns)
		local release, files = chart.release(ns), {}
		release:apply(delayed_hooks(ns))
		local account = ns:get "serviceaccounts/etcd".metadata.uid
		for i = 1, 3 do files[i] = ns:volume("data-etcd-" .. i - 1) .. "/delayed" end
		local old = ns:get "pods/etcd-2"
		release:run "helm uninstall etcd"
		release:submit()
		assert.equal(account, ns:get "serviceaccounts/etcd".metadata.uid)
		for _, file in ipairs(files) do ns:wait(function() return os.remove(file) end, 30, "a hook is due") end
		ns:wait(function() return (ns:get "pods/etcd-2" or { metadata = {} }).metadata.uid ~= old.metadata.uid end, 15, "etcd-2 has stopped")
		await_size(ns, ns:writer "etcd", 3)
	end)

	it("removes no member while the pods may not list StatefulSets, names `replicas` as the cure, and starts no second cluster", function(ns)
		local release = chart.release(ns)
		release:apply { replicaCount = 3 }
		local writer = ns:writer "etcd"
		local members = await_size(ns, writer, 3)
		local rules = ns:run "kubectl get role etcd -o jsonpath={.rules}"
		ns:run(("kubectl patch role etcd -p '{\"rules\":%s}'"):format(rules:gsub("statefulsets", "deployments")))
		ns:wait(function() return ns:try(("kubectl auth can-i list statefulsets --as system:serviceaccount:%s:etcd"):format(ns.name)) == 1 end,
			30, "the role has changed")
		ns:run "kubectl scale statefulset etcd --replicas 1; kubectl wait --for delete pod/etcd-1 pod/etcd-2 --timeout 5m"
		ns:run(("kubectl patch role etcd -p '{\"rules\":%s}'"):format(rules))

		local report = ns:wait(function()
			local _, output = ns:try "kubectl exec etcd-0 -- etcd-bootstrap diagnose"
			return output:find "`replicas` is 1.*former value, at least 3" and output, output
		end, 60, "diagnose names replicas")
		assert.not_matches("etcd%-bootstrap recover", report)
		assert.not_matches("correct the host name", report)

		ns:lose_volumes "etcd-0"
		ns:wait(function()
			local _, output = ns:try "kubectl exec etcd-0 -- etcd-bootstrap diagnose"
			return output:find "data%-etcd%-1, data%-etcd%-2; raise", output
		end, 60, "the empty pod does not bootstrap")
		ns:run "kubectl scale statefulset etcd --replicas 3"
		local after = await_size(ns, writer, 3)
		assert.same({ members.by["etcd-1"].id, members.by["etcd-2"].id }, { after.by["etcd-1"].id, after.by["etcd-2"].id })
		ns:verify(writer)
	end)

	it("removes a paused pod's member, and grows over the old claims after a restore", function(ns)
		local release = chart.release(ns)
		release:apply { backup = { enabled = true }, terminationGracePeriodSeconds = 240 }
		local writer = ns:writer "etcd"
		release:exec("etcd-2", "etcd-bootstrap pause")
		release:submit { replicaCount = 1 }
		await_size(ns, writer, 1)
		ns:verify(writer)
		writer:stop()
		release:exec("etcd-0", "etcd-bootstrap backup")
		local old = ns:lose_volumes "etcd-0"
		ns:wait(function()
			local pod, log = ns:get "pods/etcd-0", ns:get "pods/etcd-0/log"
			return pod and pod.metadata.uid ~= old.metadata.uid and type(log) == "string" and log:find "not bootstrapping"
		end, 60, "the empty pod waits")
		assert.matches("not compared: data%-etcd%-1, data%-etcd%-2", release:exec("etcd-0", "etcd-bootstrap restore latest --cluster --yes"))
		release:submit { replicaCount = 2 }
		await_size(ns, writer, 2)
		world.invariant(assert.same, {}, (writer:missing(writer.url)))
	end)

	it("leaves the plain manifest's members to the printed commands, until it has the guide's settings", function(ns)
		local manifest = world.read "examples/kubernetes.yaml":gsub("image: etcd%-bootstrap", "image: " .. ns:image "etcd-bootstrap")
			:gsub("minReadySeconds: %d+", "minReadySeconds: 5")
		ns:apply((manifest:gsub("replicas: 3", "replicas: 5")))
		ns:run "kubectl create service clusterip client --tcp=2379; kubectl set selector service client app=etcd"
		ns:await_ready "etcd"
		local writer = ns:writer "client"
		ns:await_members(writer, names(5))
		ns:apply(manifest)
		ns:await_ready "etcd"
		local report = ns:wait(function()
			local _, output = ns:try "kubectl exec etcd-0 -- etcd-bootstrap diagnose"
			return output:find "`replicas` is 3.*etcd%-3.*etcd%-4" and output, output
		end, 60, "diagnose names replicas")
		assert.not_matches("correct the host name", report)
		for command in report:gmatch "`(etcd%-bootstrap evict [^`]*)`" do ns:run("kubectl exec etcd-0 -- " .. command) end
		ns:await_members(writer, names(3))

		local section = GUIDE:match "### Scaling down without the chart\n.*"
		local keys, hook = section:match "```lua\n(.-)```", section:match "```yaml\n(.-)```"
		manifest = manifest:gsub("\n    \tkeep [^\n]*", ""):gsub("\n    \tdiscover [^\n]*", (("\n" .. keys):gsub("\n", "\n    \t")))
			:gsub("\n          readinessProbe:", ("\n" .. hook):gsub("\n", "\n          ") .. "readinessProbe:")
			:gsub('resources: %["services"%]\n    verbs: %["get"', 'resources: ["services", "persistentvolumeclaims"]\n    verbs: ["get", "list"')
			:gsub("terminationGracePeriodSeconds: %d+", "terminationGracePeriodSeconds: " .. section:match "Seconds` to (%d+)")
		ns:apply(manifest)
		ns:await_ready "etcd"
		ns:apply((manifest:gsub("replicas: 3", "replicas: 2")))
		await_size(ns, writer, 2)
		ns:verify(writer)
	end)

	it(("keeps its invariant through a random history (SEED=%d)"):format(SEED), function(ns)
		math.randomseed(SEED)
		local history = {}
		for step = 1, STEPS do history[step] = { count = math.random(5), beside = math.random(4), pod = math.random(0, 59) } end
		local release, count = chart.release(ns), 3
		release:apply { replicaCount = count }
		local writer = ns:writer "etcd"
		local members = await_size(ns, writer, count)
		for step, event in ipairs(history) do
			local staying = "etcd-" .. event.pod % math.min(count, event.count)
			local beside = ({ "nothing", "a rollout", "a deleted pod", "zero" })[event.beside]
			print(("step %d: from %d to %d, with %s (%s)"):format(step, count, event.count, beside, staying))
			if beside == "zero" then
				release:apply { replicaCount = 0 }
				release:apply { replicaCount = count }
			end
			if beside == "a rollout" then release:set { podAnnotations = { step = tostring(step) } } end
			release:submit { replicaCount = event.count }
			if beside == "a deleted pod" then
				local old = assert(ns:get("pods/" .. staying))
				assert(ns:request("DELETE", "pods/" .. staying))
				ns:await_pod(staying, old)
			end
			local before = members
			count, members = event.count, await_size(ns, writer, event.count)
			assert_kept(before, members)
			ns:verify(writer)
		end
	end)
end)

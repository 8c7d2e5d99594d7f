-- A namespace of a Kubernetes cluster, for one test.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local engine = require "spec.integration.containers.engine"
local etcd = require "spec.integration.cluster"
local http = require "core.http"
local isolated = require "spec.integration.isolated"
local kubelets = require "spec.integration.containers.kubelets"
local nodes = require "spec.integration.lifecycle.nodes"
local proc = require "core.proc"
local task = require "util.task"
local volumes = require "spec.integration.containers.volumes"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local namespace = {}
local Namespace = {}
Namespace.__index = Namespace

local TIMEOUT, POLL = 900, 0.5 -- seconds
local MERGE = "application/merge-patch+json"
local GROUPS = { statefulsets = "apis/apps/v1", poddisruptionbudgets = "apis/policy/v1" }
local IMPORT = "ctr --namespace k8s.io images ls --quiet | grep -q '/%s$' || ctr --namespace k8s.io images import -"

---Calls the API for a resource of this namespace, such as "pods/etcd-0". Returns the response, or nil and a message.
function Namespace:request(method, resource, body)
	local path = ("/%s/namespaces/%s/%s"):format(GROUPS[resource:match "^%a+"] or "api/v1", self.name, resource)
	return self.cluster.api(method, path, body, method == "PATCH" and MERGE or nil)
end

function Namespace:get(resource)
	return self:request("GET", resource)
end

---Runs a bash script in which kubectl and helm use this namespace. Returns its exit status, its whole output and its
---standard output.
function Namespace:try(script, input)
	local path = ("%s:%s/conda/helm/bin:%s"):format(kubelets.PROGRAMS, isolated.cache, os.getenv "PATH")
	local result = assert(proc.run { "bash", "-ec", script, input = input, timeout = TIMEOUT,
		env = { PATH = path, HOME = self.world.root, KUBECONFIG = self.world.root .. "/kubeconfig" } })
	self.world:scan(self.name, result.stdout .. result.stderr)
	return result.status, result.stdout .. result.stderr, result.stdout
end

---Like `try`, but the script must succeed. Returns its standard output.
function Namespace:run(script, input)
	local status, output, stdout = self:try(script, input)
	assert.equal(0, status, script .. "\n" .. output)
	return stdout
end

function Namespace:apply(manifest)
	return self:run("kubectl apply -f -", manifest)
end

---Loads an image of tools/image on every node. Returns its reference, and its repository and tag.
function Namespace:image(name)
	local reference = name .. ":" .. engine.tag()
	assert(task.map(kubelets.NODES, function(node)
		local command = nodes.command(self.cluster.root .. "/" .. node, IMPORT:format(reference))
		local result = assert(proc.run { "sh", "-c", 'exec "$@" <"$0"', ("%s/%s.tar"):format(engine.IMAGES, name),
			timeout = TIMEOUT, table.unpack(command) })
		return result.status == 0 or nil, result.stderr
	end))
	return reference, name, engine.tag()
end

---Runs a script as root on a node, and returns its output.
function Namespace:on_node(node, script)
	return world.succeed(table.unpack(nodes.command(self.cluster.root .. "/" .. node, script)))
end

---Waits for a condition as world.wait does, but polls at a rate that suits the API server.
function Namespace.wait(_, holds, seconds, what)
	return world.wait(holds, seconds, what, POLL)
end

local function is_ready(pod)
	for _, condition in ipairs(not pod.metadata.deletionTimestamp and pod.status.conditions or {}) do
		if condition.type == "Ready" then return condition.status == "True" end
	end
	return false
end

---Waits until a pod is ready, and returns it. With `old`, it must be the successor of that pod.
function Namespace:await_pod(name, old)
	return self:wait(function()
		local pod, message = self:get("pods/" .. name)
		return pod and is_ready(pod) and pod.metadata.uid ~= (old and old.metadata.uid) and pod, message
	end, 60, name .. " is ready")
end

---Waits until a StatefulSet has exactly its replicas, and all are updated and ready.
function Namespace:await_ready(name)
	self:wait(function()
		local set, message = self:get("statefulsets/" .. name)
		if not set then return nil, message end
		local status, wanted = set.status, set.spec.replicas
		return status.observedGeneration == set.metadata.generation and status.replicas == wanted
			and (status.readyReplicas or 0) == wanted and (status.updatedReplicas or 0) == wanted,
			("%s of %s pods are ready"):format(status.readyReplicas or 0, wanted)
	end, 120, "the StatefulSet " .. name .. " is ready")
end

---Returns the host's directory of the volume that a claim is bound to.
function Namespace:volume(claim)
	local name = assert(self:get("persistentvolumeclaims/" .. claim)).spec.volumeName
	return volumes.directory(self.cluster, assert(self.cluster.api("GET", "/api/v1/persistentvolumes/" .. name)))
end

---Deletes these pods of a StatefulSet with their own claims, so that they come back with empty volumes. Returns the
---old pods.
---@param ... string
function Namespace:lose_volumes(...)
	local pods = {}
	for i, name in ipairs { ... } do
		pods[i] = assert(self:get("pods/" .. name))
		for _, volume in ipairs(pods[i].spec.volumes) do
			local claim = volume.name .. "-" .. name
			if (volume.persistentVolumeClaim or {}).claimName == claim then
				assert(self:request("DELETE", "persistentvolumeclaims/" .. claim))
			end
		end
	end
	for _, name in ipairs { ... } do assert(self:request("DELETE", "pods/" .. name)) end
	return table.unpack(pods)
end

---Drains a pod's node of this namespace's pods, and uncordons it once that pod is ready elsewhere. Returns the new pod.
function Namespace:drain(name)
	local old = assert(self:get("pods/" .. name))
	local _ <close> = setmetatable({}, { __close = function() self:run("kubectl uncordon " .. old.spec.nodeName) end })
	self:run(("kubectl label pods --all --overwrite drained=%s; kubectl drain %s --pod-selector drained=%s --delete-emptydir-data")
		:format(self.name, old.spec.nodeName, self.name))
	return self:await_pod(name, old)
end

---Makes the test's own requests to a Service's DNS name reach its cluster IP. Returns that name.
function Namespace:resolve(service)
	local host = ("%s.%s.svc.cluster.local"):format(service, self.name)
	http.lead(host, 2379, assert(self:get("services/" .. service)).spec.clusterIP)
	return host
end

---Starts the writer of tools/chaos on a Service with a cluster IP. Its `url` has the Service's DNS name.
---@param service string
---@param tls Tls?  files on the host
function Namespace:writer(service, tls)
	local url = ("%s://%s:2379"):format(tls and "https" or "http", self:resolve(service))
	local started = writer.start(function() return { url } end, tls, 0.15)
	started.url = url
	table.insert(self.writers, started)
	self:await_writes(started)
	return started
end

function Namespace:await_writes(started)
	local count = started.count
	self:wait(function() return started.count > count + 5 end, 60, "writes through " .. started.url)
end

---Waits for further writes, and checks that one cluster acknowledged all writes and still has them.
function Namespace:verify(started)
	self:await_writes(started)
	world.invariant(assert.falsy, started:rivals())
	world.invariant(assert.same, {}, self:wait(function() return started:missing(started.url) end, 30, "a read"), "writes were lost")
end

---Waits until the members are exactly these started voters, such as "etcd-0 etcd-1". Returns them as cluster.members does.
function Namespace:await_members(started, names, seconds)
	return self:wait(function()
		local members, message = etcd.members(started.url, started.tls)
		return members and members.names == names and members.waiting == 0 and members, message or members.names
	end, seconds or 60, "the members are " .. names)
end

-- Calls a function with the name and the log of every container, and of its previous run.
local function each_log(ns, visit)
	for _, pod in ipairs((ns:get "pods" or { items = {} }).items) do
		for _, containers in ipairs { pod.spec.containers, pod.spec.initContainers } do
			for _, container in ipairs(containers) do
				for _, query in ipairs { "&previous=true", "" } do
					local log = ns:get(("pods/%s/log?container=%s%s"):format(pod.metadata.name, container.name, query))
					if type(log) == "string" then visit(pod.metadata.name .. "/" .. container.name .. query, log) end
				end
			end
		end
	end
end

local function print_log(name, log)
	local lines = {}
	for line in log:gmatch "[^\n]+" do
		if not line:find '"level":"[iw]' then table.insert(lines, line:sub(1, 400)) end
	end
	print(("==> the log of %s\n%s"):format(name, table.concat(lines, "\n", math.max(1, #lines - 25))))
end

function Namespace:__close(failure)
	for _, started in ipairs(self.writers) do started:stop() end
	each_log(self, function(name, log) self.world:scan(name, log) end)
	if failure then
		print((select(2, self:try "kubectl get pods,pvc -o wide; kubectl events --types=Warning | tail -n 20")))
		each_log(self, print_log)
	end
	if os.getenv "KEEP_WORLD" then return print("kept the namespace " .. self.name) end
	self:request("DELETE", "statefulsets")
	self:request("DELETE", "pods?gracePeriodSeconds=1")
	assert(self.cluster.api("DELETE", "/api/v1/namespaces/" .. self.name))
end

---Creates a namespace, which must be closed.
---@param cluster KubernetesCluster
---@param w table  the test's world
function namespace.create(cluster, w)
	volumes.replenish(cluster)
	local name = assert(cluster.api("POST", "/api/v1/namespaces", { metadata = { generateName = "test-" } })).metadata.name
	world.write(w.root .. "/kubeconfig", cluster.kubeconfig(name))
	world.succeed("chmod", "0600", w.root .. "/kubeconfig")
	local ns = setmetatable({ cluster = cluster, world = w, name = name, writers = {} }, Namespace)
	ns:wait(function() return ns:get "serviceaccounts/default" end, 30, "the namespace has its service account")
	return ns
end

return namespace

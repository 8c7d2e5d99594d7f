-- Undoes deletes under a real kube-apiserver and kube-controller-manager, with the printed command and the runbook.
-- The spec stands in for the kubelet and for the owner of a finalizer.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local history = require "spec.integration.history"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local kube = require "spec.integration.kube"
local production = require "spec.integration.production"
local world = require "spec.integration.world"

local CONTROLLERS, MERGE = "namespace,garbagecollector,statefulset,serviceaccount", "application/merge-patch+json"
local NAMESPACES, SHOP = "/api/v1/namespaces", "/api/v1/namespaces/shop"
local MAPS, SETS = SHOP .. "/configmaps", "/apis/apps/v1/namespaces/shop/statefulsets"
local WIDGETS = "/apis/example.com/v1/namespaces/shop/widgets" -- stored as JSON
local CONTAINERS = { { name = "main", image = "none" } }
local ENCRYPTION = [[
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: ["%s"], providers: [{aescbc: {keys: [{name: k, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]
]]

local function start(w, encrypted)
	w.policy.exec = ('{ %q, "--unsafe-no-fsync" }'):format(assert(cluster.binary "3.6"))
	archived.start(w, "a")
	world.write(w.root .. "/encryption.yaml", ENCRYPTION:format(encrypted))
	local api = kube.start_api_server(w, w:client "a", "--encryption-provider-config=" .. w.root .. "/encryption.yaml")
	assert(api("POST", NAMESPACES, { metadata = { name = "shop" } }))
	return api
end

local function await_call(api, method, path, body)
	return world.wait(function() return api(method, path, body) end, 60, method .. " " .. path, 0.2)
end

local function await_gone(api, path)
	world.wait(function() return (select(2, api("GET", path)) or ""):find "status 404" end, 90, path .. " is gone", 0.2)
end

local function owned(name, uid)
	return { metadata = { name = name, ownerReferences = {
		{ apiVersion = "apps/v1", kind = "StatefulSet", name = "db", uid = uid, blockOwnerDeletion = true },
	} } }
end

local function populate(w, api)
	assert(api("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
		metadata = { name = "widgets.example.com" },
		spec = { group = "example.com", scope = "Namespaced", names = { plural = "widgets", kind = "Widget" }, versions = {
			{ name = "v1", served = true, storage = true, schema = { openAPIV3Schema = { type = "object" } } },
		} },
	}))
	await_call(api, "POST", WIDGETS, { apiVersion = "example.com/v1", kind = "Widget", metadata = { name = "one" } })
	kube.start_controllers(w, CONTROLLERS)
	await_call(api, "GET", SHOP .. "/serviceaccounts/default")
	local set = assert(api("POST", SETS, { metadata = { name = "db" }, spec = {
		selector = { matchLabels = { app = "db" } },
		template = { metadata = { labels = { app = "db" } }, spec = { containers = CONTAINERS } } } }))
	assert(api("POST", MAPS, owned("owned", set.metadata.uid)))
	assert(api("POST", SHOP .. "/secrets", { metadata = { name = "token" } }))
	await_call(api, "GET", SHOP .. "/pods/db-0")
end

-- Returns the namespace's phase, and the names of its unmarked objects by UID.
local function contents(api)
	local found = { phase = assert(api("GET", SHOP)).status.phase }
	for _, path in ipairs { MAPS, SETS, WIDGETS, SHOP .. "/pods", SHOP .. "/secrets", SHOP .. "/serviceaccounts" } do
		for _, item in ipairs(assert(api("GET", path)).items) do
			found[item.metadata.uid] = not item.metadata.deletionTimestamp and item.metadata.name
		end
	end
	return found
end

-- Runs a command line on the node, and returns its output.
local function run(w, status, line)
	local arguments = {}
	for word in line:gmatch "%S+" do arguments[#arguments + 1] = word end
	return history.command(w, "a", status, table.unpack(arguments, 2))
end

-- Returns the printed command, and the whole output.
local function undo_command(w, prefix)
	archived.await(w, "a")
	local output = history.command(w, "a", 0, "backup", "--changes", "--prefix", prefix)
	return assert(output:match " run: (etcd%-bootstrap [ -~]+)\n$", output), output
end

local function follow(w, command)
	local operator = w:process("operator", { "sh", "-c", '"$0"' .. command:match " .*", world.binary })
	assert.equal(0, operator:exit(), operator:log())
end

local function delete(w, api, path, query)
	assert(api("DELETE", path .. (query or "")))
	for _, gone in ipairs { path, MAPS .. "/owned", SHOP .. "/pods/db-0" } do await_gone(api, gone) end
	w:stop "controllers"
end

-- Starts the controllers, and waits until they have deleted a newer orphan and a newer namespace.
local function resume_controllers(w, api)
	kube.start_controllers(w, CONTROLLERS)
	assert(api("POST", MAPS, owned("orphan", "absent")))
	await_gone(api, MAPS .. "/orphan")
	assert(api("POST", NAMESPACES, { metadata = { name = "canary" } }))
	assert(api("DELETE", NAMESPACES .. "/canary"))
	await_gone(api, NAMESPACES .. "/canary")
end

local function check_namespace(w, api)
	local before = contents(api)
	delete(w, api, SHOP)
	local command, output = undo_command(w, "/registry/")
	follow(w, command)
	assert.same(before, contents(api))
	assert.matches("Kubernetes.*garbage collector.*stop kube%-controller%-manager", output)
	for _, resource in ipairs { "namespaces", "configmaps", "pods", "secrets", "example.com/widgets" } do
		assert.equal(command, (undo_command(w, ("/registry/%s/shop"):format(resource))))
	end
	resume_controllers(w, api)
	assert.same(before, contents(api))
end

local function check_runbook(w, api, path, key)
	local before, steps = contents(api), production.read(w, "docs/runbooks/accidental-delete.md", "Kubernetes")
	delete(w, api, path)
	archived.await(w, "a")
	local find = steps[1].script:gsub("/registry/namespaces/shop", key)
	local point = run(w, 0, find):match " run: .- (%S+ %-%-to%-index %d+)"
	local preview, copy = steps[2].script:gsub("NAME %-%-to%-index 4711", point):match "(.-)\n(.*)"
	assert.matches("/registry/configmaps/shop/owned\n.*Kubernetes", run(w, 4, preview))
	run(w, 0, copy)
	resume_controllers(w, api)
	assert.same(before, contents(api))
end

local function check_foreground_deletion(w, api)
	local before = contents(api)
	delete(w, api, SETS .. "/db", "?propagationPolicy=Foreground")
	local command = undo_command(w, "/registry/configmaps/shop/")
	assert.equal(command, (undo_command(w, "/registry/statefulsets/")))
	follow(w, command)
	resume_controllers(w, api)
	assert.same(before, contents(api))
end

local function check_finalizer_and_grace_period(w, api)
	local widget, pod = WIDGETS .. "/one", SHOP .. "/pods/bound"
	assert(api("PATCH", widget, { metadata = { finalizers = { "example.com/hold" } } }, MERGE))
	assert(api("POST", SHOP .. "/pods",
		{ metadata = { name = "bound" }, spec = { nodeName = "n", containers = CONTAINERS } }))
	local before = contents(api)
	for _, path in ipairs { widget, pod } do
		assert(api("DELETE", path))
		assert(api("PATCH", path, { metadata = { labels = { after = "mark" } } }, MERGE))
	end
	assert(api("PATCH", widget, '{"metadata":{"finalizers":null}}', MERGE))
	assert(api("DELETE", pod .. "?gracePeriodSeconds=0"))
	for _, prefix in ipairs { "/registry/example.com/", "/registry/pods/" } do follow(w, (undo_command(w, prefix))) end
	assert.same(before, contents(api))
end

local function check_marked_objects(w, api)
	local pod, key = SHOP .. "/pods/bound", "/registry/pods/shop/bound"
	local function restore(status, name, ...)
		return history.command(w, "a", status, "restore", name, "--prefix", key, ...)
	end
	local unmarked = history.back_up(w, "a")
	assert(api("DELETE", pod))
	local marked = history.back_up(w, "a")
	assert.matches(key .. " still exists.*marked", restore(1, unmarked, "--yes"))
	assert(api("DELETE", pod .. "?gracePeriodSeconds=0"))
	assert.matches(key .. " was already marked", restore(4, marked))
	assert.matches(key .. " was already marked.*created 1 key", restore(1, marked, "--yes"))
	assert.matches(key .. " was already marked.*created 0 keys", restore(0, marked, "--yes"))
end

describe("restore --prefix under Kubernetes", function()
	isolated.it("kubernetes", "delivers every object to a watch that resumes after the first", function(w)
		local api, count = start(w, "secrets"), 20
		for i = 1, count do assert(api("POST", MAPS, { metadata = { name = "m" .. i } })) end
		local name = history.back_up(w, "a")
		assert(api("DELETE", MAPS))
		local version, seen = assert(api("GET", MAPS)).metadata.resourceVersion, 0
		history.command(w, "a", 0, "restore", name, "--prefix", "/registry/configmaps/shop/", "--yes")
		world.wait(function()
			local body = assert(api("GET", MAPS .. "?watch=1&timeoutSeconds=1&resourceVersion=" .. version))
			for line in (type(body) == "table" and json.encode(body) or body):gmatch "[^\n]+" do
				version, seen = json.decode(line).object.metadata.resourceVersion, seen + 1
				if seen == 1 then break end
			end
			return seen == count, ("it has %d"):format(seen)
		end, 10, "the watch has every object")
	end)

	isolated.it("kubernetes", "brings back a namespace, dependents and finalized objects, which then stay", function(w)
		local api = start(w, "secrets")
		populate(w, api)
		check_namespace(w, api)
		check_runbook(w, api, SHOP, "/registry/namespaces/shop")
		check_runbook(w, api, SETS .. "/db", "/registry/statefulsets/shop/db")
		check_foreground_deletion(w, api)
		check_finalizer_and_grace_period(w, api)
		check_marked_objects(w, api)
	end)

	isolated.it("kubernetes", "does so if every object is encrypted at rest", function(w)
		local api = start(w, "*.*")
		populate(w, api)
		check_namespace(w, api)
		check_finalizer_and_grace_period(w, api)
	end)
end)

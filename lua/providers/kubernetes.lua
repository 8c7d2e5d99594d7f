-- kubernetes.lua - the pods behind a headless service, as a rule those of a StatefulSet.
--
--	kubernetes.endpoints { service = "etcd" }     namespace = the pod's own
--
-- A pod that is replaced has the name of the one before.  So the list never proves that a member is gone: its volume
-- may come back with the next pod.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local fs = require "core.fs"
local net = require "core.net"
local options = require "sdk.rest.options"
local provider = require "providers.provider"
local tokens = require "sdk.rest.token"

local ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount/"

local function endpoint()
	local host, port = os.getenv "KUBERNETES_SERVICE_HOST", os.getenv "KUBERNETES_SERVICE_PORT"
	if not host then return "https://kubernetes.default.svc" end
	return net.join("https", host, math.tointeger(tonumber(port)) or 443)
end

-- For seconds after its start an API server refuses every token, and it locks nobody out: one that was refused is shown
-- again in the next turn.
local function token_of(path)
	return path and tokens.new(function() return tokens.find { file = path } end)
end

-- The endpoints in a list of slices; each slice is of one family of addresses.
local function pods(answer)
	if type(answer.items) ~= "table" or answer.kind ~= "EndpointSliceList" then return nil end
	local list = {}
	for _, slice in ipairs(answer.items) do
		for _, one in ipairs(type(slice.endpoints) == "table" and slice.endpoints or {}) do
			one.family = slice.addressType
			table.insert(list, one)
		end
	end
	return list
end

local function address(family)
	return function(pod) return pod.family == family and pod.addresses[1] or nil end
end

-- Nothing said of `terminating` means that the pod stays.
local function state(pod)
	return type(pod.conditions) == "table" and pod.conditions.terminating == true and "leaving" or "live"
end

-- The StatefulSet whose pods the service is for, if any.
local function set_of(also, here)
	for _, set in ipairs(also.sets or {}) do
		if set.spec.serviceName == here.service then return set end
	end
end

local function replicas(also, here)
	local set = set_of(also, here)
	return set and set.spec.replicas
end

-- What keeps the pods of a new cluster from finding each other.
local function doubt(also, here)
	if also.service and also.service.spec.publishNotReadyAddresses ~= true then
		return ("the service %s needs publishNotReadyAddresses: true, since no pod is ready before etcd runs in all of them")
			:format(here.service)
	end
	local set = set_of(also, here)
	if set and set.spec.replicas ~= 1 and set.spec.podManagementPolicy ~= "Parallel" then
		return ("the StatefulSet %s needs podManagementPolicy: Parallel, since its second pod is not started before the "
			.. "first is ready"):format(set.metadata.name)
	end
end

local function endpoints(given)
	local o = options.read("kubernetes.endpoints", given,
		{ service = check.text, namespace = check.text, domain = check.text })
	if not o.service then error("kubernetes.endpoints: service = NAME is needed", 2) end
	local domain = o.domain or "cluster.local"
	local token = ACCOUNT .. "token"
	if o.endpoint and not fs.stat(token) then token = nil end -- `kubectl proxy` needs none
	o.token_file, o.ca = o.token_file or token, o.ca or not o.endpoint and ACCOUNT .. "ca.crt" or nil
	return provider.json(options.over(o, {
		what = "kubernetes.endpoints", endpoint = endpoint, token = token_of(o.token_file),
		here = function()
			local namespace, why, code = o.namespace, nil, nil
			if not namespace then namespace, why, code = fs.read(ACCOUNT .. "namespace") end
			if not namespace then return nil, "kubernetes.endpoints: give namespace = NAME: " .. why, code end
			return { service = o.service, namespace = namespace:match "^%s*(.-)%s*$" }
		end,
		path = "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", items = pods, next = "metadata.continue",
		page = "continue", query = { labelSelector = "kubernetes.io/service-name={service}", limit = 500 },
		also = {
			service = { path = "/api/v1/namespaces/{namespace}/services/{service}", optional = true },
			sets = { path = "/apis/apps/v1/namespaces/{namespace}/statefulsets", items = "items", next = "metadata.continue",
				page = "continue", query = { limit = 500 }, optional = true },
		},
		machine = {
			id = "targetRef.name", name = "targetRef.name", state = state, zone = "zone", private_v4 = address "IPv4",
			private_v6 = address "IPv6",
			hostname = function(pod, _, here)
				if type(pod.hostname) ~= "string" then return nil end
				return ("%s.%s.%s.svc.%s"):format(pod.hostname, here.service, here.namespace, domain)
			end,
		},
		desired = replicas, doubt = doubt, gone = "unknown", lag = 5,
	}))
end

return options.makers("kubernetes", { endpoints = endpoints })

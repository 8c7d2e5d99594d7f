-- Discovers the pods behind a headless Kubernetes Service, usually those of one or more StatefulSets.
--
--	kubernetes.endpoints { service = "etcd" }                        in this pod's namespace
--	kubernetes.endpoints { service = "etcd", scale_down = true }     only a pod beyond `replicas` is `leaving`
--
-- A missing pod is no reason for an eviction, because its replacement has the same name and may have the same volume.
-- With `scale_down`, a pod beyond `replicas` has no replacement.
-- SPDX-License-Identifier: MIT
local fs = require "fs"
local net = require "net"
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"
local task = require "task"

local ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount/"
local LISTING_DELAY, POLL_INTERVAL = 8, 0.5 -- seconds; after 10, a node with data starts without the list

local function endpoint()
	local host, port = os.getenv "KUBERNETES_SERVICE_HOST", os.getenv "KUBERNETES_SERVICE_PORT"
	if not host then return "https://kubernetes.default.svc" end
	return net.join("https", host, math.tointeger(tonumber(port)) or 443)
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

local function selects(service, set)
	local selector = rest.get(service, "spec.selector") or {}
	local labels = rest.get(set, "spec.template.metadata.labels") or {}
	for name, value in pairs(selector) do
		if labels[name] ~= value then return false end
	end
	return next(selector) ~= nil
end

-- Returns the StatefulSets behind the Service.  There may be several, such as one per zone.
local function sets_of(also, here)
	local sets = {}
	for _, set in ipairs(also.sets or {}) do
		if set.spec.serviceName == here.service or selects(also.service, set) then table.insert(sets, set) end
	end
	return sets
end

local function replicas(also, here)
	local total
	for _, set in ipairs(sets_of(also, here)) do total = (total or 0) + (set.spec.replicas or 1) end
	return total
end

-- Returns whether a name is PREFIX-ORDINAL, with an ordinal beyond the replicas. Zero replicas only stop the cluster.
local function lies_beyond(set, prefix, name)
	local count, stem, ordinal = set.spec.replicas or 1, name:match "^(.*)%-(%d+)$"
	return stem == prefix and count > 0 and tonumber(ordinal) >= (rest.get(set, "spec.ordinals.start") or 0) + count
end

local function is_surplus(pod_name, also, here)
	for _, set in ipairs(sets_of(also, here)) do
		if lies_beyond(set, set.metadata.name, pod_name) then return true end
	end
	return false
end

local function host_name(pod_name, here)
	return ("%s.%s.%s.svc.%s"):format(pod_name, here.service, here.namespace, here.domain)
end

-- Returns the IDs of the surplus pods' members. Only a host name shows whose a member is, since a policy can choose any
-- member name, and pods reuse IP addresses.
local function surplus_members(also, here, missing)
	local ids = {}
	for _, member in ipairs(missing) do
		local host = (net.url(member.peer_urls[1] or "") or {}).host or ""
		local pod_name = host:match "^[^.]*"
		if host == host_name(pod_name, here) and is_surplus(pod_name, also, here) then table.insert(ids, member.id) end
	end
	return ids
end

-- Returns the claims beyond the replicas. A pending claim has never had a volume.
local function former_claims(also, here)
	local names = {}
	for _, set in ipairs(sets_of(also, here)) do
		for _, template in ipairs(rest.get(set, "spec.volumeClaimTemplates") or {}) do
			local prefix = ("%s-%s"):format(template.metadata.name, set.metadata.name)
			for _, claim in ipairs(also.claims or {}) do
				local has_volume = rest.get(claim, "status.phase") ~= "Pending" and not claim.metadata.deletionTimestamp
				if has_volume and lies_beyond(set, prefix, claim.metadata.name) then table.insert(names, claim.metadata.name) end
			end
		end
	end
	return names
end

-- Any other terminating pod returns with its volume. A surplus pod need not be terminating yet, because the
-- EndpointSlice can trail the pod's preStop hook.
local function state_by_ordinal(pod, also, here)
	if is_surplus(rest.get(pod, "targetRef.name") or "", also, here) then return "leaving" end
	return state(pod) == "live" and "live" or "unknown"
end

-- Returns the setting that keeps the pods of a new cluster from finding each other, if there is one.
local function doubt(also, here)
	if also.service and also.service.spec.publishNotReadyAddresses ~= true then
		return ("the service %s hides pods that are not ready; set `publishNotReadyAddresses: true` on it")
			:format(here.service)
	end
	for _, set in ipairs(sets_of(also, here)) do
		if (set.spec.replicas or 1) > 1 and set.spec.podManagementPolicy ~= "Parallel" then
			return ("the StatefulSet %s starts one pod at a time; recreate it with `podManagementPolicy: Parallel`")
				:format(set.metadata.name)
		end
	end
end

-- Adds what provider.json has no keys for. The API does not reveal the cluster domain, so each host name is a guess.
---@param discover fun(ask: Ask): Inventory?, string?, Code?
---@param domain string
---@param scale_down boolean?
---@return fun(ask: Ask): Inventory?, string?, Code?
local function with_details(discover, domain, scale_down)
	local advice = ("if the cluster domain is not %s, set the option `domain` of kubernetes.endpoints (the `search` "
		.. "line of a pod's /etc/resolv.conf shows the domain)"):format(domain)
	return function(ask)
		local list, why, code = discover(ask)
		if not list then return nil, why, code end
		for _, instance in ipairs(list.instances) do
			instance.address_advice = instance.addresses.hostname and { hostname = advice }
			instance.surplus = scale_down and instance.state == "leaving" or nil
		end
		list.size_setting = "the StatefulSet's `replicas`"
		return list
	end
end

-- A new pod runs before its EndpointSlice lists it. Its first start waits for that, because without the list it would
-- not register a changed peer URL.
---@param discover fun(ask: Ask): Inventory?, string?, Code?
---@param service string
---@return fun(ask: Ask): Inventory?, string?, Code?
local function awaiting_own_pod(discover, service)
	local deadline
	return function(ask)
		ask = ask or {}
		if ask.part or ask.standby then return discover(ask) end
		deadline = deadline or math.min(task.now() + LISTING_DELAY, ask.deadline or math.huge)
		local part = setmetatable({ part = true }, { __index = ask })
		local list, why, code = discover(part)
		while list and not list.self and ask.acts and task.now() + POLL_INTERVAL < deadline do
			task.sleep(POLL_INTERVAL)
			list, why, code = discover(part)
		end
		if not list or list.self then return list, why, code end
		return nil, ("kubernetes.endpoints: the Service %s does not list this pod yet, as is normal for a few seconds "
			.. "after a pod starts. If that lasts, check the option `service` and the Service's selector"):format(service),
			list.complete and list.instances[1] and "conflict" or "parse"
	end
end

local function endpoints(given)
	local o = rest.options("kubernetes.endpoints", given,
		{ service = options.text, namespace = options.text, domain = options.text, scale_down = options.boolean })
	if not o.service then error('kubernetes.endpoints: the option `service` is required, as in service = "etcd"', 2) end
	local domain = o.domain or "cluster.local"
	local token = ACCOUNT .. "token"
	if o.endpoint and select(3, fs.stat(token)) == "missing" then token = nil end -- `kubectl proxy` needs none
	o.token_file, o.ca = o.token_file or token, o.ca or not o.endpoint and ACCOUNT .. "ca.crt" or nil
	local discover = provider.json(rest.configure(o, {
		what = "kubernetes.endpoints", endpoint = endpoint,
		-- For seconds after its start an API server refuses every token, and it locks nobody out: one that was refused is
		-- shown again in the next turn.
		token = o.token_file and rest.token { file = o.token_file, lockout = false },
		here = function()
			local namespace, why, code = o.namespace, nil, nil
			if not namespace then namespace, why, code = fs.read(ACCOUNT .. "namespace") end
			if not namespace then
				return nil, ("kubernetes.endpoints: this pod's namespace is unknown: %s; "
					.. "set the provider option `namespace`"):format(why), code
			end
			return { service = o.service, namespace = namespace:match "^%s*(.-)%s*$", domain = domain }
		end,
		path = "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", items = pods, next = "metadata.continue",
		page = "continue", query = { labelSelector = "kubernetes.io/service-name={service}", limit = 500 },
		also = {
			service = { path = "/api/v1/namespaces/{namespace}/services/{service}", optional = true },
			sets = { path = "/apis/apps/v1/namespaces/{namespace}/statefulsets", items = "items", next = "metadata.continue",
				page = "continue", query = { limit = 500 }, optional = true },
			claims = o.scale_down and { path = "/api/v1/namespaces/{namespace}/persistentvolumeclaims", items = "items",
				next = "metadata.continue", page = "continue", query = { limit = 500 }, optional = true } or nil,
		},
		machine = {
			id = "targetRef.name", name = "targetRef.name", state = o.scale_down and state_by_ordinal or state,
			zone = "zone", private_v4 = address "IPv4", private_v6 = address "IPv6",
			hostname = function(pod, _, here)
				return type(pod.hostname) == "string" and host_name(pod.hostname, here) or nil
			end,
		},
		desired = replicas, doubt = doubt, gone = "unknown", lag = 5,
		former_volumes = o.scale_down and former_claims or nil, scaled_away = o.scale_down and surplus_members or nil,
	}))
	return with_details(o.self and discover or awaiting_own_pod(discover, o.service), domain, o.scale_down)
end

return rest.constructors("kubernetes", { endpoints = endpoints })

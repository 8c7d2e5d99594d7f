-- clouds.lua - what the contract of all providers (clouds_spec.lua) needs to know of each: how it is made, how its API
-- lists machines, and every word that the API's documentation has for a machine's state.  A provider joins by its entry.
--
--	make     function(o): the provider; o has endpoint, pause, self and, where a test says so, token_file
--	token    the variable with the token; nil: it takes none
--	login    how the address begins at which its token is changed for another; nil: it is sent with each question
--	list     how the address begins at which the machines are listed
--	lists    function(body, path): whether a question to that address is for the list; nil: all are
--	step     bytes between two cuts of an answer, where it takes many questions to get there
--	page     function(machines, following): the answer with these machines, { id, name, address, word, role } each;
--	         `following` is the number of the next page
--	         a machine may have a `second` private address; with `reversed`, its NICs and addresses are listed backwards
--	several  which private address is chosen: the "primary", the "first" listed, or by "network" name; nil: there is one
--	empty    function(path): an empty first page, if this rule of `others` is for a list that has pages
--	words    state by word
--	others   function(machines): rules for what else is asked, as spec/cloud/aws/fake.py takes them
--	environment  function(host): further variables; host is the server's, with its port
--	proves   true: a machine that the API does not know any more is dead
--	dated    true: the API tells since when a machine is there; the pages say 2026-03-01T12:00:00Z
--	place    "REGION/ZONE" of the machines
--	chooses  true: the API lists machines of other roles as well, and the provider leaves them out
--	public   true: a machine with an address has the public one 192.0.2.ID as well
--	by_name  true: its machines have no id but their name
--	single   true: the answer has no pages
--	file     true: the token is in a file by itself
--	other    the state of a word that nobody knows, if the API has no such words
-- SPDX-License-Identifier: MIT
local json = require "core.json"

local clouds = {}

local function each(machines, f)
	local list = json.list {}
	for i, one in ipairs(machines) do list[i] = f(one) end
	return list
end

-- Returns the entries that are not nil, backwards if the machine is `reversed`.
local function ordered(one, ...)
	local list = json.list {}
	for i = 1, select("#", ...) do
		local entry = select(i, ...)
		if entry then table.insert(list, one.reversed and 1 or #list + 1, entry) end
	end
	return list
end

clouds["hetzner.labels"] = {
	make = function(o)
		o.role = "etcd"
		return require "providers.hetzner".labels(o)
	end,
	token = "HCLOUD_TOKEN", place = "nbg1/nbg1", dated = true, list = "/v1/servers", proves = true, several = "first",
	page = function(machines, following)
		return json.encode { meta = { pagination = { next_page = following or json.null } },
			servers = each(machines, function(one)
				return { id = math.tointeger(one.id), name = one.name, status = one.word or "running", labels = { role = "etcd" },
					private_net = ordered(one, one.address and { network = 7, ip = one.address, alias_ips = { "10.97.0.1" } },
						one.second and { network = 8, ip = one.second }), public_net = { ipv4 = json.null },
					location = { name = "nbg1", network_zone = "eu-central" }, created = "2026-03-01T12:00:00+00:00" }
			end) }
	end,
	words = { running = "live", initializing = "booting", starting = "booting", stopping = "unknown", off = "unknown",
		deleting = "leaving", migrating = "live", rebuilding = "booting", unknown = "unknown" },
}

clouds["digitalocean.tag"] = {
	make = function(o)
		o[1] = "etcd"
		return require "providers.digitalocean".tag(o)
	end,
	token = "DIGITALOCEAN_TOKEN", place = "ams3/ams3", dated = true, public = true, list = "/v2/droplets", proves = true,
	page = function(machines, following)
		local links = following and { pages = { next = "https://api.digitalocean.com/v2/droplets?tag_name=etcd&page=" .. following } }
		return json.encode { links = links or { pages = {} }, meta = { total = #machines },
			droplets = each(machines, function(one)
				return { id = math.tointeger(one.id), name = one.name, status = one.word or "active", tags = json.list { one.role or "etcd" },
					created_at = "2026-03-01T12:00:00Z", region = { slug = "ams3" },
					networks = { v6 = json.list {}, v4 = ordered(one, one.address and { type = "public", ip_address = "192.0.2." .. one.id },
						one.address and { type = "private", ip_address = one.address }) } }
			end) }
	end,
	words = { new = "booting", active = "live", off = "unknown", archive = "unknown" },
}

clouds["linode.tag"] = {
	make = function(o)
		o[1] = "etcd"
		return require "providers.linode".tag(o)
	end,
	token = "LINODE_TOKEN", place = "eu-central/eu-central", chooses = true, public = true, list = "/v4/linode/instances", proves = true,
	several = "first",
	page = function(machines, following)
		return json.encode { page = following and following - 1 or 9, pages = following or 9, data = each(machines, function(one)
			return { id = math.tointeger(one.id), label = one.name, status = one.word or "running", tags = json.list { "x", one.role or "etcd" },
				region = "eu-central", ipv4 = ordered(one, one.address and "192.0.2." .. one.id, one.address, one.second) }
		end) }
	end,
	words = { running = "live", rebooting = "live", migrating = "live", cloning = "live", provisioning = "booting",
		booting = "booting", rebuilding = "booting", restoring = "booting", deleting = "leaving", shutting_down = "unknown",
		offline = "unknown", stopped = "unknown", billing_suspension = "unknown" },
}

local function google_page(machines, following)
	local instances = each(machines, function(one)
		return { id = one.id, name = one.name, status = one.word or "RUNNING", labels = { role = "etcd" },
			creationTimestamp = "2026-03-01T04:00:00.000-08:00", zone = "https://x/projects/p/zones/europe-west1-b",
			networkInterfaces = ordered(one, one.address and { name = "nic0", networkIP = one.address },
				one.second and { name = "nic1", networkIP = one.second }) }
	end)
	return json.encode { kind = "compute#instanceAggregatedList", nextPageToken = following and "p" .. following,
		items = { ["zones/europe-west1-b"] = instances[1] and { instances = instances } or { warning = { code = "NO_RESULTS_ON_PAGE" } },
			["zones/europe-west1-c"] = { warning = { code = "NO_RESULTS_ON_PAGE" } } } }
end

local GROUP = "projects/7/zones/europe-west1-b/instanceGroupManagers/etcd"

local function google_others(machines)
	local google = { ["Metadata-Flavor"] = "Google" }
	local managed = each(machines, function(one)
		return { instance = "https://x/projects/p/zones/europe-west1-b/instances/" .. one.name, currentAction = one.action or "NONE" }
	end)
	return {
		{ path = "/computeMetadata/v1/?recursive=true", answers = { { headers = google, body = json.encode {
			project = { projectId = "p" }, instance = { id = 1, name = "etcd-x7k2", zone = "projects/7/zones/europe-west1-b",
				attributes = { ["created-by"] = GROUP } } } } } },
		{ path = "/computeMetadata/v1/instance/service-accounts/default/token", answers = {
			{ headers = google, body = '{"access_token":"first","expires_in":3599}' },
			{ headers = google, body = '{"access_token":"second","expires_in":3599}' } } },
		{ path = "/compute/v1/" .. GROUP .. "/listManagedInstances", answers = { { body = json.encode { managedInstances = managed } } } },
		{ path = "/compute/v1/" .. GROUP, answers = { { body = json.encode { targetSize = #machines } } } },
	}
end

local function google(make)
	return {
		make = make, list = "/compute/v1/projects/p/aggregated/instances", dated = true, page = google_page, others = google_others, proves = true,
		place = "europe-west1/europe-west1-b", several = "primary",
		empty = function(path) return path:find "listManagedInstances" and { nextPageToken = "more" } end,
		environment = function(host) return { GCE_METADATA_HOST = host } end,
		words = { PROVISIONING = "booting", STAGING = "booting", RUNNING = "live", PENDING_STOP = "unknown", STOPPING = "unknown",
			STOPPED = "unknown", TERMINATED = "unknown", SUSPENDING = "unknown", SUSPENDED = "unknown", REPAIRING = "unknown",
			DEPROVISIONING = "leaving" },
	}
end

clouds["gcp.labels"] = google(function(o)
	o.role = "etcd"
	return require "providers.gcp".labels(o)
end)

clouds["gcp.mig"] = google(function(o) return require "providers.gcp".mig(o) end)

-- vSphere speaks SOAP: all is asked at one address, and a machine is described when it was found to be one of them.
local function soap(text, ...)
	local parts = {}
	for i, method in ipairs { ... } do parts[i] = ("<%sResponse>%s</%sResponse>"):format(method, text, method) end
	return "<Envelope><Body>" .. table.concat(parts) .. "</Body></Envelope>"
end

local function property(name, value)
	return value and ("<propSet><name>%s</name><val>%s</val></propSet>"):format(name, value) or ""
end

local function guest_nics(one)
	local nic = "<GuestNicInfo><network>%s</network><ipAddress>%s</ipAddress><connected>true</connected>"
		.. "<deviceConfigId>%d</deviceConfigId></GuestNicInfo>"
	return one.second and table.concat(ordered(one, nic:format("VM Network", one.address, 4000), nic:format("Storage", one.second, 4001)))
end

local function objects(machines)
	local parts = {}
	for i, one in ipairs(machines) do
		parts[i] = "<objects><obj>vm-" .. one.id .. "</obj>" .. property("name", one.name) .. property("config.uuid", one.id)
			.. property("guest.net", guest_nics(one))
			.. property("guest.ipAddress", one.address) .. property("runtime.powerState", one.word or "poweredOn")
			.. property("config.extraConfig[&quot;tags_role&quot;]", "<key>tags_role</key><value>etcd</value>") .. "</objects>"
	end
	return table.concat(parts)
end

clouds.vsphere = {
	make = function(o)
		o.role, o.user, o.password = "etcd", "etcd", "pass"
		return require "providers.vsphere"(o)
	end,
	list = "/sdk", proves = true, step = 17, several = "primary",
	lists = function(body) return body:find("ContainerView</type>", 1, true) or body:find("<token>", 1, true) end,
	page = function(machines, following)
		local token = following and ("<token>%d</token>"):format(following) or ""
		local text = "<returnval>" .. token .. objects(machines) .. "</returnval>"
		return soap(text, "RetrievePropertiesEx", "ContinueRetrievePropertiesEx") -- it may be the first page or another
	end,
	others = function(machines)
		local function rule(with, method, text) return { with = with, answers = { { body = soap(text or "", method) } } } end
		local login = rule("<Login ", "Login")
		login.answers[1].headers = { ["Set-Cookie"] = 'vmware_soap_session="abc"; Path=/; HttpOnly' }
		return {
			login, rule("<Logout ", "Logout"), rule("<CreateContainerView ", "CreateContainerView", "<returnval>view</returnval>"),
			rule("<FindAllByIp ", "FindAllByIp"),
			rule('<obj type="VirtualMachine">', "RetrievePropertiesEx", "<returnval>" .. objects(machines) .. "</returnval>"),
		}
	end,
	words = { poweredOn = "live", poweredOff = "unknown", suspended = "unknown" },
}

-- Azure: machines, interfaces and what the machines do are three lists; here a scale set of ordinary machines.
local AZURE = "/subscriptions/s/resourceGroups/g/providers/Microsoft."

-- A machine that is being made has no power state yet, and one that is being deleted runs until it is gone.
local DOING = { creating = "Creating", deleting = "Deleting" }

local function azure_view(one)
	local power = one.word == "deleting" and "running" or one.word or "running"
	return { statuses = ordered(one, { code = "ProvisioningState/x" }, power ~= "creating" and { code = "PowerState/" .. power }) }
end

local function azure_nic(one, address)
	local own = address and { properties = { privateIPAddress = address, primary = true } }
	local pod = address and { properties = { privateIPAddress = "10.97.0." .. one.id, primary = false } }
	return { properties = { primary = address == one.address, ipConfigurations = ordered(one, own, pod),
		virtualMachine = { id = "/VM/" .. one.name:upper() } } }
end

local function azure_others(machines)
	local interfaces = json.list {}
	for _, one in ipairs(machines) do
		for _, nic in ipairs(ordered(one, azure_nic(one, one.address), one.second and azure_nic(one, one.second))) do
			table.insert(interfaces, nic)
		end
	end
	local views = each(machines, function(one)
		return { id = "/vm/" .. one.name, properties = { instanceView = azure_view(one) } }
	end)
	return {
		{ path = "/metadata/instance", answers = { { body = json.encode { compute = { subscriptionId = "s",
			resourceGroupName = "g", vmScaleSetName = "v", vmId = "1", resourceId = AZURE .. "Compute/virtualMachines/etcd-1",
			azEnvironment = "AzurePublicCloud" } } } } },
		{ path = "/metadata/identity/oauth2/token?api-version=2018-02-01&resource=https%3A%2F%2Fmanagement.azure.com%2F",
			answers = { { body = '{"access_token":"t"}' } } },
		{ path = AZURE .. "Compute/virtualMachineScaleSets/v?", answers = { { body = json.encode { sku = { capacity = #machines } } } } },
		{ path = AZURE .. "Network/networkInterfaces", answers = { { body = json.encode { value = interfaces } } } },
		{ path = "/subscriptions/s/providers/Microsoft.Network/networkInterfaces", answers = { { body = json.encode { value = interfaces } } } },
		{ path = "/subscriptions/s/providers/Microsoft.Compute/virtualMachines?api-version=2023-09-01&statusOnly",
			answers = { { body = json.encode { value = views } } } },
	}
end

local function azure_page(list, machines, following)
	local link = following and ("https://management.azure.com%s&next=%d"):format(list, following)
	return json.encode { nextLink = link, value = each(machines, function(one)
		return { id = "/vm/" .. one.name, name = one.name, location = "westeurope", zones = json.list { "2" }, tags = { role = one.role or "etcd" },
			properties = { vmId = one.id, timeCreated = "2026-03-01T12:00:00Z", provisioningState = DOING[one.word] or "Succeeded",
				instanceView = azure_view(one) } }
	end) }
end

local function azure(list, make)
	return {
		make = make, list = list, page = function(...) return azure_page(list, ...) end, others = azure_others, proves = true,
		place = "westeurope/2", dated = true, several = "primary",
		empty = function(path)
			local more = path:find "networkInterfaces" and "?next=2" or path:find "statusOnly" and "=true&next=2"
			return more and { value = json.list {}, nextLink = "https://management.azure.com" .. path .. more }
		end,
		lists = function(_, path) return not path:find "statusOnly" end,
		environment = function(host) return { AZURE_POD_IDENTITY_AUTHORITY_HOST = "http://" .. host } end,
		words = { running = "live", starting = "booting", creating = "booting", stopping = "unknown", stopped = "unknown", deallocating = "unknown",
			deallocated = "unknown", unknown = "unknown", deleting = "leaving" },
	}
end

clouds["azure.vmss"] = azure(AZURE .. "Compute/virtualMachines", function(o) return require "providers.azure".vmss(o) end)

clouds["azure.tags"] = azure("/subscriptions/s/providers/Microsoft.Compute/virtualMachines?api-version=2023-09-01", function(o)
	o.role = "etcd"
	return require "providers.azure".tags(o)
end)
clouds["azure.tags"].chooses = true

local function openstack(make)
	return {
		make = make, list = "/compute/servers/detail", place = "/nova", chooses = true, login = "/identity/v3/auth/tokens", dated = true, public = true, proves = true,
		several = "network",
		environment = function(host)
			return { OS_AUTH_URL = "http://" .. host .. "/identity/v3", OS_USERNAME = "u", OS_PASSWORD = "p", OS_PROJECT_NAME = "etcd" }
		end,
		others = function()
			return { { method = "POST", path = "/identity/v3/auth/tokens", answers = { { status = 201,
				headers = { ["X-Subject-Token"] = "gAAAA" }, body = json.encode { token = { catalog = json.list {
					{ type = "identity" }, { type = "compute", endpoints = json.list {
						{ interface = "public", region_id = "R", url = "http://nova.invalid/compute" } } } } } } } } } }
		end,
		page = function(machines, following)
			return json.encode { servers_links = following and json.list { { rel = "next",
				href = "http://nova.invalid/compute/servers/detail?marker=" .. following } } or nil,
				servers = each(machines, function(one)
					return { id = one.id, name = one.name, status = one.word or "ACTIVE", created = "2026-03-01T12:00:00Z",
						metadata = { role = one.role or "etcd" }, tags = json.list { one.role or "etcd" }, ["OS-EXT-AZ:availability_zone"] = "nova",
						addresses = one.address and { net = ordered(one, { addr = "192.0.2." .. one.id, version = 4, ["OS-EXT-IPS:type"] = "floating" },
							{ addr = one.address, version = 4, ["OS-EXT-IPS:type"] = "fixed" }),
							storage = one.second and { { addr = one.second, version = 4, ["OS-EXT-IPS:type"] = "fixed" } } } or {} }
				end) }
		end,
		words = { ACTIVE = "live", BUILD = "booting", DELETED = "dead", ERROR = "unknown", HARD_REBOOT = "live", MIGRATING = "live",
			PASSWORD = "live", PAUSED = "unknown", REBOOT = "live", REBUILD = "booting", RESCUE = "unknown", RESIZE = "unknown",
			REVERT_RESIZE = "unknown", SHELVED = "unknown", SHELVED_OFFLOADED = "unknown", SHUTOFF = "unknown",
			SOFT_DELETED = "leaving", SUSPENDED = "unknown", UNKNOWN = "unknown", VERIFY_RESIZE = "live" },
	}
end

clouds["openstack.metadata"] = openstack(function(o)
	o.endpoint, o.role = o.endpoint .. "/compute", "etcd"
	return require "providers.openstack".metadata(o)
end)

clouds["openstack.tags"] = openstack(function(o)
	o.endpoint, o[1] = o.endpoint .. "/compute", "etcd"
	return require "providers.openstack".tags(o)
end)

clouds["kubernetes.endpoints"] = {
	make = function(o)
		o.service, o.namespace = "etcd", "db"
		return require "providers.kubernetes".endpoints(o)
	end,
	by_name = true, list = "/apis/discovery.k8s.io/v1/namespaces/db/endpointslices", file = true, place = "/a",
	empty = function(path) return path:find "statefulsets" and { metadata = { continue = "more" }, items = json.list {} } end,
	others = function(machines)
		return {
			{ path = "/api/v1/namespaces/db/services/etcd", answers = { { body = '{"spec":{"publishNotReadyAddresses":true}}' } } },
			{ path = "/apis/apps/v1/namespaces/db/statefulsets", answers = { { body = json.encode { metadata = {}, items = json.list {
				{ metadata = { name = "etcd" }, spec = { serviceName = "etcd", replicas = #machines, podManagementPolicy = "Parallel" } } } } } } },
		}
	end,
	page = function(machines, following)
		return json.encode { kind = "EndpointSliceList", metadata = { continue = following and "c" .. following or "" },
			items = json.list { { addressType = "IPv4", endpoints = not machines[1] and json.null or each(machines, function(one)
				return { addresses = json.list { one.address or nil }, hostname = one.address and one.name, targetRef = { kind = "Pod", name = one.name }, zone = "a",
					conditions = { ready = one.word == "ready", terminating = one.word == "terminating" or nil } }
			end) } } }
	end,
	words = { ready = "live", ["not ready"] = "live", terminating = "leaving" }, other = "live",
}

clouds["nomad.service"] = {
	make = function(o)
		o[1] = "etcd"
		return require "providers.nomad".service(o)
	end,
	token = "NOMAD_TOKEN", by_name = true, list = "/v1/service/etcd", single = true, place = "/dc1",
	page = function(machines)
		return json.encode(each(machines, function(one)
			return { ServiceName = "etcd", NodeID = one.name, Datacenter = "dc1", Address = one.address or "", Port = 2379 }
		end))
	end,
	words = {}, other = "live", -- a service that is listed runs
}

clouds["consul.service"] = {
	make = function(o)
		o[1] = "etcd"
		return require "providers.consul".service(o)
	end,
	token = "CONSUL_HTTP_TOKEN", by_name = true, list = "/v1/health/service/etcd", single = true, place = "/dc1",
	page = function(machines)
		return json.encode(each(machines, function(one)
			return { Node = { Node = one.name, Address = "", Datacenter = "dc1" }, Service = { Address = one.address or "" },
				Checks = json.list { { CheckID = "serfHealth", Status = one.word or "passing" }, { CheckID = "etcd", Status = "critical" } } }
		end))
	end,
	words = { passing = "live", warning = "unknown", critical = "unknown", maintenance = "unknown" },
}

return clouds

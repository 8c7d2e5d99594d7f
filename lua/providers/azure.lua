-- azure.lua - the virtual machines of this machine's own scale set in Azure, of either kind, or those that bear tags.
--
--	azure.vmss()
--	azure.tags { role = "etcd", stage = "prod" }     machines of the subscription that have all of them
--
-- Machines, their addresses and what they are doing are listed apart: all of it is asked at once.  The token is that of
-- the machine's managed identity.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local exchange = require "sdk.rest.exchange"
local options = require "sdk.rest.options"
local provider = require "providers.provider"
local token = require "sdk.rest.token"
local url = require "sdk.rest.url"

local MANAGERS = {
	AzurePublicCloud = "https://management.azure.com", AzureUSGovernmentCloud = "https://management.usgovcloudapi.net",
	AzureChinaCloud = "https://management.chinacloudapi.cn",
}
local PASSES = { [404] = true, [410] = true } -- while the metadata service is updated or starts, for up to 70 s

local COMPUTE = "/providers/Microsoft.Compute/virtualMachines"
local NETWORK = "/providers/Microsoft.Network/networkInterfaces"
local VERSION = "2023-09-01"

-- The power states of an instance view, and two words for what is done to a machine as a whole.  One that is stopped or
-- deallocated is not here: it keeps its disk, so its state is unknown.
local STATES = { running = "live", starting = "booting", creating = "booting", deleting = "leaving" }

-- This machine ------------------------------------------------------------------------------------

local function metadata(path, deadline)
	local host = os.getenv "AZURE_POD_IDENTITY_AUTHORITY_HOST" or "http://169.254.169.254"
	return exchange.ask {
		what = "azure metadata", url = host .. "/metadata/" .. path, headers = { Metadata = "true" }, direct = true,
		busy = PASSES, timeout = 5, deadline = deadline,
	}
end

-- Where it is, and what of it the questions need.
local function here_of(o, deadline)
	local answer, why, code = metadata("instance?api-version=2021-02-01", deadline)
	if not answer then return nil, why, code end
	local compute = answer.compute
	if type(compute) ~= "table" or type(compute.subscriptionId) ~= "string" then
		return nil, "azure metadata: no compute.subscriptionId in the answer", "parse"
	end
	return {
		subscription = compute.subscriptionId, group = compute.resourceGroupName, set = compute.vmScaleSetName,
		self = o.self or compute.vmId, resource = compute.resourceId or "",
		manager = MANAGERS[compute.azEnvironment] or MANAGERS.AzurePublicCloud,
	}
end

-- The token is for one service: the manager of the cloud that this machine is in.
local function identity(o, known)
	return token.new(function(deadline)
		local client = o.client_id and "&client_id=" .. url.encode(o.client_id) or ""
		local answer, why, code = metadata(("identity/oauth2/token?api-version=2018-02-01&resource=%s%s"):format(
			url.encode(known.manager .. "/"), client), deadline)
		if not answer then return nil, why .. "; the machine needs a managed identity", code end
		if type(answer.access_token) ~= "string" then return nil, "azure metadata: no access_token in the answer", "parse" end
		return answer.access_token, "this machine's managed identity"
	end)
end

-- Machines ----------------------------------------------------------------------------------------

-- The lists that go with the machines, by the machine's resource id, of which letters may be large or small.
local function by_machine(also, list, id_of)
	also.found = also.found or {}
	if not also.found[list] then
		local found = {}
		for _, one in ipairs(also[list]) do
			local id = (id_of(one) or ""):lower()
			found[id] = found[id] or {}
			table.insert(found[id], one)
		end
		also.found[list] = found
	end
	return also.found[list]
end

local function interface_owner(interface)
	local machine = interface.properties and interface.properties.virtualMachine
	return type(machine) == "table" and machine.id
end

-- The address of this version on the machine's first interface.
local function address(version)
	return function(item, also)
		local interfaces = by_machine(also, "interfaces", interface_owner)[item.id:lower()] or {}
		table.sort(interfaces, function(a, b) return a.properties.primary == true and b.properties.primary ~= true end)
		for _, interface in ipairs(interfaces) do
			for _, one in ipairs(interface.properties.ipConfigurations or {}) do
				local its = one.properties or {}
				if (its.privateIPAddressVersion or "IPv4") == version then return its.privateIPAddress end
			end
		end
	end
end

local function state(item, also)
	local doing = (item.properties.provisioningState or ""):lower()
	if doing == "deleting" then return doing end
	local view = item
	if also.views then
		view = (by_machine(also, "views", function(one) return one.id end)[item.id:lower()] or {})[1] or item
	end
	for _, status in ipairs(view.properties.instanceView and view.properties.instanceView.statuses or {}) do
		local power = (status.code or ""):match "^PowerState/(.+)"
		if power then return power:lower() end
	end
	return doing
end

local function cloud(o, what, here)
	local known = {}
	local made = options.over(o, {
		what = what, endpoint = function(seen) return seen.manager end,
		token = o.token_file and token.given { file = o.token_file } or identity(o, known),
		here = function(deadline)
			local seen, why, code = here_of(o, deadline)
			if seen then seen, why, code = here(seen) end
			if seen then known.manager = seen.manager end
			return seen, why, code
		end,
		items = "value", next = "nextLink", states = STATES, gone = "dead",
		machine = {
			id = "properties.vmId", name = "name", state = state, private_v4 = address "IPv4", private_v6 = address "IPv6",
			zone = "zones.1", region = "location", launched = "properties.timeCreated", tags = "tags",
		},
	})
	return made
end

-- A scale set is uniform, with machines of its own kind, or flexible, with ordinary ones.
local function set_here(here)
	if not here.set or here.set == "" then
		return nil, "azure.vmss: this machine is in no scale set; select by azure.tags", "missing"
	end
	local group = ("/subscriptions/%s/resourceGroups/%s"):format(here.subscription, here.group)
	local own = ("%s/providers/Microsoft.Compute/virtualMachineScaleSets/%s"):format(group, here.set)
	here.own = own
	if here.resource:lower():find "/virtualmachinescalesets/" then
		here.machines, here.filter = own .. "/virtualMachines", ""
		here.interfaces, here.version = own .. "/networkInterfaces", "2018-10-01"
	else
		here.machines, here.filter = group .. COMPUTE, ("'virtualMachineScaleSet/id' eq '%s'"):format(own)
		here.interfaces, here.version = group .. NETWORK, VERSION
	end
	return here
end

local function vmss(given)
	local o = options.read("azure.vmss", given == nil and {} or given, { client_id = check.text })
	local made = cloud(o, "azure.vmss", set_here)
	made.path, made.query = "{machines}", { ["api-version"] = VERSION }
	made.select = { ["$filter"] = "{filter}", ["$expand"] = "instanceView" }
	made.desired = o.desired or function(also) return also.set.sku and also.set.sku.capacity end
	made.also = {
		set = { path = "{own}", query = { ["api-version"] = VERSION } },
		interfaces = { path = "{interfaces}", query = { ["api-version"] = "{version}" }, items = "value",
			next = "nextLink" },
	}
	return provider.json(made)
end

-- To Azure `Role` and `role` are one tag, which each machine may have in letters of its own.
local function folded(tags)
	local found = {}
	for name, value in pairs(type(tags) == "table" and tags or {}) do found[name:lower()] = value end
	return found
end

local function tags_of(given)
	local o, tags = options.read("azure.tags", given, { client_id = check.text }, true)
	local made = cloud(o, "azure.tags", function(here) return here end)
	made.path, made.query = "/subscriptions/{subscription}" .. COMPUTE, { ["api-version"] = VERSION }
	made.belongs = options.labelled(folded(tags), function(item) return folded(item.tags) end, "tag")
	made.also = {
		views = { path = made.path, query = { ["api-version"] = VERSION, statusOnly = "true" }, items = "value",
			next = "nextLink" },
		interfaces = { path = "/subscriptions/{subscription}" .. NETWORK, query = { ["api-version"] = VERSION },
			items = "value", next = "nextLink" },
	}
	return provider.json(made)
end

return options.makers("azure", { vmss = vmss, tags = tags_of })

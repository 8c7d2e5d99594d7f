-- Discovers Azure virtual machines by scale set or by tags, using this VM's managed identity.
--
--	azure.vmss()                                     this VM's scale set, uniform or flexible
--	azure.tags { role = "etcd", stage = "prod" }     VMs in the subscription with all of these tags
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"

local MANAGERS = {
	azurepubliccloud = "https://management.azure.com", azureusgovernmentcloud = "https://management.usgovcloudapi.net",
	azurechinacloud = "https://management.chinacloudapi.cn",
}

local COMPUTE = "/providers/Microsoft.Compute/virtualMachines"
local NETWORK = "/providers/Microsoft.Network/networkInterfaces"
local VERSION = "2023-09-01"

-- Power or provisioning state to instance state.  Any other is "unknown": a stopped or deallocated VM still has its
-- disk.
local STATES = { running = "live", starting = "booting", creating = "booting", deleting = "leaving" }

-- This machine ------------------------------------------------------------------------------------

-- Where it is, and what of it the questions need.
local function here_of(o, deadline)
	local compute, why, code = rest.azure_instance(deadline)
	if not compute then return nil, why, code end
	return {
		subscription = compute.subscriptionId, group = compute.resourceGroupName, set = compute.vmScaleSetName,
		self = o.self or compute.vmId, resource = compute.resourceId or "",
		manager = MANAGERS[tostring(compute.azEnvironment):lower()] or MANAGERS.azurepubliccloud,
	}
end

-- The token is for one service: the manager of the cloud that this machine is in.
local function identity(o, known)
	local source
	return function(...)
		source = source or rest.azure_token { resource = known.manager .. "/", client_id = o.client_id }
		return source(...)
	end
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

local function is_primary(entry)
	return rest.get(entry, "properties.primary") == true
end

local function primary_first(list)
	local sorted = {}
	for _, entry in ipairs(list or {}) do table.insert(sorted, is_primary(entry) and 1 or #sorted + 1, entry) end
	return sorted
end

-- Returns a NIC's own address of this IP version, and whether one is configured.  Further ones may belong to pods.
local function nic_address(nic, version)
	for _, configuration in ipairs(primary_first(rest.get(nic, "properties.ipConfigurations"))) do
		local ip = configuration.properties or {}
		if (ip.privateIPAddressVersion or "IPv4") == version then return rest.text(ip.privateIPAddress), true end
	end
end

-- Returns a function that lists a VM's addresses of this IP version, the primary NIC's first.  The others are sorted,
-- because Azure lists NICs in no defined order.
local function address(version)
	return function(item, also)
		local primary, others = nil, {}
		for _, nic in ipairs(by_machine(also, "interfaces", interface_owner)[item.id:lower()] or {}) do
			local ip, configured = nic_address(nic, version)
			if is_primary(nic) and configured and not ip then return nil end -- not assigned yet
			if is_primary(nic) then primary = ip else others[#others + 1] = ip end
		end
		table.sort(others)
		if primary then return { primary, table.unpack(others) } end
		return others, ("give the primary NIC an %s address"):format(version)
	end
end

-- Fetches the primary NICs that are outside the scale set's resource group.  Returns a message if one is unreadable.
local function fetch_other_nics(vms, also, fetch)
	local nics, listed, failure = by_machine(also, "interfaces", interface_owner), {}, nil
	for _, nic in ipairs(also.interfaces) do listed[tostring(nic.id):lower()] = true end
	for _, vm in ipairs(vms) do
		local id = rest.get(primary_first(rest.get(vm, "properties.networkProfile.networkInterfaces")), "1.id")
		if type(id) == "string" and id:find "^/" and not listed[id:lower()] then
			local nic, message, code = fetch { path = rest.encode(id, "/"), query = { ["api-version"] = VERSION } }
			nics[vm.id:lower()] = nic and { nic } or nics[vm.id:lower()]
			if not nic and code ~= "missing" then failure = ("cannot read the NIC of VM %s: %s"):format(vm.name, message) end
		end
	end
	return failure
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
	return rest.configure(o, {
		what = what, endpoint = function(seen) return seen.manager end,
		token = o.token_file and rest.token { file = o.token_file } or identity(o, known),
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
end

-- A scale set is uniform, with machines of its own kind, or flexible, with ordinary ones.
local function set_here(here)
	if not here.set or here.set == "" then
		return nil, "azure.vmss: this VM is not in a scale set; use the provider azure.tags instead", "missing"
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
	local o = rest.options("azure.vmss", given == nil and {} or given, { client_id = options.text })
	local made = cloud(o, "azure.vmss", set_here)
	made.path, made.query = "{machines}", { ["api-version"] = VERSION }
	made.select = { ["$filter"] = "{filter}", ["$expand"] = "instanceView" }
	made.details = fetch_other_nics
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
	local o, tags = rest.label_options("azure.tags", given, { client_id = options.text })
	local made = cloud(o, "azure.tags", function(here) return here end)
	made.path, made.query = "/subscriptions/{subscription}" .. COMPUTE, { ["api-version"] = VERSION }
	made.belongs = rest.has_labels(folded(tags), function(item) return folded(item.tags) end, "tag")
	made.also = {
		views = { path = made.path, query = { ["api-version"] = VERSION, statusOnly = "true" }, items = "value",
			next = "nextLink" },
		interfaces = { path = "/subscriptions/{subscription}" .. NETWORK, query = { ["api-version"] = VERSION },
			items = "value", next = "nextLink" },
	}
	return provider.json(made)
end

return rest.constructors("azure", { vmss = vmss, tags = tags_of })

-- What is Azure's own: uniform scale sets, the clouds of other countries, machines without an identity or a set.
-- SPDX-License-Identifier: MIT
local azure = require "providers.azure"
local clouds = require "spec.providers.clouds"
local json = require "core.json"
local served = require "spec.providers.served"

local SET = "/subscriptions/s/resourceGroups/g/providers/Microsoft.Compute/virtualMachineScaleSets/v"

served.describe("azure", function(s)
	local machine = { id = "1", name = "v_0", address = "10.99.0.1" }

	local function say(compute, ...)
		for key, value in pairs { subscriptionId = "s", resourceGroupName = "g", vmScaleSetName = "v", vmId = "1" } do
			compute[key] = compute[key] or value
		end
		s.server:say({ path = "/metadata/instance", answers = { { body = json.encode { compute = compute } } } }, ...)
	end

	local function look(make) return s:look(make, { AZURE_POD_IDENTITY_AUTHORITY_HOST = s.server.url }) end

	it("asks a uniform set for its own kind of machines and interfaces", function()
		local others = clouds["azure.vmss"].others { machine }
		say({ resourceId = SET .. "/virtualMachines/0" }, others[2], others[3],
			{ path = SET .. "/virtualMachines?%24expand=instanceView&api-version=",
				answers = { { body = clouds["azure.vmss"].page { machine } } } },
			{ path = SET .. "/networkInterfaces?api-version=2018-10-01", answers = others[4].answers })
		local inventory = assert(look(azure.vmss))
		assert.equal("Bearer t", s.server:asked()[3].headers.authorization)
		assert.same({ "1 live", true, 1, "10.99.0.1" }, { served.states(inventory), inventory.complete, inventory.desired,
			inventory.instances[1].addresses.private_v4 })
	end)

	it("asks for a token of the cloud that the machine is in, and of the identity named", function()
		say({ azEnvironment = "AzureChinaCloud" }, { answers = { { status = 400, body = '{"error_description":"Identity not found"}' } } })
		local _, why, code = look(function(o)
			o.client_id = "id-1"
			return azure.vmss(o)
		end)
		assert.equal("http", code)
		assert.truthy(why:find("status 400: Identity not found; check that this VM has a managed identity", 1, true), why)
		local path = s.server:paths()[2]
		assert.truthy(path:find("resource=https%3A%2F%2Fmanagement.chinacloudapi.cn%2F&client_id=id-1", 1, true), path)
	end)

	for status, what in pairs { [404] = "starts", [410] = "is updated" } do
		it("asks again while the metadata service " .. what, function()
			local random = math.random
			math.random = function() return 0 end -- luacheck: ignore
			s.server:say { path = "/metadata/instance", answers = { { status = status }, { body = '{"compute":{"subscriptionId":"s"}}' } } }
			local _, why = look(azure.vmss)
			math.random = random -- luacheck: ignore
			assert.equal("azure.vmss: this VM is not in a scale set; use the provider azure.tags instead", why)
		end)
	end

	it("does not take somebody else's metadata for Azure's", function()
		for _, body in ipairs { "{}", '{"compute":{"subscriptionId":7}}', '{"compute":"x"}' } do
			s.server:say { answers = { { body = body } } }
			assert.same({ nil, "cannot identify this node: the Azure instance metadata has no compute.subscriptionId; check that this node is an Azure VM", "parse" },
				{ look(azure.vmss) })
		end
	end)

	-- What azure.tags finds of one machine, for which the lists of interfaces and of views have these.
	local function tagged(interfaces, views)
		local others = clouds["azure.tags"].others { machine }
		others[5].answers, others[6].answers = { { body = json.encode { value = interfaces } } }, { { body = json.encode { value = views } } }
		local list = clouds["azure.tags"]
		table.insert(others, { path = list.list, answers = { { body = list.page { machine } } } })
		s.server:say(table.unpack(others))
		return assert(look(list.make)).instances[1]
	end

	local function view(...)
		local statuses = {}
		for i, code in ipairs { ... } do statuses[i] = { code = code } end
		return { { id = "/VM/v_0", properties = { instanceView = { statuses = json.list(statuses) } } } }
	end

	it("has a machine's addresses from the interface that is the first, one of each kind", function()
		local function interface(primary, ...)
			local at = {}
			for i, address in ipairs { ... } do
				at[i] = { properties = { privateIPAddress = address, privateIPAddressVersion = address:find ":" and "IPv6" or nil } }
			end
			return { properties = { primary = primary, virtualMachine = { id = "/vm/V_0" }, ipConfigurations = json.list(at) } }
		end
		local other = interface(true, "10.99.0.7")
		other.properties.virtualMachine = json.null
		assert.same({ private_v4 = "10.99.0.2", private_v6 = "fd00::2" }, tagged({ other, interface(false, "10.99.0.1", "fd00::1"),
			interface(true, "fd00::2", "10.99.0.2", "10.99.0.3"), interface(false, "10.99.0.4") }, view "PowerState/running").addresses)
	end)

	it("chooses among secondary NICs independently of their order, and marks the guess", function()
		local function nic(n)
			return { id = "/nic/" .. n, properties = { primary = false, virtualMachine = { id = "/vm/V_0" },
				ipConfigurations = { { properties = { privateIPAddress = "fd00::" .. n, privateIPAddressVersion = "IPv6" } } } } }
		end
		for _, nics in ipairs { { nic(1), nic(2) }, { nic(2), nic(1) } } do
			local vm = tagged(nics, view "PowerState/running")
			assert.same({ "fd00::1", { "fd00::2" } }, { vm.addresses.private_v6, vm.other_addresses.private_v6 })
			assert.matches("primary NIC", vm.address_advice.private_v6)
		end
	end)

	it("knows nothing of a machine that has no power state", function()
		for state, views in pairs { live = view("ProvisioningState/succeeded", "PowerState/running"), unknown = view "ProvisioningState/succeeded" } do
			assert.equal(state, tagged({}, views).state)
		end
	end)

	it("finds a tag in whichever letters its name is written, as Azure does", function()
		local list, rules = clouds["azure.tags"], clouds["azure.tags"].others { machine }
		rules[#rules + 1] = { path = list.list, answers = { { body = (list.page { machine }:gsub('"role"', '"Role"')) } } }
		s.server:say(table.unpack(rules))
		assert.equal("1 live", served.states(assert(look(list.make))))
	end)

	it("says that the machine is in no set", function()
		say { vmScaleSetName = "" }
		local _, why, code = look(azure.vmss)
		assert.same({ "azure.vmss: this VM is not in a scale set; use the provider azure.tags instead", "missing" }, { why, code })
	end)

	it("recognises a sovereign cloud in any letter case", function()
		say({ azEnvironment = "AZUREUSGOVERNMENTCLOUD" }, { answers = { { status = 400 } } })
		look(azure.vmss)
		assert.matches("management.usgovcloudapi.net", s.server:paths()[2], 1, true)
	end)

	it("prefers the primary IP configuration", function()
		local nic = { properties = { virtualMachine = { id = "/vm/v_0" }, ipConfigurations = {
			{ properties = { privateIPAddress = "10.99.0.8", primary = false } }, { properties = { privateIPAddress = "10.99.0.1", primary = true } } } } }
		assert.equal("10.99.0.1", tagged({ nic }, view "PowerState/running").addresses.private_v4)
	end)

	it("reads a NIC in another resource group, or reports why it cannot", function()
		local cloud, id = clouds["azure.vmss"], "/subscriptions/s/resourceGroups/net/providers/Microsoft.Network/networkInterfaces/nic0"
		local page = json.decode(cloud.page { machine })
		page.value[1].properties.networkProfile = { networkInterfaces = { { id = id } } }
		local function discover(response)
			s.server:say({ path = cloud.list .. "?", answers = { { body = json.encode(page) } } },
				{ path = id .. "?api-version=", answers = { response } }, table.unpack(cloud.others {}))
			return assert(look(azure.vmss))
		end
		local list = discover { body = json.encode { id = id, properties = { ipConfigurations = { { properties = { privateIPAddress = "10.99.0.1" } } } } } }
		assert.same({ true, "10.99.0.1" }, { list.complete, list.instances[1].addresses.private_v4 })
		list = discover { status = 403 }
		assert.is_false(list.complete)
		assert.matches("v_0.*nic0: status 403", list.why)
	end)
end)

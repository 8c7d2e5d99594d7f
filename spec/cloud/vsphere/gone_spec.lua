-- cloud/vsphere/gone.lua: who is forgotten, and what keeps it from being known.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

local UUID = "4200aaaa-0000-4000-8000-000000000001"

-- What a server gives of a machine is what it is asked for.
local function only(values, paths)
	local some = {}
	for _, path in ipairs(paths) do some[path] = values[path] end
	return some
end

describe("gone.find", function()
	-- What is found where the server has these machines: properties by reference.
	local function find(machines, ...)
		local plan = { options = { role = "etcd" }, self = "myself" }
		local gone = fresh("cloud.vsphere.gone", { ["cloud.vsphere.properties"] = { read = function(_, o)
			assert.is_true(o.lists) -- of the networks
			for id, values in pairs(machines) do o.each(id, only(values, o.paths)) end
			return true
		end } })
		local found = assert(gone.find({}, { from = "all", missing = { ... }, plan = plan, self = "mine" }))
		table.sort(found.known)
		return found
	end

	local function role(value) return { value = value } end
	local other = { name = "x", ["config.uuid"] = "1" }

	it("asks nobody where nobody is missing", function()
		assert.same({ known = {}, forgotten = {} }, find {})
	end)

	it("forgets who has neither a name, a uuid nor an address there", function()
		assert.same({ known = {}, forgotten = { "a", "b-" .. UUID } }, find({ v = other }, { name = "b-" .. UUID }, { name = "a" }, { name = "" }))
	end)

	it("forgets nobody while a machine cannot be read, which may be the one", function()
		assert.same({}, find({ v = other, w = { name = "y" } }, { name = "a" }).forgotten)
	end)

	for what, machine in pairs {
		["its name"] = { name = "a", ["config.uuid"] = "1" }, ["its uuid"] = { name = "renamed", ["config.uuid"] = UUID:upper() },
		["its address"] = { name = "renamed", ["config.uuid"] = "1", ["guest.ipAddress"] = "10.0.0.1" },
		["its address on another network"] = { name = "renamed", ["config.uuid"] = "1", ["guest.ipAddress"] = "10.9.0.1",
			["guest.net"] = { GuestNicInfo = { { ipAddress = { "10.9.0.1" } }, { ipAddress = { "10.0.0.1" } } } } },
		["its host name"] = { name = "renamed", ["config.uuid"] = "1", ["guest.net"] = { GuestNicInfo = { { ipAddress = { "a.example" } } } } },
	} do
		it("finds a member by " .. what, function()
			local member = { name = what == "its uuid" and "a-" .. UUID or "a", peer_urls = { "http://10.0.0.1:2380", "http://a.example:2380" } }
			assert.same({ known = { "v" }, forgotten = {} }, find({ v = machine, w = other }, member))
		end)
	end

	it("does not find a member by the address that this machine has now", function()
		local member = { name = "a", peer_urls = { "http://10.0.0.1:2380" } }
		local me = { name = "b", ["config.uuid"] = "1", ["guest.ipAddress"] = "10.0.0.1" }
		assert.same({ known = {}, forgotten = { "a" } }, find({ mine = me }, member))
		assert.same({ known = { "v" }, forgotten = {} }, find({ v = me }, member))
		me.name = "myself"
		assert.same({ known = {}, forgotten = { "a" } }, find({ v = me }, member))
		me.name = "a"
		assert.same({ known = { "mine" }, forgotten = {} }, find({ mine = me }, member))
	end)

	it("takes no machine of another role for a member that has its name", function()
		local web = { name = "a", ["config.uuid"] = "1", ['config.extraConfig["role"]'] = role "web" }
		assert.same({ known = {}, forgotten = { "a" } }, find({ v = web }, { name = "a" }))
		web['config.extraConfig["role"]'] = role "etcd"
		assert.same({ "v" }, find({ v = web }, { name = "a" }).known)
	end)

	it("finds a VM by the host name in a peer URL, and every member that shares an address", function()
		local url = { "http://X.example.com:2380" }
		assert.same({}, find({ v = other }, { name = "a", peer_urls = url }).forgotten)
		url = { "http://10.0.0.1:2380" }
		local vm = { name = "x", ["config.uuid"] = "1", ["guest.ipAddress"] = "10.0.0.1" }
		assert.same({}, find({ v = vm }, { name = "a", peer_urls = url }, { name = "b", peer_urls = url }).forgotten)
	end)

	it("does not take a replacement of the same name for a member named with a UUID", function()
		assert.same({ "x-" .. UUID }, find({ v = other }, { name = "x-" .. UUID }).forgotten)
	end)
end)

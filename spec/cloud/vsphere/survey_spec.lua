-- Which machines of a server are described: those that are looked for, this one, and those of members that are missing.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

local ROLE <const> = 'config.extraConfig["role"]'

describe("survey.read", function()
	local vms, says

	local function vm(name, role, more)
		local one = { name = name, [ROLE] = role and { value = role }, ["runtime.powerState"] = "poweredOn", ["guest.ipAddress"] = "10.0.0.1" }
		for key, value in pairs(more or {}) do one[key] = value end
		return one
	end

	local survey = fresh("cloud.vsphere.survey", {
		["cloud.vsphere.properties"] = {
			below = function(_, folder) return folder end,
			these = function(ids) return ids end,
			read = function(_, o)
				assert.not_equal("boolean", type(o.from))
				if says.old and not o.lists then return nil, "no such property", "http", "InvalidProperty" end
				local ids = type(o.from) == "table" and o.from or says[o.from] or { "v1", "v2", "v3", "v4" }
				for _, id in ipairs(ids) do
					local values = {} -- what is asked for, and no more
					for _, path in ipairs(o.paths) do values[path] = vms[id][path] end
					o.each(id, values)
				end
				return true
			end,
		},
		["cloud.vsphere.gone"] = { find = function() return { known = says.known or {}, forgotten = { "x" } } end },
		["cloud.vsphere.tags"] = { bearers = function(_, wanted) return says[wanted.stage] end },
		["cloud.vsphere.own"] = { read = function() return { "uuid" } end },
	})
	local session = { o = { url = "https://vc/sdk", user = "u" }, content = { rootFolder = "root" }, call = function(_, _, method, body, shape)
		assert.same({ returnval = method == "FindByInventoryPath" or { true } }, shape)
		says.asked = method .. " " .. body:gsub("<vmSearch>.*", "")
		return { returnval = method ~= "FindByInventoryPath" and (says.mine or {}) or says.folder }, { body = "" }
	end }

	before_each(function()
		says = {}
		vms = { v1 = vm("a", "etcd"), v2 = vm("b", "etcd"), v3 = vm("c", "web"), v4 = vm("d", "etcd", { ["config.template"] = "true" }) }
	end)

	-- "v1 selected, v3 other" of what is described, or the code of a failure and why.
	local function read(o)
		o = o or {}
		o.options = o.options or { role = "etcd" }
		local found, why, code = survey.read(session, o, {})
		if not found then return code, why end
		local list = {}
		for id, one in pairs(found.vms) do list[#list + 1] = id .. (one.mismatch and " other" or " selected") end
		table.sort(list)
		return table.concat(list, ", "), found
	end

	it("has the machines of that role, and no template", function()
		local list, found = read()
		assert.same({ "v1 selected, v2 selected", { "x" } }, { list, found.deleted })
	end)

	it("has this machine and those of missing members also where they are none of them, and says why", function()
		vms.v5 = vm("e", "db")
		says.mine, says.known = { "v3" }, { "v5" }
		local list, found = read()
		assert.same({ "v1 selected, v2 selected, v3 other, v5 other", { "v3" } }, { list, found.own })
		assert.equal('has the VM advanced setting role = "web", but discovery requires "etcd"', found.vms.v3.mismatch)
		assert.equal("FindAllByUuid <uuid>uuid</uuid>", says.asked)
		says.mine = nil
		assert.equal("v1 selected, v2 selected, v5 other", (read { self = "10.0.0.1" }))
		assert.equal("FindAllByIp <ip>10.0.0.1</ip>", says.asked)
	end)

	it("has no other machine with a copy of this one's uuid", function()
		says.mine = { "v1", "v3" }
		assert.equal("v1 selected, v2 selected", (read()))
	end)

	it("has only what is in the folder, and bears the tags", function()
		says.folder, says.below, says.prod, says.known = "below", { "v1", "v3" }, { v2 = true }, { "v2" }
		local list, found = read { folder = "/DC/vm/etcd" }
		assert.equal("v1 selected, v2 other", list)
		assert.equal("does not match the provider option `folder` or `tags`", found.vms.v2.mismatch)
		says.known = nil
		assert.equal("v2 selected", (read { tags = { stage = "prod" } }))
		says.folder = nil
		local code, why = read { folder = "/DC/vm/none" }
		assert.same({ "missing", 'https://vc/sdk: folder "/DC/vm/none" does not exist or is not visible to u; '
			.. "set the provider option `folder` to an inventory path such as /DC1/vm/etcd" }, { code, why })
	end)

	it("reads the whole configuration where the server knows no paths with a key", function()
		says.old = true
		for _, one in pairs(vms) do one["config.extraConfig"], one[ROLE] = { OptionValue = { { key = "role", value = one[ROLE].value } } }, nil end
		local o = {}
		assert.equal("v1 selected, v2 selected", (read(o)))
		assert.is_true(o.unkeyed)
		says.old = false -- such a server may refuse each path by itself instead
		for _, one in pairs(vms) do one[ROLE] = false end
		assert.equal("v1 selected, v2 selected", (read()))
		vms.v1[ROLE] = { value = "etcd" } -- and one that answers shows that the others are unreadable
		o = {}
		assert.equal("v1 selected", (read(o)))
		assert.is_nil(o.unkeyed)
		says.mine = { "v2" }
		local _, found = read()
		assert.same({ "b", "c" }, found.unreadable)
		assert.is_nil(found.vms.v2.connection_state)
	end)

	it("is no empty list where nothing matches", function()
		assert.equal("missing", (read { options = { role = "none" } }))
	end)
end)

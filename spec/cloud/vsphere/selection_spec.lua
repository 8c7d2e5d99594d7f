-- cloud/vsphere/selection.lua: which machines are looked for, on servers that know paths with a key and on those that do not.
-- SPDX-License-Identifier: MIT
local selection = require "cloud.vsphere.selection"

local STAGE, ROLE, WHOLE = 'config.extraConfig["stage"]', 'config.extraConfig["role"]', "config.extraConfig"

describe("selection", function()
	local keyed = { options = { role = "etcd", stage = "prod" } }
	local unkeyed = { options = { role = "etcd", stage = "prod" }, unkeyed = true, name = "^etcd" }

	local function whole(t)
		local list = {}
		for key, value in pairs(t) do list[#list + 1] = { key = key, value = value } end
		return { name = "etcd-1", [WHOLE] = { OptionValue = list } }
	end

	it("reads no more than it needs", function()
		assert.same({ ROLE, STAGE }, selection.paths(keyed))
		assert.same({ "name", WHOLE }, selection.paths(unkeyed))
		assert.same({}, selection.paths { options = {}, unkeyed = true })
		assert.same({ "name" }, selection.paths { options = {}, name = "^x" })
	end)

	it("says why a machine is none of them", function()
		for _, case in ipairs {
			{ keyed, { [ROLE] = { value = "etcd" }, [STAGE] = { value = "prod" } }, nil },
			{ keyed, { [ROLE] = { value = "etcd" } }, 'lacks the required VM advanced setting stage = "prod"' },
			{ keyed, { [ROLE] = { value = "web" } }, 'has the VM advanced setting role = "web", but discovery requires "etcd"' },
			{ unkeyed, whole { role = "etcd", stage = "prod", x = "y" }, nil },
			{ unkeyed, whole { role = "etcd" }, 'lacks the required VM advanced setting stage = "prod"' },
			{ { options = {}, name = "^etcd" }, { name = "web" }, 'has the VM name "web", which does not match the provider option `name`' },
		} do
			assert.equal(case[3], (selection.unfit(case[1], case[2])))
		end
	end)

	it("knows what a server refuses, and whose marks a machine bears", function()
		assert.is_true(selection.refused(keyed, { [ROLE] = false }))
		assert.is_false(selection.refused(keyed, {}))
		assert.is_true(selection.of_others(keyed, { [ROLE] = { value = "web" } }))
		assert.is_false(selection.of_others(keyed, { [ROLE] = { value = "etcd" } }))
	end)
end)

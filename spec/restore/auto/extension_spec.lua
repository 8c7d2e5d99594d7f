-- When automatic restore takes part in a reconcile pass.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"

describe("the automatic restore extension", function()
	local restorer = { observe = function(_, _, list) return list end, claim = "claim", install = "install" }
	local extension = fresh("restore.auto.extension", { ["restore.auto.restorer"] = restorer })

	local function listed(setting, facts)
		local f = build.with({ found = "rollcall", data_dir = { state = "empty" } }, facts)
		return extension.listed({ policy = { backup = { restore = setting } } }, f, "listing")
	end

	it("selects a backup only for an empty node that bootstraps by roll call, with backup.restore set to auto", function()
		assert.equal("listing", listed "auto")
		assert.is_nil(listed "manual")
		for _, facts in ipairs { { rebootstrap = true }, { found = "refused" }, { data_dir = { state = "hidden" } } } do
			assert.is_nil(listed("auto", facts))
		end
	end)

	it("performs the restore and the claim of a backup, and leaves the other actions alone", function()
		local function step(action, restore)
			return { extension.step({ action = action, facts = { restore = restore } }, "default", "name") }
		end
		assert.same({ "install", "the automatic restore" }, step "restore")
		assert.same({ "claim", "the automatic restore" }, step("claim", { backup = {} }))
		assert.same({ "default", "name" }, step("claim", {}))
		assert.same({ "default", "name" }, step "claim")
		assert.same({ "default", "name" }, step("add", { backup = {} }))
	end)
end)

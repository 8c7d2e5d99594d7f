-- state_dir_spec.lua - a supervisor whose state directory is unusable.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function reports(w, usable)
	world.wait(function()
		return kept.ready(w, "a") and kept.get(w, "a", "/metrics").body:find("\netcd_bootstrap_state_dir_usable " .. usable)
	end, 10, "state_dir_usable is " .. usable)
	return kept.status(w, "a").supervise.state_dir_error
end

describe("an unusable state directory", function()
	world.it("is reported at start and later, and is used again once repaired, while etcd keeps running", function(w)
		w:founded "a"
		w:stop "a"
		local dir = w.machines.a.data .. ".state"
		assert(os.remove(dir .. "/lock"))
		world.succeed("mkdir", dir .. "/lock") -- unlike a permission, this also stops root
		kept.keep(w, "a"):says("cannot use the state directory", 5)
		w.machines.a.run:says(dir .. "/lock")
		assert.matches(dir .. "/lock", reports(w, 0), 1, true)
		local etcd = kept.child(w, "a")
		assert(os.remove(dir .. "/lock"))
		assert.is_nil(reports(w, 1))
		assert(os.rename(dir, dir .. ".moved"))
		assert.matches(dir, reports(w, 0), 1, true)
		assert(os.rename(dir .. ".moved", dir))
		assert.is_nil(reports(w, 1))
		assert.equal(etcd, kept.child(w, "a"))
		kept.stop_all(w, "a")
	end)
end)

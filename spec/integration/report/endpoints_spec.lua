-- The `endpoints` command beside real members.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

describe("endpoints", function()
	world.it("prints the voters, the instances while etcd is down, and nothing on split brain", function(w)
		local function endpoints()
			local run = w:beside("a", "endpoints")
			return { run:exit(), run:stdout() }
		end
		w:founded "a"
		w:list({ "b" }, "b")
		w:list { "a", "b", desired = 1 }
		assert.same({ 0, w:client "a" .. "\n" }, endpoints())
		w:stop "a"
		assert.same({ 0, w:client "a" .. "," .. w:client "b" .. "\n" }, endpoints())
		w:boot_all "a b"
		w:must_work "a"
		w:must_work "b"
		assert.same({ 5, "" }, endpoints())
	end)
end)

-- The table of actions and the gate's own list say the same.
-- SPDX-License-Identifier: MIT
local actions = require "cluster.apply.actions"
local gate = require "core.gate"

describe("actions", function()
	it("are those of the gate, and of the same kind there", function()
		local ours, theirs = {}, {}
		for name, row in pairs(actions) do ours[name] = { member = row.member == true, changes = row.changes == true } end
		for _, row in ipairs(gate.actions()) do theirs[row.name] = { member = row.member, changes = row.changes } end
		assert.same(theirs, ours)
	end)

	it("end the run or do something, but for a wait", function()
		for name, row in pairs(actions) do
			assert.equal(name ~= "wait", (row.final == true) ~= (row.perform ~= nil), name)
			assert.equal(row.perform ~= nil, row.rehearse ~= nil, name)
		end
	end)
end)

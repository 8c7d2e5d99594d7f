-- The table of actions and the gate's own list say the same.
-- SPDX-License-Identifier: MIT
local actions = require "reconcile.apply.actions"
local auto_restore = require "restore.auto.extension"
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
			local perform = row.perform or auto_restore.step { action = name }
			assert.equal(name ~= "wait", (row.final == true) ~= (perform ~= nil), name)
			assert.equal(perform ~= nil, row.rehearse ~= nil, name)
		end
	end)
end)

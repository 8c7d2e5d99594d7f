-- Which of its records root trusts.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local root_state = require "etcd.storage.root_state"
local scratch = require "spec.support.scratch"

describe("root's record in another user's state directory", function()
	it("counts only if it is the newer one, and root alone can write to its directory", function()
		if proc.uid() ~= 0 then pending "needs root" end
		local here = scratch.new()
		finally(function() here:remove() end)
		local dir = here:path "state"
		assert(fs.mkdir(dir, { owner = "4001" }))
		for _, program in ipairs { "first", "second" } do assert(root_state.write(dir, { exec = { program } })) end
		local name = ("state/etcd-bootstrap.root/%s.json"):format(root_state.directory(dir):match "[^/]*$")
		for serial, expected in ipairs { "second", "second", "volume" } do
			here:write(name, ('{"serial":%d,"exec":["volume"]}'):format(serial))
			assert.same({ exec = { expected } }, (root_state.read(dir)))
		end
		assert.equal(0, proc.run { "chown", "4001", dir .. "/etcd-bootstrap.root" }.status)
		assert.same({ exec = { "second" } }, (root_state.read(dir)))
	end)
end)

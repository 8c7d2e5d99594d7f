-- Programs that root runs below another user's directory.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local workspace = require "etcd.storage.workspace"

describe("a workspace", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function make_home()
		if proc.uid() ~= 0 then pending "needs root" end
		assert(fs.mkdir(here:path "home", { owner = "4001" }))
	end

	it("has its ordinary path if no other user can change that", function()
		local space <close> = assert(workspace.create(here:path "work"))
		assert.equal(here:path "work", space.path)
	end)

	it("stays the same directory for a program if a link takes its place", function()
		make_home()
		local space <close> = assert(workspace.create(here:path "home/new"))
		local script = 'cd "$0"; mkdir system; mv home/new home/moved; ln -s ../system home/new; touch "$1/db"'
		assert.equal(0, proc.run { "sh", "-ec", script, here.dir, space.path }.status)
		assert.same({ {}, { "db" } }, { fs.list(here:path "system"), fs.list(here:path "home/moved") })
		assert.equal(here:path "home/new/db", space:reword(space.path .. "/db"))
	end)

	it("is never a directory that the user has put there", function()
		make_home()
		assert(fs.mkdir(here:path "home/theirs", { owner = "4001", mode = "0700" }))
		assert(fs.mkdir(here:path "home/open", { mode = "1777" }))
		here:write("home/used/key", "root's")
		for _, name in ipairs { "theirs", "open", "used" } do
			assert.equal("denied", select(3, workspace.create(here:path "home/" .. name)), name)
		end
	end)
end)

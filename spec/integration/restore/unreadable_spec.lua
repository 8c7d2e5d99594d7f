-- A restore or a recovery on a node that cannot read what its checks rest on.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local history = require "spec.integration.history"
local world = require "spec.integration.world"

local command = history.command

-- Puts a directory in a file's place, which root cannot read either. Returns a function that undoes it.
local function obstruct(path)
	local moved = fs.rename(path, path .. ".kept")
	assert(fs.mkdir(path))
	return function() assert(fs.rmdir(path) and (not moved or fs.rename(path .. ".kept", path))) end
end

describe("an unreadable file", function()
	local store, node, older, newest

	local function stopped_node(w)
		store, node = history.configure(w), w:machine "a"
		w:founded "a"
		older = history.back_up(w, "a", "older")
		newest = history.back_up(w, "a", "newer")
		w:stop "a"
	end

	world.it("in the state directory holds a restore back until it is repaired or moved away", function(w)
		stopped_node(w)
		assert(fs.rename(node.data, node.data .. ".lost"))
		for _, kind in ipairs { ".db", ".json" } do assert(fs.remove(store .. "/" .. newest .. kind)) end
		local path = node.data .. ".state/last-backup.json"
		local repair = obstruct(path)
		assert.matches("last%-backup.json: it is a directory.*move it away", command(w, "a", 4, "restore", "latest"))
		repair()
		assert.matches("lacks the newest backup", command(w, "a", 4, "restore", "latest"))
		obstruct(path)
		assert(fs.rename(path, path .. ".away"))
		w.policy.backup = nil -- with a marker, it would be asked for 20 s whether the cluster is alive
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		obstruct(w.root .. "/marker.json")
		assert.matches("marker.json.*%-%-min%-revision", command(w, "a", 0, "restore", ("%s/%s.db"):format(store, older)))
	end)

	world.it("holds a recovery and a cancellation back, but not intact data", function(w)
		stopped_node(w)
		local repair = obstruct(node.data .. ".state/superseded.json")
		assert.matches("superseded.json: it is a directory", command(w, "a", 4, "recover", "--yes"))
		assert.matches("superseded.json: it is a directory", command(w, "a", 4, "restore", "--cancel"))
		history.start(w, "a")
		w:must_get("a", "k", "newer")
		w:stop "a"
		repair()
		obstruct(node.data .. "/member/snap/db")
		assert.matches("may have newer writes.*Is a directory", command(w, "a", 0, "restore", "latest", "--aside"))
	end)
end)

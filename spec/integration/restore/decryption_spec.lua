-- Restoring after a change of the backups' key.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function use_key(w, name)
	local key = ("%s/%s.key"):format(w.root, name)
	if not fs.stat(key) then world.succeed("age-keygen", "-o", key) end
	world.succeed("cp", key, w.root .. "/key")
end

-- Returns the revision of the point that the refusal of a restore offers, or nil.
local function offered(w, name)
	local output, path = history.command(w, "a", 1, "restore", name, "--aside"), w.root .. "/export.db"
	assert.matches("To lose no write, give the policy key backup.decrypt", output)
	local base, index = output:match "Without it.*`etcd%-bootstrap restore %S+ (%S+) %-%-to%-index (%d+)"
	if not base then return nil end
	assert(fs.remove(path))
	history.command(w, "a", 0, "backup", "--export", path, "--from", base, "--to-index", index)
	return (database.revision(path))
end

describe("after a change of key", function()
	world.it("a restore with the old key alone is refused with the last point that it can read", function(w)
		use_key(w, "old")
		local key = w.root .. "/key"
		archived.start(w, "a", ('encrypt = { "age", "-e", "-i", %q }, decrypt = { "age", "-d", "-i", %q }'):format(key, key))
		archived.put(w, "a", "old key")
		w:kill "a"
		local revision = archived.last_revision(w)
		use_key(w, "new")
		kept.keep(w, "a")
		archived.put(w, "a", "new key")
		local snapshot = history.back_up(w, "a")
		archived.put(w, "a", "after the snapshot")
		w:kill "a"
		use_key(w, "unrelated")
		assert.is_nil(offered(w, "latest"))
		use_key(w, "old")
		assert.equal(revision, offered(w, "latest"))
		assert.equal(revision, offered(w, snapshot))
	end)
end)

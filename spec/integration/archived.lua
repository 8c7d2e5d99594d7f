-- What the specs of continuous backup share: a cluster with a WAL archive, and the files in its store.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local assert = require "luassert"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local archived = {}

-- Returns the files of the archive, oldest first.
function archived.files(w)
	local files = {}
	for _, name in ipairs(fs.list(w.root .. "/store") or {}) do files[#files + 1] = archive.parse(name) end
	table.sort(files, function(a, b) return a.series < b.series or a.series == b.series and a.last < b.last end)
	return files
end

-- Returns the revision at which the archive ends. A supervisor writes too, shortly after every backup.
function archived.last_revision(w)
	return table.remove(archived.files(w)).revision
end

-- Waits until the archive has a member's current revision. Returns that revision and the file that reaches it.
function archived.await(w, name, revision)
	revision = revision or history.revision(w, name)
	return revision, world.wait(function()
		for _, file in ipairs(archived.files(w)) do
			if file.revision >= revision then return file end
		end
	end, 20, "the archive reaches revision " .. revision)
end

-- Writes the key "k", and waits as `await` does.
function archived.put(w, name, value)
	w:must_put(name, "k", value)
	return archived.await(w, name)
end

-- Returns what `backup --list` reports as restorable.
function archived.ranges(w, name)
	local run = w:beside(name, "backup", { "--list", "--json" })
	assert.equal(0, run:exit(), run:log())
	return json.decode(run:stdout()).restorable or {}
end

-- Waits until the archive of the running cluster has a snapshot to begin with.
function archived.await_base(w, name)
	world.wait(function()
		local response = kept.get(w, name, "/metrics")
		return response and response.body:find "\netcd_bootstrap_last_backup_bytes "
	end, 20, "the first snapshot is taken")
end

-- Starts a supervised cluster that archives. `more`: further fields of the policy key `backup`. Returns the store's path.
function archived.start(w, names, more)
	local store = history.configure(w, "continuous = 0.3, " .. (more or ""))
	kept.founded(w, names)
	local coordinator = kept.keeper(w, names)
	-- The supervisor's own write would otherwise fall between those of a spec.
	world.wait(function() return (w:get(coordinator, "/etcd-bootstrap/keeper") or ""):find '"size"' end, 20,
		"the snapshot is published")
	return store
end

return archived

-- The guard on what a node shares with other clusters: the backup store, the marker and the registrars.
--
-- Invariant: while the standing has a refusal, the node changes none of them, except for its queries and fork records.
-- The guard reads the standing at each write, so work that began earlier is refused too. Reads always pass.
-- SPDX-License-Identifier: MIT
local standing = require "standing.standing"
local tables = require "util.tables"

local guard = {}

local unguarded = setmetatable({}, { __mode = "k" }) ---@type table<BackupStore, BackupStore>

---Returns a function that calls `write` if the standing allows it, and otherwise returns nil, the refusal and "gate".
---@param write function
---@return function
function guard.write(write)
	return function(...)
		local refusal = standing.current().refusal
		if refusal then return nil, refusal, "gate" end
		return write(...)
	end
end

---Guards the backup store of a newly loaded policy, so that all code gets it guarded. The marker and the registrars
---each have a single writer, which calls guard.write: marker.write and registration.all.
---@param settings BackupSettings
function guard.protect(settings)
	local store = tables.copy(settings.to)
	store.put, store.remove = guard.write(store.put), guard.write(store.remove)
	settings.to, unguarded[store] = store, settings.to
end

---Returns the store without its guard, for the queries and the fork records from which nodes learn their standing.
---@param store BackupStore
---@return BackupStore
function guard.bypass(store)
	return unguarded[store] or store
end

return guard

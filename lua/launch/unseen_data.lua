-- Tells whether a node with an empty data directory may have data that it cannot see. The locator's guard enforces it.
--
-- Invariant: a node creates no cluster while a volume of its last start is not mounted, or while it cannot read a
-- record of that start, unless an operator says so.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local paths = require "util.paths"
local volumes = require "etcd.storage.volumes"

local unseen_data = {}

---@class UnseenData
---@field cause string
---@field advice string

local JOINS = "Until then, this node can only join a cluster that has quorum. "
local RESTORE = "If no node has the data any more, stop the service and run `etcd-bootstrap restore`. "
local OVERRIDE = "If you want an empty cluster, start once with `--override previous-cluster`, or set the policy key "
	.. "`rebootstrap`"

---@return UnseenData
local function explain(cause, remedy, restore)
	return { cause = cause, advice = ("%s. %s%s%s"):format(remedy, JOINS, restore, OVERRIDE) }
end

local function unreadable(message, restore)
	return explain("it is unknown whether this node has data: " .. message, "Make that readable, and restart the service",
		restore)
end

-- The state directory of the last start has its own record of the volumes, which an operator may have deleted.
local function has_state(run, entry)
	return paths.identity(entry.state_dir) == paths.identity(run.policy.state_dir) and run.state:last() ~= nil
end

local function unmounted(run, entry)
	local points = type(entry.mounts) == "table" and entry.mounts or {}
	for _, dir in ipairs(check.sorted(points)) do
		local point = points[dir]
		local matters = type(point) == "string" and (dir == entry.state_dir or not has_state(run, entry))
		local absent = matters and volumes.absence(point, tostring(dir))
		if absent then
			local holds_data = dir ~= entry.state_dir or points[entry.data_dir] == point
			return explain(("%s held %s at the last start and %s"):format(point,
				holds_data and "etcd's data" or "the state directory", absent), "Mount " .. point, RESTORE)
		end
	end
end

-- A move leaves a link in the old place. Until the next start, no record names the new volume.
local function moved_away(run, entry)
	local path = run.place.path
	local renamed = entry.data_dir ~= paths.absolute(path) and (fs.stat(entry.data_dir) or {}).type == "link"
		and paths.identity(entry.data_dir) == paths.identity(path)
	local forgotten = renamed and not has_state(run, entry) and fs.stat(entry.state_dir .. "/memory.json")
	return forgotten and explain(("%s held etcd's data at the last start, and now leads to the empty directory %s")
		:format(entry.data_dir, path), "Mount the volume to which the data was moved", RESTORE) or nil
end

local function old_directory(run, entry)
	local data = paths.identity(entry.data_dir) ~= paths.identity(run.place.path)
		and datadir.read(datadir.at(entry.data_dir, entry.wal_dir))
	return data and data.state == "unknown"
		and explain(("etcd last ran in %s, which cannot be read: %s"):format(entry.data_dir, data.why),
			("The policy key etcd.data_dir is now %s; check that too"):format(run.place.path), RESTORE) or nil
end

---Returns why the node must not create a cluster. An operator's restore overrides the last start's records.
---@param run Run
---@param data DataDir  what the policy's directory holds; it is empty
---@param entry LocatorEntry?  of this node
---@param failure string?  why such an entry may have been overlooked
---@return UnseenData?
function unseen_data.find(run, data, entry, failure)
	if data.claim and data.claim.kind == "join" then return nil end -- the cluster may need this node's vote
	if data.unverified then return unreadable(data.unverified, "") end
	if run.restores then return nil end
	failure = failure or run.state and run.state.unreadable
	return entry and (unmounted(run, entry) or old_directory(run, entry) or moved_away(run, entry))
		or failure and unreadable(failure, RESTORE) or nil
end

return unseen_data

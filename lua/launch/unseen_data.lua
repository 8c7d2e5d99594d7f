-- Tells whether a node may have other data than its directory shows. The locator's guard enforces it.
--
-- Invariant: a node creates no cluster while a volume of its last start is not mounted, or while it cannot read a
-- record of that start, unless an operator says so. Nor does it revive data that it has left behind.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local locator_files = require "launch.locator_files"
local paths = require "util.paths"
local step_list = require "util.step_list"
local tables = require "util.tables"
local volumes = require "etcd.storage.volumes"
local wal = require "etcd.storage.wal"

local unseen_data = {}

---@class UnseenData
---@field cause string
---@field advice string
---@field steps string[]
---@field unfit boolean?  not even a cluster with quorum can use what the directory holds

local JOINS = "Until then, this node can only join a cluster that has quorum"
local RESTORE = "If no node has the data any more, stop the service and run `etcd-bootstrap restore`"
local START_ANYWAY = "start once with `--override previous-cluster`"
local OVERRIDE = "If you want an empty cluster, change `etcd.token`, so that the old data can never join it, and "
	.. START_ANYWAY .. " or set the policy key `rebootstrap`"

---@return UnseenData
local function explain(cause, remedy, restore)
	return step_list.attach({ cause = cause }, step_list.of(("%s. %s"):format(remedy, JOINS), restore, OVERRIDE))
end

local function unreadable(message, restore)
	return explain("it is unknown whether this node has data: " .. message, "Make that readable, and restart the service",
		restore)
end

---@class HostIdentity  Digests.
---@field machine string?  of the machine ID, which a container usually lacks
---@field root string?  of the root file system, if that is an overlay

---@return HostIdentity
function unseen_data.host()
	local function digest(text) return text and locator_files.digest("etcd-bootstrap\0" .. text) end
	return { machine = digest((fs.read("/etc/machine-id", 64) or ""):match "^%x+"), root = digest(volumes.root_layer()) }
end

-- The state directory of the last start has its own record of the volumes, which an operator may have deleted.
local function has_state(run, entry)
	return paths.identity(entry.state_dir) == paths.identity(run.policy.state_dir) and run.state:last() ~= nil
end

-- Returns why the volumes of the last start that `matters` selects are missing, and their mount points. Another
-- container has the volumes that its runtime gives it.
local function missing_volumes(entry, matters)
	local points, causes, missing = type(entry.mounts) == "table" and entry.mounts or {}, {}, {}
	if not next(points) or entry.root and entry.root ~= (unseen_data.host().root or entry.root) then return nil end
	for _, dir in ipairs(tables.sorted(points)) do
		local point = points[dir]
		local absent = type(point) == "string" and not tables.contains(missing, point) and matters(dir)
			and volumes.absence(point, tostring(dir))
		if absent then
			local holds_data = dir ~= entry.state_dir or points[entry.data_dir] == point
			table.insert(missing, point)
			table.insert(causes, ("%s held %s at the last start and %s"):format(point,
				holds_data and "etcd's data" or "the state directory", absent))
		end
	end
	return missing[1] and table.concat(causes, "; "), table.concat(missing, " and ")
end

-- A state directory that holds the entry is not missing.
local function unmounted(run, entry)
	local holds_entry = tables.any(entry.copies, function(file) return file:find(entry.state_dir .. "/", 1, true) == 1 end)
	local cause, points = missing_volumes(entry, function(dir)
		return dir == entry.state_dir and not holds_entry or not has_state(run, entry)
	end)
	return cause and explain(cause, "Mount " .. points, RESTORE)
end

-- etcd would build another database from a separate WAL, and that WAL would then no longer fit the one on the volume.
local function unmounted_database(run, entry)
	if not database.is_absent(run.place.database) or entry.data_dir ~= paths.absolute(run.place.path) then return nil end
	local cause, point = missing_volumes(entry, function(dir) return dir == entry.data_dir end)
	return cause and step_list.attach({ cause = cause },
		{ ("Mount %s. %s"):format(point, JOINS), "If that volume is lost, mount an empty one there, or " .. START_ANYWAY })
end

-- Returns an index, and a member that a WAL's database lists or has removed from that index on, if the WAL shows one.
local function listed_from(place, data)
	local names = datadir.segments(place) or {}
	local base = names[1] and wal.base(wal.files(place.wal, names))
	if base or not names[1] then return base, data.member_id end
	local initial = (wal.segment(place.wal .. "/" .. names[1]) or {}).founders or {}
	return initial[1] and #initial, (tables.find(initial, "id", data.member_id) or initial[1] or {}).id
end

---Returns whether a separate WAL is beside another cluster's database, as when a volume returns after a restore.
---etcd would serve that database, and skip the WAL's writes.
---@param place table
---@param data DataDir
---@return boolean
function unseen_data.has_foreign_database(place, data)
	local own = data.state == "member" and not data.locked and place.wal_dir and data.member_id
	local members = own and database.members(place.database) or {}
	if not own or not members[1] or tables.find(members, "id", own) then return false end
	local index, id = listed_from(place, data)
	if not index or (data.applied or 0) < index then return false end
	if tables.find(members, "id", id) or database.removed(place.database, id) then return false end
	-- After a restore by etcdctl 3.4, only its snapshot file lists a member that has not caught up yet.
	return not tables.any(fs.list(place.snap) or {}, function(name)
		return name:find "^0+1%-%x+%.snap$" and (fs.read(place.snap .. "/" .. name) or ""):find(etcd.hex(own), 1, true)
	end)
end

local function foreign_database(run, data)
	local place = run.place
	return unseen_data.has_foreign_database(place, data) and step_list.attach({
		cause = ("%s has the WAL of member %s, but the database in %s is another cluster's")
			:format(place.wal_dir, etcd.hex(data.member_id), place.path),
		unfit = true,
	}, {
		"Stop the service, and mount or unmount the volumes so that both belong to one member",
		("If one of them is lost, move %s/member and %s away, and then rejoin the cluster or restore a backup")
			:format(place.path, place.wal_dir),
	}) or nil
end

local function returned_data(run, data, entry)
	local point, path = type(entry.mounts) == "table" and entry.mounts[entry.data_dir] or nil, run.place.path
	if not (entry.left and entry.served and entry.left == data.member_id) then return nil end
	return (volumes.holding(path) or { [path] = point })[path] ~= point and step_list.attach({
		cause = ("%s has the outdated data of member %s, but this node has since run as another member, whose data was on %s")
			:format(path, etcd.hex(entry.left), point and "the volume at " .. point or "the root file system"),
	}, {
		"Stop the service, and mount or unmount the volumes as they were at the last start",
		"If you want the outdated data, which lacks every later write, " .. START_ANYWAY,
	}) or nil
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

---Returns why the node must wait for a quorum. An operator's restore overrides the last start's records.
---@param run Run
---@param data DataDir  what the policy's directory holds
---@param entry LocatorEntry?  of this node
---@param failure string?  why such an entry may have been overlooked
---@return UnseenData?
function unseen_data.find(run, data, entry, failure)
	if data.claim and data.claim.kind == "join" then return nil end -- the cluster may need this node's vote
	if data.unverified then return unreadable(data.unverified) end
	if run.restores then return nil end
	if data.state ~= "empty" then
		return foreign_database(run, data) or entry and (returned_data(run, data, entry) or unmounted_database(run, entry))
	end
	failure = failure or run.state and run.state.unreadable
	return entry and (unmounted(run, entry) or old_directory(run, entry) or moved_away(run, entry))
		or failure and unreadable(failure, RESTORE) or nil
end

return unseen_data

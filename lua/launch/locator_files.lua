-- Stores the locator's entries, in directories that can be found from the path of the policy file alone.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local proc = require "core.proc"
local check = require "script.check"
local getenv = require "util.getenv"
local lazy = require "util.lazy"
local once = require "util.once"
local paths = require "util.paths"
local state_file = require "util.state_file"
local tables = require "util.tables"
local mounts = lazy "etcd.storage.mounts"
local volumes = lazy "etcd.storage.volumes"

---@class LocatorEntry  Its paths are absolute.
---@field state_dir string
---@field data_dir string
---@field wal_dir string?
---@field peer_url string
---@field member_id Id?
---@field arguments string  a digest of --set and the policy's arguments
---@field variables string[]  the environment variables that the policy file mentions
---@field environment string  a digest of their values and the working directory
---@field mounts table<string, string>?  by directory, the mount point of its volume
---@field machine string?  with `mounts`: as in HostIdentity
---@field root string?  likewise
---@field left Id?  the member whose data the node has left on another volume
---@field served boolean?  with `left`: the node has since been in a cluster with quorum
---@field file string?  where it was read
---@field copies string[]?  of the newest entry: all files of its peer URL
---@field time number?  when it was written

local locator_files = {}

local is_news = once.new()

local PACKAGED = "/var/lib/etcd.state" -- besides the data, all that the packaged unit can write
local REQUIRED = { "state_dir", "data_dir", "peer_url", "arguments", "environment" }

---@param text string
---@return string
function locator_files.digest(text)
	return crypto.hex(crypto.sha256(text)):sub(1, 16)
end

-- Returns the directories for a policy's entries, in order of preference, and the start of the entries' names.
-- Anyone may be able to write beside the policy, as in /tmp, so that directory is `shared`. Its parent's owner can
-- replace the policy, and is trusted as much.
local function places(path)
	path = path and (paths.absolute(path) or path)
	if not path or path:match "^(.*)/" == "/dev" or path:find "^/dev/fd/" or path:find "^/proc/" then return {}, "" end
	local list, xdg, home = {}, getenv "XDG_STATE_HOME", getenv "HOME"
	local packaged = fs.stat(PACKAGED, { follow = true })
	list[#list + 1] = xdg and { dir = xdg .. "/etcd-bootstrap", private = true }
	list[#list + 1] = (path:find "^/etc/" or packaged and packaged.uid == proc.uid())
		and { dir = PACKAGED .. "/nodes" } or nil
	list[#list + 1] = { dir = path:match "^(.*)/" .. "/.etcd-bootstrap", shared = true, parent = path:match "^(.*/)" }
	list[#list + 1] = home and { dir = home .. "/.local/state/etcd-bootstrap" }
	list[#list + 1] = { dir = "/var/tmp/etcd-bootstrap-" .. proc.uid(), shared = true, temporary = true }
	return list, locator_files.digest(path) .. "-"
end

local function is_complete(entry)
	if type(entry.variables) ~= "table" then return false end
	if tables.any(REQUIRED, function(key) return check.text(entry[key]) end) then return false end
	return entry.wal_dir == nil or not check.text(entry.wal_dir)
end

local function is_trusted(place, uid)
	return not place.shared or uid == 0 or uid == proc.uid() or place.parent and uid == (fs.stat(place.parent) or {}).uid
end

local function read(file, place)
	local stat, stat_error, code = fs.stat(file)
	if not stat then return nil, stat_error, code end
	if stat.type ~= "file" or not is_trusted(place, stat.uid) then return nil end
	local entry, message, problem = state_file.read(file)
	if problem and problem ~= "damaged" then return nil, message, problem end
	if not entry or not is_complete(entry) then
		if is_news(file, (fs.read(file))) then
			log.warn(("ignoring the damaged file %s, which records where a node keeps its data"):format(file))
		end
		return nil
	end
	entry.file, entry.time, entry.copies = file, stat.mtime, nil
	return entry
end

-- Returns whether a failure to read in a place may hide an entry. It cannot if this user could never have written one.
local function may_hide_entry(place, code)
	if not code or code == "missing" then return false end
	local path, stat = place.dir, fs.stat(place.dir)
	while not stat and path:find "^.+/" do
		path = path:match "^(.+)/"
		stat = fs.stat(path)
	end
	if not stat or stat.type ~= "directory" and stat.type ~= "link" then return false end
	if code ~= "denied" and not place.shared then return true end
	if stat.type == "link" and not place.shared then stat = fs.stat(path, { follow = true }) or stat end
	return stat.uid == proc.uid() and not mounts.read_only(fs.read "/proc/self/mountinfo" or "", path)
end

---Returns the newest entry of each node by peer URL, all entries, and an error that may hide one.
---@param path string?  of the policy file
---@return table<string, LocatorEntry>, LocatorEntry[], string?
function locator_files.read(path)
	local list, prefix = places(path)
	local newest, all, failure = {}, {}, nil
	for _, place in ipairs(list) do
		local names, message, code = fs.list(place.dir)
		failure = failure or may_hide_entry(place, code) and message or nil
		for _, name in ipairs(names or {}) do
			if name:find(prefix, 1, true) == 1 and name:find "%.json$" then
				local entry, read_error, problem = read(place.dir .. "/" .. name, place)
				failure = failure or may_hide_entry(place, problem) and read_error or nil
				if entry and entry.time >= (newest[entry.peer_url] or entry).time then newest[entry.peer_url] = entry end
				all[#all + 1] = entry
			end
		end
	end
	for _, entry in ipairs(all) do
		newest[entry.peer_url].copies = newest[entry.peer_url].copies or {}
		table.insert(newest[entry.peer_url].copies, entry.file)
	end
	return newest, all, failure
end

local function write(place, name, text)
	local file = place.dir .. "/" .. name
	if place.temporary and (fs.stat(place.dir) or { uid = proc.uid() }).uid ~= proc.uid() then return nil end
	if fs.read(file) == text then return file end
	local ok, message = fs.mkdir(place.dir, { mode = "0700", inherit = not place.shared })
	if ok then ok, message = fs.write(file, text, { mode = "0600", inherit = not place.shared }) end
	return ok and file, message
end

-- Returns the mount points of the data and the state, if nothing but the entry would show that both are missing. A
-- container's volumes are mounted by its runtime, or not at all.
local function unlisted_volumes(entry)
	local points, in_container = entry.mounts or {}, entry.root and not entry.machine
	local data, state = points[entry.data_dir], points[entry.state_dir]
	local unlisted = data and state and not in_container and not volumes.is_known(data) and not volumes.is_known(state)
	return unlisted and { data, state } or {}
end

---@class LocatorWrite
---@field files table<string, true>
---@field error string?  why there is none
---@field exposed string?  the mount point of a volume that no lasting file outside it names

---Writes an entry to the first place that is writable. If only the entry can show that the volumes are missing, further
---places get copies, until one is off those volumes, and is found without the service's environment.
---@param path string  of the policy file
---@param entry LocatorEntry
---@return LocatorWrite
function locator_files.write(path, entry)
	local list, prefix = places(path)
	local encoded, text = pcall(json.encode, entry)
	if not encoded then return { files = {}, error = text } end
	local name, points = prefix .. locator_files.digest(entry.peer_url) .. ".json", unlisted_volumes(entry)
	local function is_on_volume(other)
		return points[1] and tables.contains(points, (volumes.holding(other) or volumes.by_device(other))[other])
	end
	local result, safe = { files = {} }, false
	for _, place in ipairs(list) do
		if place.temporary then -- nothing runs without a policy, and the system may clean this place
			result.exposed = not safe and not is_on_volume(path) and points[1] or nil
			if not result.exposed then break end
		end
		local file, message = write(place, name, text .. "\n")
		if file then result.files[file] = true end
		result.error = not next(result.files) and (message or result.error) or nil
		if file and not is_on_volume(place.dir) then
			if not (place.private and points[1]) then break end
			safe = true
		end
	end
	return result
end

---Removes the temporary files that killed runs have left beside the entries of a policy.
---@param path string  of the policy file
function locator_files.sweep(path)
	local list, prefix = places(path)
	for _, place in ipairs(list) do fs.sweep(place.dir .. "/" .. prefix) end
end

return locator_files

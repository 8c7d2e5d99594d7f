-- Moves a member's data aside, and optionally puts staged data in its place, as one transaction.
--
-- That takes up to four renames. DATA_DIR/swap.json exists meanwhile, so that the node never looks empty. The last
-- rename commits; after a crash before it, the others are undone.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local format = require "util.format"
local fs = require "core.fs"
local json = require "core.json"
local staging = require "etcd.storage.staging"

local swap = {}

local FILE = "/swap.json"

-- A separate WAL leaves first and arrives last, because etcd would run on it beside another cluster's database.
local function renames(place, record)
	local member, suffix, list = place.path .. "/member", ".aside-" .. record.time, {}
	local data, wal = staging.paths(place, record.cluster_id)
	if wal then table.insert(list, { from = place.wal_dir, to = place.wal_dir .. suffix }) end
	table.insert(list, { from = member, to = member .. suffix })
	if not record.cluster_id then return list end
	table.insert(list, { from = data .. "/member", to = member })
	if wal then table.insert(list, { from = wal, to = place.wal_dir }) end
	return list
end

local function matches(value, pattern)
	return type(value) == "string" and value:find(pattern)
end

local function read(path)
	local text, message = fs.read(path)
	if not text then return nil, message end
	local record = json.decode(text)
	local supported, unsupported = format.check(record, path)
	if not supported then return nil, unsupported end
	local valid = type(record) == "table" and matches(record.time, "^%w+$")
		and (record.cluster_id == nil or matches(record.cluster_id, "^%x+$"))
	return valid and record or nil, ("%s is damaged. If the member directory or the WAL directory is missing, rename "
		.. "its newest *.aside-TIME copy back to the original name. Then delete swap.json"):format(path)
end

---Undoes an interrupted swap, if there is one. The caller holds the lock of the state directory.
---@param place table
---@return true?, string?
function swap.repair(place)
	if not place.path or not fs.stat(place.path .. FILE) then return true end
	local record, message = read(place.path .. FILE)
	if not record then return nil, message end
	local list = renames(place, record)
	for _, step in ipairs(list) do
		if not fs.stat(step.from) and not fs.stat(step.to) then
			return nil, ("neither %s nor %s exists; mount the volume that holds these paths"):format(step.from, step.to)
		end
	end
	for i = fs.stat(list[#list].from) and #list or 0, 1, -1 do
		if not fs.stat(list[i].from) then
			local ok, rename_error = fs.rename(list[i].to, list[i].from)
			if not ok then return nil, rename_error end
		end
	end
	local ok, remove_error = fs.remove(place.path .. FILE)
	return ok, remove_error
end

---Returns the new path of the old data.
---@param place table  of a stopped etcd
---@param now integer  Unix time
---@param cluster_id Id?  whose staged data to install
---@return string?, string?
function swap.perform(place, now, cluster_id)
	local record = { time = os.date("!%Y%m%dT%H%M%SZ", now), cluster_id = cluster_id and etcd.hex(cluster_id) }
	if select(2, staging.paths(place)) and place.wal:find(place.path .. "/member/", 1, true) == 1 then
		return nil, ("cannot move the old data: the WAL directory %s is inside %s/member; move the WAL directory "
			.. "elsewhere and update ETCD_WAL_DIR or --wal-dir"):format(place.wal, place.path)
	end
	if fs.locked(place.database) then
		return nil, ("cannot move the old data: %s is in use by a running etcd; stop that etcd first")
			:format(place.path)
	end
	local ok, message = fs.mkdir(place.path .. "/member", { mode = "0700", inherit = true }) -- only a WAL may be left
	if ok then ok, message = fs.write(place.path .. FILE, json.encode(record), { mode = "0600", inherit = true }) end
	for _, step in ipairs(renames(place, record)) do
		if ok then ok, message = fs.rename(step.from, step.to) end
	end
	local repaired, repair_error = swap.repair(place)
	if ok and repaired then return place.path .. "/member.aside-" .. record.time end
	return nil, message or repair_error
end

return swap

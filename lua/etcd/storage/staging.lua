-- The data that an automatic restore has built but not installed: DATA_DIR/member.staged/CLUSTER/member, and with a
-- separate WAL directory WAL_DIR.staged/CLUSTER. etcd has never run on it, so it may be deleted.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local fs = require "core.fs"
local proc = require "core.proc"

local staging = {}

local TIMEOUT = 600 -- seconds for rm, chown or sync
local MARK = "/member/auto-restored"
local FIRST_SEGMENT = "/0000000000000000-0000000000000000.wal"

---@return string data, string? wal
local function paths(place, name)
	local suffix = name and ".staged/" .. name or ".staged"
	local separate = place.wal:gsub("/+", "/") ~= (place.path .. "/member/wal"):gsub("/+", "/")
	return place.path .. "/member" .. suffix, separate and place.wal .. suffix or nil
end

staging.paths = paths

local function execute(argv)
	argv.timeout = TIMEOUT
	local result, message = proc.run(argv)
	if result and result.status == 0 then return true end
	return nil, message or result and result.stderr:match "[^\n]+"
		or ("the command `%s` failed without an error message"):format(table.concat(argv, " "))
end

---Returns whether the data of this cluster is completely staged.
---@param place table
---@param cluster_id Id
---@return boolean
function staging.exists(place, cluster_id)
	local data, wal = paths(place, etcd.hex(cluster_id))
	return fs.stat(data .. "/member/snap/db") ~= nil and fs.stat((wal or data .. "/member/wal") .. FIRST_SEGMENT) ~= nil
end

---Returns whether the member's data comes from an automatic restore.
---@param place table
---@return boolean
function staging.installed(place)
	return fs.stat(place.path .. MARK) ~= nil
end

---(waits) Deletes whatever is staged.
---@param place table
---@return true?, string?
function staging.discard(place)
	local data, wal = paths(place)
	if not fs.stat(data) and not (wal and fs.stat(wal)) then return true end
	return execute { "rm", "-rf", "--", data, wal }
end

---(waits) Stages what `build` writes to the directories that it is given. These have random names, because an etcdutl
---of a killed process may still be writing.
---@param place table
---@param cluster_id Id
---@param build fun(data: string, wal: string?, scratch: string): true?, string?, Code?
---@param options {manual: boolean}?  manual: for `recover`, whose data is never moved aside automatically
---@return true?, string?, Code?
function staging.create(place, cluster_id, build, options)
	local root, wal_root = paths(place)
	local data, wal = paths(place, "tmp-" .. crypto.hex(crypto.random(4)))
	local final_data, final_wal = paths(place, etcd.hex(cluster_id))
	local code
	local ok, message = staging.discard(place)
	if ok then ok, message = fs.mkdir(root, { mode = "0700", inherit = true }) end
	if ok and wal_root then ok, message = fs.mkdir(wal_root, { mode = "0700", inherit = true }) end
	if ok then ok, message, code = build(data, wal, root) end
	if ok and not (options and options.manual) then ok, message = fs.write(data .. MARK, "", { mode = "0600" }) end
	local owner = ok and proc.uid() == 0 and fs.stat(place.path, { follow = true })
	if owner then ok, message = execute { "chown", "-R", "--", owner.uid .. ":" .. owner.gid, root, wal_root } end
	if ok then ok, message = execute { "sync", "--", data, data .. "/member", data .. "/member/snap" } end
	if ok and wal then ok, message = fs.rename(wal, final_wal) end
	if ok then ok, message = fs.rename(data, final_data) end
	if not ok then staging.discard(place) end
	return ok, message, code
end

---Completes an installation whose database is in place, but whose separate WAL is still staged.
---@param place table
---@param cluster_id Id  of the claim
---@return true?, string?
function staging.complete(place, cluster_id)
	local data, wal = paths(place, etcd.hex(cluster_id))
	local moved = fs.stat(data) and not fs.stat(data .. "/member") and fs.stat(place.database)
	if not moved or not wal or not fs.stat(wal .. FIRST_SEGMENT) then return true end
	local ok, message = fs.rename(wal .. FIRST_SEGMENT, place.wal .. FIRST_SEGMENT)
	if ok then os.remove(place.earlier) end
	if ok then ok, message = fs.remove(place.claim) end
	return ok, message
end

-- Removes a tree that consists of directories only.
local function remove_empty(path)
	local stat = fs.stat(path)
	if not stat or stat.type ~= "directory" then return not stat end
	for _, name in ipairs(fs.list(path) or {}) do remove_empty(path .. "/" .. name) end
	return os.remove(path)
end

---Renames the staged data into an empty data directory. A crash just before that loses the claim, which the other nodes
---handle like a lost disk.
---@param place table
---@param cluster_id Id
---@return true?, string?
function staging.install(place, cluster_id)
	local member = place.path .. "/member"
	local ok, message = fs.remove(member .. "/wal/claim.json") -- one in a separate WAL directory stays until the end
	if ok and not remove_empty(member) then ok, message = fs.rename(member, member .. os.date "!.aside-%Y%m%dT%H%M%SZ") end
	if ok then ok, message = fs.rename(paths(place, etcd.hex(cluster_id)) .. "/member", member) end
	if not ok then return nil, message end
	return staging.complete(place, cluster_id)
end

return staging

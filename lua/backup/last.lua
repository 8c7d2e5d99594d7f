-- The newest backup that this node knows of. The supervisor records it in the node's state; the `backup` command, which
-- runs without the state lock, uses a file of its own.
-- SPDX-License-Identifier: MIT
local backup_order = require "history.timelines.backup_order"
local fs = require "core.fs"
local log = require "core.log"
local state_file = require "util.state_file"
local task = require "core.task"

local last = {}

local FILE = "/last-backup.json"

---@class KnownBackup
---@field cluster_id string  hex
---@field taken integer  Unix time
---@field name string?
---@field size integer?

local function valid(record)
	if type(record) ~= "table" or type(record.cluster_id) ~= "string" then return nil end
	if math.type(record.taken) ~= "integer" or record.taken < 0 or record.taken > 1e11 then return nil end
	return {
		cluster_id = record.cluster_id, taken = record.taken, name = type(record.name) == "string" and record.name or nil,
		size = math.type(record.size) == "integer" and record.size or nil,
	}
end

local function newer_of(scheduled, manual)
	local newer = backup_order.is_newer(scheduled, manual, task.time())
	if newer == nil then newer = scheduled.taken < manual.taken end -- the later date is in the future, so it is wrong
	return newer and scheduled or manual
end

---Returns the newer of the two records. The second result reports a file in a newer format.
---@param state table  an open state directory
---@return KnownBackup?, string?
function last.read(state)
	local document, message, problem = state_file.read(state.dir .. FILE)
	local manual, scheduled = valid(document), valid(state:recall "last_backup")
	local newest = manual and scheduled and newer_of(scheduled, manual) or manual or scheduled
	return newest, problem == "unsupported" and message or nil
end

---Records a manual backup, unless this node has no state directory.
---@param state_dir string
---@param name string
---@param meta Backup
function last.write(state_dir, name, meta)
	if not fs.stat(state_dir) then return end
	local record = { name = name, cluster_id = meta.cluster_id, taken = meta.taken, size = meta.size }
	local ok, message = state_file.write(state_dir .. FILE, record)
	if not ok then
		log.warn(("backup %s is saved and usable, but not recorded in the state directory: %s"):format(name, message))
	end
end

return last

-- The backup store as the test sees it: which backups and archive files appeared, and what they hold.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fs = require "core.fs"
local json = require "core.json"
local task = require "core.task"
local world = require "spec.integration.world"

local store = {}

---@class DisasterBackup
---@field name string
---@field cluster string
---@field writes Writes
---@field at number  when it appeared
---@field flaw string?  why it is not a good backup
---@field deleted boolean?
---@field revision integer?  at the end of an archive file

---@class DisasterStore
---@field directory string
---@field backups DisasterBackup[]  in the order of their appearance, whatever their dates say
---@field chunks DisasterBackup[]  likewise of the WAL archive, including those that were packed or have expired
---@field by_name table<string, DisasterBackup>
local Store = {}
Store.__index = Store

local function note_chunk(self, file)
	local cluster, revision = file:match "^(%x+)%-%d+%-%d+%-%d+%-(%d+)%-%w+%.wal$"
	local bytes = cluster and not self.by_name[file] and world.read(self.directory .. "/" .. file)
	if not bytes then return end
	self.by_name[file] = { name = file, cluster = cluster, writes = client.writes_in(bytes), at = task.now(),
		revision = math.tointeger(tonumber(revision)) }
	table.insert(self.chunks, self.by_name[file])
end

---Notes new and deleted backups, and new chunks.
---@param flaw fun(backup: DisasterBackup): string?  judges a new backup
function Store:scan(flaw)
	local present = {}
	for _, file in ipairs(assert(fs.list(self.directory))) do
		local name, cluster = file:match "^((%x+)%-%d+%-%w+)%.json$"
		local bytes = name and not self.by_name[name] and world.read(("%s/%s.db"):format(self.directory, name))
		if bytes then
			local backup = { name = name, cluster = cluster, writes = client.writes_in(bytes), at = task.now() }
			backup.flaw, self.by_name[name] = flaw(backup), backup
			table.insert(self.backups, backup)
		end
		note_chunk(self, file)
		present[name or file] = true
	end
	for _, backup in ipairs(self.backups) do backup.deleted = not present[backup.name] end
end

---Returns the good backups that the store holds, newest first.
---@return DisasterBackup[]
function Store:good()
	local list = {}
	for _, backup in ipairs(self.backups) do
		if not backup.flaw and not backup.deleted then table.insert(list, 1, backup) end
	end
	return list
end

---Returns the good backups and the chunks: all that a new cluster must not be older than.
---@return DisasterBackup[]
function Store:holdings()
	local list = self:good()
	return table.move(self.chunks, 1, #self.chunks, #list + 1, list)
end

---Returns the first revision of a cluster, if the store has its timeline record.
---@param cluster string
---@return integer?
function Store:first_revision(cluster)
	for _, file in ipairs(assert(fs.list(self.directory))) do
		local named = file:match "^(%x+)%-.*%.timeline$" == cluster
		local record = named and json.decode(world.read(self.directory .. "/" .. file) or "")
		if record then return record.first_revision end
	end
end

---@param directory string
---@return DisasterStore
function store.new(directory)
	assert(fs.mkdir(directory))
	return setmetatable({ directory = directory, backups = {}, chunks = {}, by_name = {} }, Store)
end

return store

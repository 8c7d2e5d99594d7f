-- What a restore can offer if `backup.decrypt` is missing or fails, as after a change of key. Such an error has the
-- code "decrypt". A command that hangs gives "timeout" instead, since more trials would take too long.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backup_order = require "history.timelines.backup_order"
local points = require "history.points.points"
local ranges = require "history.points.ranges"
local reader = require "backup.archive.reader"
local source = require "restore.source"
local tables = require "util.tables"

local decryption = {}

local TRIALS = 3 -- encrypted snapshots; a wrong key may show only at the end of a download

---Returns the snapshots that are worth trying.
---@param settings BackupSettings
---@param list Stored[]  newest first
---@return Stored[]
function decryption.candidates(settings, list)
	local candidates, trials = {}, settings.decrypt and TRIALS or 0
	for _, backup in ipairs(list) do
		if not backup.meta.encrypted or trials > 0 then table.insert(candidates, backup) end
		if backup.meta.encrypted then trials = trials - 1 end
	end
	return candidates
end

---Adds the advice to an error.
---@param message string?
---@param fallback string?  of points.fallback; nil if nothing else could be read
---@return string
function decryption.advise(message, fallback)
	return ("%s. To lose no write, give the policy key backup.decrypt that file's key. %s"):format(message,
		fallback and "Without it, " .. fallback:gsub("^T", "t")
			or "No point was found that can be restored without it; `etcd-bootstrap backup --verify NAME` tests any backup")
end

-- Returns the last entry after a snapshot that can be read, if there is one.
local function readable_end(settings, history, base)
	local position = base.meta.archive
	local series = position and tables.find(archive.series(history, base.cluster_id), "number", position.series)
	if not series then return nil end
	local chunks = reader.new(settings, series, position.index)
	repeat until not chunks:next()
	return chunks.index > position.index and { index = chunks.index } or nil
end

-- Returns the good snapshots before one, in its cluster and that one's ancestors, newest first.
local function predecessors(history, backup)
	local list = {}
	for _, last in ipairs(ranges.lineage(history, backup)) do
		for _, other in ipairs(history.clusters[last.cluster_id].backups) do
			if other == backup then break end
			if backup_order.is_good(other) then table.insert(list, 1, other) end
		end
	end
	return list
end

---(waits) Adds to the error of a snapshot that cannot be decrypted the newest point before it that can.
---@param settings BackupSettings
---@param history History
---@param name string  of that snapshot
---@param message string?
---@return string
function decryption.explain(settings, history, name, message)
	local backup = tables.find(history.backups, "name", name)
	for _, base in ipairs(backup and decryption.candidates(settings, predecessors(history, backup)) or {}) do
		local from = source.stored(settings, base)
		if from and source.read(from) then
			return decryption.advise(message, points.fallback(base, readable_end(settings, history, base), history.spell))
		end
	end
	return decryption.advise(message)
end

return decryption

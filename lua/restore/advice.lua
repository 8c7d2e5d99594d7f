-- The commands that `restore` and `recover` advise. Each is the operator's own command with the least change, so it
-- keeps the policy, the point and the form that they chose. Pure.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local command_line = require "config.command_line"
local tables = require "util.tables"

local advice = {}

local FROM_POLICY = "path set " -- command_line repeats these
local POINT = "to-index to-revision to-time"

---Follows the advice to run a plain `recover`, if that does not know the other survivors.
advice.COMPARE_WALS = "If several members survive, use the one with the newest WAL, which a dry run on each shows"

---Returns the operator's command, changed.
---@param policy Policy
---@param options cli.Options
---@param change {operand: string?, point: string[]?, without: string?, with: string[]?}  `point` follows the operand,
---`without` names options, and `with` is appended
---@return string
function advice.command(policy, options, change)
	local words, added = { change.operand or options.backup, table.unpack(change.point or {}) }, change.with or {}
	local dropped = tables.set(FROM_POLICY .. (change.without or ""))
	for _, option in ipairs(options.given or {}) do
		if not dropped[option.name] then
			table.insert(words, "--" .. option.name)
			words[#words + 1] = option.text
		end
	end
	table.move(added, 1, #added, #words + 1, words)
	return command_line(policy, options.backup and "restore" or "recover", table.unpack(words))
end

---Returns the operator's command for another backup or point.
---@param policy Policy
---@param options cli.Options
---@param arguments string  the operand, and options such as --to-index
---@return string
function advice.point(policy, options, arguments)
	local operand, rest = arguments:match "^(.-) (%-%-.*)$"
	local point, without = {}, POINT
	for word in (rest or ""):gmatch "%S+" do
		point[#point + 1], without = word, without .. " " .. (word:match "^%-%-(.*)" or "")
	end
	return advice.command(policy, options, { operand = operand or arguments, without = without, point = point })
end

---Returns whether a cluster was restored from a file, whose path the operator has to fill in.
---@param record TimelineRecord
---@return boolean
function advice.needs_file(record)
	return not (record.source and backups.parse(record.source .. ".db"))
end

---Returns the arguments of `restore` that name the backup or point from which a cluster was restored.
---@param record TimelineRecord
---@return string[]
function advice.source(record)
	local target, source = record.target or {}, record.source
	if advice.needs_file(record) then return { "/path/to/" .. (source or "snapshot.db") } end
	if not target.revision then return { "latest" } end
	return target.index and { source, "--to-index", tostring(target.index) } or { source }
end

---Returns the command that creates a lost cluster again.
---@param policy Policy
---@param record TimelineRecord  of a cluster that has no backup
---@return string
function advice.again(policy, record)
	if record.kind == "recovery" then return command_line(policy, "recover", "--cluster", "--yes") end
	local words = advice.source(record)
	table.move({ "--cluster", "--yes" }, 1, 2, #words + 1, words)
	return command_line(policy, "restore", table.unpack(words))
end

---Returns the remark on a WAL position if the database has later entries, and otherwise "".
---@param last integer  the WAL's last index
---@param data DataDir
---@return string
function advice.beyond_wal(last, data)
	if (data.applied or 0) <= last then return "" end
	local text = ("; the database reaches index %d, so it is newer than any log with a lower index"):format(data.applied)
	if data.applied_term then return ("%s, or a term below %d"):format(text, data.applied_term) end
	if not data.incomplete then return text end
	return text .. ". If another log is longer but has a lower commit index, see the runbook damaged-data.md"
end

return advice

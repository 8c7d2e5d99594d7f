-- Builds the command that undoes the last delete that `backup --changes` has listed.
-- SPDX-License-Identifier: MIT
local command_line = require "config.command_line"
local points = require "history.points"
local quote = require "util.template.quote"
local tables = require "util.tables"

local undo_delete = {}

local MAX_COMMANDS = 4 -- for the deletes of one transaction; more of them share one prefix

---@class UndoDelete
---@field package policy Policy
---@field package history History
---@field package filter string  the listing's --prefix, or ""
---@field package last ArchivedChange?
---@field package prefixes string[]  that cover the deletes of its request
local UndoDelete = {}
UndoDelete.__index = UndoDelete

local function common_prefix(a, b)
	local length = 0
	while length < #a and a:byte(length + 1) == b:byte(length + 1) do length = length + 1 end
	return a:sub(1, length)
end

-- Returns the longest prefix of all the keys that a delete may have removed.
local function covering_prefix(key, range_end)
	if not range_end then return key end
	if range_end == "\0" then return key:match "^\255*" end
	local shared = common_prefix(key, range_end)
	local next_byte = key:byte(#shared + 1)
	if #range_end ~= #shared + 1 or next_byte ~= range_end:byte(-1) - 1 then return shared end
	return key:sub(1, #shared + 1) .. key:match("^\255*", #shared + 2)
end

-- An argument cannot contain NUL, and a command substitution drops the line feeds at its end.
local function passable(prefix)
	prefix = prefix:match "^[^\0]*"
	return prefix:match "^.*[^\n]" or ""
end

---Returns a POSIX shell word that consists of printable ASCII.
---@param text string
---@return string
function undo_delete.shell_word(text)
	if text:find "^[%w_@%%+=:,./-]+$" then return text end
	if not text:find "[^ -~]" then return assert(quote.sh(text)) end
	return ([["$(printf '%s')"]]):format(text:gsub("[^%w_./]", function(byte) return ("\\%03o"):format(byte:byte()) end))
end

---Takes each listed change, in order.
---@param change ArchivedChange
function UndoDelete:add(change)
	if change.operation ~= "delete" or change.discarded then return end
	local prefix, own, last = covering_prefix(change.key, change.range_end), self.policy.keep.prefix, self.last
	if prefix:sub(1, #own) == own then return end
	prefix = passable(prefix)
	if #self.filter > #prefix then prefix = self.filter end -- later deletes outside it were not listed
	if not last or last.index ~= change.index or last.series ~= change.series then self.prefixes = {} end
	self.last = change
	if not tables.contains(self.prefixes, prefix) then table.insert(self.prefixes, prefix) end
end

-- A backup's name, unlike `latest`, still means the same Raft log after a restore.
---@param self UndoDelete
---@return Stored?
local function base_before(self, change)
	local series = change.series
	local newest = series.bases[#series.bases]
	local point = newest and points.find(self.policy.backup.to, self.history, newest, { index = change.index - 1 })
	return point and point.series.number == series.number and point.backup or nil
end

---Returns a sentence about the last delete, if there was one, and the command that it introduces, if there is one.
---@return string? advice, string? command
function UndoDelete:advice()
	local change, prefixes = self.last, self.prefixes
	if not change then return nil end
	local base, index = base_before(self, change), tostring(change.index - 1)
	local what = ("the delete at index %d"):format(change.index)
	if not base then
		return ("the point before %s cannot be restored; `backup --list` shows the backups and points that can"):format(what)
	end
	if #prefixes > MAX_COMMANDS then
		local shared = prefixes[1]
		for _, prefix in ipairs(prefixes) do shared = common_prefix(shared, prefix) end
		prefixes = { passable(shared) }
	end
	if tables.contains(prefixes, "") then
		return ("the keys of %s have no common prefix. To copy some of them back, list the changes again with --prefix. "
			.. "To see what a rollback of the whole cluster would lose, run"):format(what),
			command_line(self.policy, "restore", base.name, "--to-index", index, "--cluster")
	end
	-- The key goes in afterwards, because command_line would mask one that looks like a password.
	local template = command_line(self.policy, "restore", base.name, "--to-index", index, "--prefix", "KEY", "--yes")
	local commands = {}
	for i, prefix in ipairs(prefixes) do
		local option = (" --prefix %s "):format(undo_delete.shell_word(prefix))
		commands[i] = template:gsub(" %-%-prefix KEY ", function() return option end, 1)
	end
	return ("to undo %s, run"):format(what), table.concat(commands, " && ")
end

---@param policy Policy
---@param history History
---@param filter string?  the listing's --prefix
---@return UndoDelete
function undo_delete.new(policy, history, filter)
	return setmetatable({ policy = policy, history = history, filter = filter or "", prefixes = {} }, UndoDelete)
end

return undo_delete

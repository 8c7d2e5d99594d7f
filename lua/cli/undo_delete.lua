-- Builds the command that undoes the last delete that `backup --changes` has listed.
-- SPDX-License-Identifier: MIT
local changes = require "backup.archive.changes"
local command_line = require "config.command_line"
local deletion_mark = require "backup.archive.deletion_mark"
local kubernetes_objects = require "etcd.kubernetes_objects"
local points = require "history.points.points"
local tables = require "util.tables"

local undo_delete = {}

local MAX_COMMANDS = 4 -- for the deletes of one transaction; more of them share one prefix

---@class UndoDelete
---@field package policy Policy
---@field package history History
---@field package backup Stored  whose timeline is listed
---@field package filter ChangeFilter
---@field package kubernetes boolean?  a key under /registry/ was listed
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

---Takes each listed change, in order.
---@param change ArchivedChange
function UndoDelete:add(change)
	self.kubernetes = self.kubernetes or kubernetes_objects.is_key(change.key or "")
	if change.operation ~= "delete" or change.discarded then return end
	local prefix, own, last = covering_prefix(change.key, change.range_end), self.policy.keep.prefix, self.last
	if prefix:sub(1, #own) == own then return end
	prefix = passable(prefix)
	local listed = self.filter.prefix or ""
	if #listed > #prefix then prefix = listed end -- later deletes outside it were not listed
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

-- Reads the archive again, because the mark may be outside the listing's --prefix and --since.
---@param self UndoDelete
---@param warnings string[]  is appended to
---@return DeletionMark?
local function find_mark(self, delete, warnings)
	if delete.range_end or self.prefixes[2] or not kubernetes_objects.is_key(delete.key) then return nil end
	local filter = { prefix = kubernetes_objects.PREFIX, own_prefix = self.filter.own_prefix, values = true }
	return deletion_mark.find(delete, function(visit)
		local problem = changes.each(self.policy.backup, self.history, self.backup, filter, visit)[1]
		if problem then table.insert(warnings, "the search for Kubernetes' deletion mark is incomplete: " .. problem) end
	end, self.filter.since)
end

---@param mark DeletionMark
local function explain(mark)
	local change = mark.change
	local text = (mark.estimated and "%s is encrypted, so its deletion mark cannot be read. The point precedes the first "
		.. "update that may be the mark, at index %d, %s, and lacks all later updates. If `kubectl delete` ran at "
		.. "another time, list the changes again with --since just before that time"
		or "%s was marked for deletion at index %d, %s, so the point precedes that")
		:format(changes.printable(change.key), change.index, points.time(change.time))
	if mark.cascades then
		text = text .. ". To include dependent objects, the command brings back every Kubernetes object deleted since "
			.. "then, in any namespace; leave out --yes to list them"
	end
	return mark.deleted and text or text .. ". The deletion has not finished: first wait until it has"
end

-- Returns a sentence, and the command that restores the prefixes from the point before a change.
---@param self UndoDelete
---@return string, string?
local function advise(self, change, prefixes)
	local base, index = base_before(self, change), tostring(change.index - 1)
	local what = (change == self.last and "the delete at index %d" or "the deletion that began at index %d")
		:format(change.index)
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
	local commands = {}
	for i, prefix in ipairs(prefixes) do
		commands[i] = command_line(self.policy, "restore", base.name, "--to-index", index, "--prefix", prefix, "--yes")
	end
	local first = kubernetes_objects.is_key(prefixes[1]) and "stop kube-controller-manager; then, " or ""
	return ("%sto undo %s, run"):format(first, what), table.concat(commands, " && ")
end

---(waits) Returns a sentence about the last delete, if there was one, the command that it introduces, if there is one,
---and what to know before running it.
---@return string? advice, string? command, string[] warnings
function UndoDelete:advice()
	local warnings = { self.kubernetes and kubernetes_objects.WARNING or nil }
	if not self.last then return nil, nil, warnings end
	local mark = find_mark(self, self.last, warnings)
	if mark then table.insert(warnings, explain(mark)) end
	local prefixes = mark and mark.cascades and { kubernetes_objects.PREFIX } or self.prefixes
	if prefixes[1] == self.last.key and not self.last.range_end and kubernetes_objects.is_key(prefixes[1]) then
		table.insert(warnings, ("the command brings back neither the owner nor the dependents of %s. If its owner was "
			.. "deleted too, list the changes of the owner instead. To include dependents, use --prefix /registry/")
			:format(changes.printable(prefixes[1])))
	end
	local advice, command = advise(self, mark and mark.change or self.last, prefixes)
	return advice, command, warnings
end

---Takes the arguments of the listing.
---@param policy Policy
---@param history History
---@param backup Stored
---@param filter ChangeFilter
---@return UndoDelete
function undo_delete.new(policy, history, backup, filter)
	return setmetatable({ policy = policy, history = history, backup = backup, filter = filter, prefixes = {},
		kubernetes = kubernetes_objects.is_key(filter.prefix or "") }, UndoDelete)
end

return undo_delete

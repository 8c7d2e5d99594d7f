-- policy_changes.lua - notices when the policy, or a script that it has loaded, no longer matches its file.
--
-- Files are compared by content, because the kubelet replaces all files of a ConfigMap if one of them changes. Text
-- templates are read whenever they are used, so they never become stale.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local command_line = require "config.command_line"
local modules = require "config.modules"
local once = require "util.once"
local paths = require "util.paths"
local source = require "script.source"
local tables = require "util.tables"

---@class WatchedFile
---@field fingerprint string?
---@field text string|false|nil  false if the file is missing; nil if it cannot be read
---@field linked boolean?  it has had a name on its own file system

---@class PolicyChanges
---@field detached string?  the last check's note, if no reload can apply the change
---@field private files table<string, WatchedFile>
---@field private edits integer  how many edits the checks have seen
---@field private settled integer?  `edits` at the previous check
---@field private once fun(key: string, text: any): boolean
local policy_changes = {}
policy_changes.__index = policy_changes

---@return PolicyChanges
function policy_changes.new()
	return setmetatable({ files = {}, edits = 0, once = once.new() }, policy_changes)
end

-- A bind mount of a single file keeps the old one when an editor on the host replaces it. Some FUSE file systems
-- never count links.
---@private
---@return "changed"|"detached"|nil
function policy_changes:inspect(path, loaded)
	local stat, _, code = fs.stat(path, { follow = true })
	local file, fingerprint = self.files[path], paths.fingerprint(path)
	if stat and stat.type ~= "file" or not stat and not (file and code == "missing") then return nil end
	file = file or {}
	self.files[path] = file
	if fingerprint ~= file.fingerprint then
		local text = stat ~= nil and modules.read(path)
		if text ~= file.text and text ~= loaded then self.edits = self.edits + 1 end
		file.fingerprint, file.text = fingerprint, text
	end
	file.linked = file.linked or stat and stat.links > 0
	if stat and stat.links == 0 and file.linked then return "detached" end
	return file.text ~= nil and file.text ~= loaded and "changed" or nil
end

local function describe(changed, policy)
	return ("%s %s changed since the supervisor loaded %s; to apply the change, run `%s`"):format(
		table.concat(changed, ", "), changed[2] and "have" or "has", changed[2] and "them" or "it",
		command_line(policy, "reload"))
end

---Compares the files with what was loaded. A change is logged once the files have been the same at two checks, so that
---an edit in several writes counts as one.
---@param policy Policy
---@return string? note  what has changed, and what to do
function policy_changes:check(policy)
	local found = { changed = {}, detached = {} }
	for _, path in ipairs(tables.sorted(source.texts)) do
		local state = self:inspect(path, source.texts[path])
		if state then table.insert(found[state], path) end
	end
	self.detached = found.detached[1] and ("%s was replaced outside this container, whose mount still shows the old "
		.. "file; if the new one differs, restart the container to apply it"):format(found.detached[1])
	local note = self.detached or found.changed[1] and describe(found.changed, policy)
	if self.settled == self.edits and self.once("note", note and self.edits .. note) then log.info(note) end
	self.settled = self.edits
	return note
end

return policy_changes

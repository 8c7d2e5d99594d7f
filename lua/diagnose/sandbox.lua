-- Finds the setting of a systemd unit that hides a path from the service, or makes it read-only. Root's own view of the
-- path shows neither. Pure.
-- SPDX-License-Identifier: MIT
local shell = require "util.shell"
local tables = require "util.tables"

---@class SandboxBlock
---@field unit string
---@field path string
---@field setting string  such as "ProtectHome=yes"
---@field hidden boolean  otherwise it is read-only
---@field undo string  the lines of a drop-in that let the service use the path
---@field backups boolean?  the path is the backup directory

local sandbox = {}

local HOMES = "/home /root /run/user"

-- By property and value: the paths, whether they are hidden, and the assignment that undoes it.
local SETTINGS = {
	{ "ProtectHome", "yes", HOMES, hidden = true, undo = "ProtectHome=no" },
	{ "ProtectHome", "tmpfs", HOMES, hidden = true, undo = "ProtectHome=no" },
	{ "PrivateTmp", "yes", "/tmp /var/tmp", hidden = true, undo = "PrivateTmp=no" },
	{ "InaccessiblePaths", hidden = true, undo = "InaccessiblePaths=" },
	{ "ProtectHome", "read-only", HOMES, undo = "ProtectHome=no" },
	{ "ReadOnlyPaths", undo = "ReadOnlyPaths=" },
	{ "ProtectSystem", "yes", "/usr /boot /efi", undo = "ProtectSystem=no" },
	{ "ProtectSystem", "full", "/usr /boot /efi /etc", undo = "ProtectSystem=no" },
	{ "ProtectSystem", "strict", "/", undo = "ProtectSystem=full" },
}

---Returns whether a path is a directory, or lies below it.
---@param directory string
---@param path string
---@return boolean
function sandbox.contains(directory, path)
	directory = directory:gsub("/*$", "/", 1)
	return (path .. "/"):sub(1, #directory) == directory
end

-- An entry may have the prefixes - and +. That of a bind mount is SOURCE:TARGET:OPTIONS.
local function lists(entries, path, prefix)
	for entry in (entries or ""):gmatch "%S+" do
		local target = entry:match "^[^:]*:(/[^:]*)" or entry:match "^[-+]*([^:]*)"
		if sandbox.contains((prefix or "") .. target, path) then return true end
	end
	return false
end

---Returns what keeps a unit from using a path, if anything does.
---@param unit Unit
---@param path string  absolute, without symbolic links
---@param use "read"|"write"
---@param alias string?  the same with symbolic links, which systemd resolves in its exceptions
---@return SandboxBlock?
function sandbox.blocks(unit, path, use, alias)
	local set = unit.properties
	local function excepts(entries, prefix)
		return lists(entries, path, prefix) or lists(entries, alias or path, prefix)
	end
	if excepts(set.BindPaths) or excepts(set.BindReadOnlyPaths) then return nil end
	local exempt = use == "read" or excepts(set.ReadWritePaths) or excepts(set.StateDirectory, "/var/lib/")
	local rule = tables.filter(SETTINGS, function(one)
		local value = set[one[1]]
		return (one[2] or value) == value and lists(one[3] or value, path) and (one.hidden or not exempt)
	end)[1]
	return rule and { unit = unit.name, path = path, setting = rule[1] .. "=" .. set[rule[1]],
		hidden = rule.hidden == true, undo = rule.undo }
end

---Describes a block, and how to remove it.
---@param block SandboxBlock
---@return string detail, string advice
function sandbox.describe(block)
	local name = shell.word(block.unit)
	return ("the unit %s %s with %s"):format(block.unit,
		(block.hidden and "hides %s from the service" or "makes %s read-only"):format(block.path), block.setting),
		("run `systemctl edit %s`, add the lines `[Service]` and `%s`, and restart the service; or keep that protection, "
			.. "and use a path that it does not cover"):format(name, block.undo)
end

return sandbox

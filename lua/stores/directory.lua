-- A backup store in a directory, which should be on network storage:
--
--	backup = { to = directory { path = "/mnt/backups/etcd" } }
--
-- A file gets its name once it is complete and flushed. All I/O runs in child processes, because the mount may hang.
-- SPDX-License-Identifier: MIT
local crypto = require "sdk.crypto"
local fs = require "fs"
local options = require "sdk.options"
local store = require "sdk.store"
local subprocess = require "sdk.subprocess"
local task = require "task"

local ABANDONED_AFTER = 86400 -- seconds until the partial file of a killed process is deleted

local function not_mounted(path, fstab)
	return store.not_mounted({ path = path }, fs.read "/proc/self/mountinfo" or "", fstab)
end

local function visible(names)
	local kept = {}
	for _, name in ipairs(names or {}) do
		if not name:find "^%." then kept[#kept + 1] = name end
	end
	return kept
end

-- Returns the file names joined by "/", since a child process cannot return a table.
local function scan(path)
	local names, message, code = fs.list(path)
	if not names and code ~= "missing" then return nil, message, code end
	names = visible(names)
	if names[1] then return table.concat(names, "/") end
	local fstab, _, problem = fs.read "/etc/fstab"
	message = not_mounted(path, problem == "missing" and "" or fstab)
	if message then return nil, message, "io" end
	return ""
end

local function list(path)
	local text, message, code = subprocess.call(path, scan, path)
	if not text then return nil, message, code end
	local names = {}
	for name in text:gmatch "[^/]+" do names[#names + 1] = name end
	return names
end

-- A backup in a bare mount point would be hidden by the next mount. A volume with noauto may never be meant to come.
local function prepare(path)
	local fstab = (fs.read "/etc/fstab" or ""):gsub("[^\n]+", function(line) return line:find "noauto" and "" or nil end)
	local missing = not visible((fs.list(path)))[1] and not_mounted(path, fstab)
	if missing then return nil, missing, "io" end
	local ok, message, code = fs.mkdir(path, { mode = "0700", inherit = true })
	if not ok then return nil, message, code == "conflict" and "io" or code end
	for _, name in ipairs(fs.list(path) or {}) do
		local stat = name:find "^%..*%.part$" and fs.stat(path .. "/" .. name)
		if stat and task.time() - stat.mtime > ABANDONED_AFTER then fs.remove(path .. "/" .. name) end
	end
	return true
end

local function put(path, name, read)
	local partial = ("%s/.%s-%s.part"):format(path, name, crypto.hex(crypto.random(4)))
	local ok, message, code = subprocess.call(path, prepare, path)
	local settled
	local _ <close> = setmetatable({}, { __close = function() -- a cancelled task cannot wait
		if not settled then subprocess.spawn { function() fs.remove(partial) end, stdout = "null" } end
	end })
	if ok then ok, message, code = store.write_file(partial, read) end
	if ok then settled, message, code = subprocess.call(path, fs.rename, partial, path .. "/" .. name) end
	if settled then return true end
	settled = code ~= "timeout" and subprocess.call(path, fs.remove, partial)
	return nil, message, code
end

return function(given)
	local path = options.read("directory", given, { path = { store.absolute_path, needed = true } }).path
	return {
		what = path,
		list = function() return list(path) end,
		get = function(name) return store.file_reader(path .. "/" .. name) end,
		put = function(name, read) return put(path, name, read) end,
		remove = function(name) return subprocess.call(path, fs.remove, path .. "/" .. name) end,
	}
end

-- directory.lua - backups in a directory, which should be on another machine's disk:
--
--	backup = { to = directory { path = "/mnt/backups/etcd" } }
--
-- A file gets its name when it is whole and flushed.  What a process that was killed has left behind is removed a day
-- later.
-- SPDX-License-Identifier: MIT
local apart = require "util.fork"
local check = require "util.check"
local crypto = require "core.crypto"
local fs = require "core.fs"
local proc = require "core.proc"
local task = require "core.task"

local PART = 4 << 20 -- bytes that are read at once
local LEFT_OVER = 86400 -- seconds

-- The names of the files that are whole, each with a / behind it.
local function list(path)
	local names, why, code = fs.list(path)
	if code == "missing" then return "" end
	if not names then return nil, why, code end
	names[#names + 1] = ""
	return (("/" .. table.concat(names, "/")):gsub("/%.[^/]*", ""):sub(2))
end

-- Makes the directory if need be, and removes what is left over.
local function prepare(path)
	local ok, why, code = fs.mkdir(path, { mode = "0700" })
	if not ok then return nil, why, code end
	for _, name in ipairs(fs.list(path) or {}) do
		local stat = name:find "^%..*%.part$" and fs.stat(path .. "/" .. name)
		if stat and task.time() - stat.mtime > LEFT_OVER then fs.remove(path .. "/" .. name) end
	end
	return true
end

-- (waits)
local function put(path, name, read)
	local part = ("%s/.%s-%s.part"):format(path, name, crypto.hex(crypto.random(4)))
	local ok, why, code = apart.call(path, prepare, path)
	local _ <close> = setmetatable({}, { __close = function()
		proc.spawn { function() fs.remove(part) end, stdout = "null" }
	end })
	while ok do
		local bytes
		bytes, why, code = read()
		if why then break end
		if not bytes then return apart.call(path, fs.rename, part, path .. "/" .. name) end
		ok, why, code = apart.call(path, fs.append, part, bytes)
	end
	return nil, why, code
end

local function get(path, name)
	local file, why
	return function()
		if not file then file, why = io.open(path .. "/" .. name, "rb") end
		if not file then return nil, "cannot read " .. why, fs.stat(path .. "/" .. name) and "io" or "missing" end
		local bytes
		bytes, why = file:read(PART)
		if not bytes then file:close() end
		return bytes, why and ("cannot read %s/%s: %s"):format(path, name, why), why and "io"
	end
end

local function absolute(value)
	if check.text(value) or not value:find "^/" then return "an absolute path" end
	return nil, value:find "^/+$" and "/" or (value:gsub("/+$", ""))
end

return function(given)
	local path = check.read("directory", given, { path = { absolute, needed = true } }).path
	return {
		what = path,
		list = function()
			local text, why, code = apart.call(path, list, path)
			if not text then return nil, why, code end
			local names = {}
			for name in text:gmatch "([^/]+)/" do names[#names + 1] = name end
			return names
		end,
		get = function(name) return get(path, name) end,
		put = function(name, read) return put(path, name, read) end,
		remove = function(name) return apart.call(path, fs.remove, path .. "/" .. name) end,
	}
end

-- A marker in a file on storage that all nodes share, such as NFS:
--
--	marker = file { path = "/shared/etcd-marker.json", mount = "/shared" }
--
-- Exclusive creation of a name (fs.create) decides which node wins, so a dead node cannot leave a lock behind. The
-- successor of a version is the file PATH.TAG, where TAG is that version's hash. Readers start at PATH, a copy that may
-- be out of date, and follow the chain. Deleting PATH clears the marker. All I/O runs in a child process, because the
-- mount may hang.
-- SPDX-License-Identifier: MIT
local crypto = require "sdk.crypto"
local fs = require "fs"
local options = require "sdk.options"
local store = require "sdk.store"
local subprocess = require "sdk.subprocess"

local LIMIT = 1 << 20 -- bytes of a marker
local VERSIONS = 1000 -- each bootstrap writes two

-- Whether the marker's directory exists and is mounted -> true | nil, message, code
local function present(o, has_marker)
	local dir = o.path:match "^(.*)/[^/]*$"
	local stat, why, code = fs.stat(dir == "" and "/" or dir, { follow = true })
	if not stat then return nil, ("the bootstrap marker's directory is unavailable: %s"):format(why), code end
	local mountinfo
	mountinfo, why, code = fs.read "/proc/self/mountinfo"
	if not mountinfo then return nil, why, code end
	local fstab, _, problem = fs.read "/etc/fstab"
	why = store.not_mounted(o, mountinfo, fstab or (has_marker or problem == "missing") and "" or nil)
	if why then return nil, ("cannot read the bootstrap marker %s: %s"):format(o.path, why), "missing" end
	return true
end

local function tag_of(text)
	return crypto.hex(crypto.sha256(text)):sub(1, 32)
end

-- The text of the newest version, its tag -> text, tag | false when there is none | nil, message, code
local function newest(path)
	local stat, why, code = fs.stat(path)
	if not stat and code == "missing" then return false end
	if not stat then return nil, why, code end
	if stat.type ~= "file" then
		return nil, ("cannot read the bootstrap marker %s: it is not a regular file (type: %s); "
			.. "set the marker option `path` to a file"):format(path, stat.type), "io"
	end
	local text, tag
	local at = path
	for _ = 1, VERSIONS do
		local newer
		newer, why, code = fs.read(at, LIMIT)
		if not newer and code == "missing" and text then return text, tag end
		if not newer then return nil, why, code end
		text, tag = newer, tag_of(newer)
		at = path .. "." .. tag
	end
	return nil, ("cannot read the bootstrap marker %s: more than %d versions of it exist, or they form a loop. "
		.. "Check whether the version files %s.* were copied or edited"):format(path, VERSIONS, path), "io"
end

-- The text of the marker, its tag -> text, tag | false | nil, message, code
local function find(o)
	local text, tag, code = newest(o.path)
	if text == nil then return nil, tag, code end
	local there, why
	there, why, code = present(o, text)
	if not there then return nil, why, code end
	return text, tag
end

-- (waits)
local function read(o)
	local text, tag, code = subprocess.call(o.path, find, o)
	if not text then return text, tag, code end
	local m, why
	m, why, code = store.decode_marker(text)
	if not m then return nil, ("cannot read the bootstrap marker %s: %s"):format(o.path, why), code end
	return m, tag
end

local function write(o, text, tag)
	local known, now, code = find(o)
	if known == nil then return nil, now, code end
	if (known and now or nil) ~= tag then
		return nil, ("the bootstrap marker %s was changed by another node at the same time")
			:format(o.path), "conflict"
	end
	-- A version must never lead back to an earlier one, or readers would follow the versions without end.
	local new = tag_of(text)
	if new == tag then return tag end
	if fs.stat(o.path .. "." .. new) then
		return nil, ("cannot write the bootstrap marker %s: an earlier version already had the same contents")
			:format(o.path), "conflict"
	end
	local done, why
	done, why, code = fs.create(tag and o.path .. "." .. tag or o.path, text, { inherit = true })
	if not done then return nil, why, code end
	-- The new version counts already, so it does not matter whether this copy can be written.
	if tag then fs.write(o.path, text, { inherit = true }) end
	return new
end

local function make(_, given)
	local o = options.read("file", given, { path = { store.absolute_path, needed = true }, mount = store.absolute_path })
	return {
		read = function() return read(o) end,
		write = function(m, tag) return subprocess.call(o.path, write, o, store.encode_marker(m), tag) end,
	}
end

return setmetatable({ not_mounted = store.not_mounted }, { __call = make })

-- file.lua - a marker in a file on storage that all machines share, NFS or any other:
--
--	marker = file { path = "/shared/etcd-marker.json", mount = "/shared" }
--
-- Who wins is decided by one thing only, making a name that nobody else has (fs.create).  A version
-- is never written to: what replaces it is made as PATH.TAG, where TAG is the hash of the version
-- replaced, so two who replace the same one want the same name and one of them gets it.  There is
-- no lock that a dead machine could keep.  PATH itself gets a copy, for people; it may be an older
-- version, for a reader goes on from there to the newest.  Without PATH there is no marker: to
-- clear it is to remove PATH, and what stands beside it is left over.  All of this is done in a
-- process of its own, since the storage may hang.
-- SPDX-License-Identifier: MIT
local apart = require "util.fork"
local check = require "util.check"
local crypto = require "core.crypto"
local fs = require "core.fs"
local marker = require "cluster.marker"
local mounts = require "etcd.storage.mounts"

local LIMIT = 1 << 20 -- bytes of a marker
local VERSIONS = 1000 -- each founding makes two

-- Mounts ----------------------------------------------------------------------------------------

-- Why the directory is not the shared storage: it should be mounted, and is not.  It would look like an empty
-- directory without a marker.
local function not_mounted(o, mountinfo, fstab)
	if o.mount and not mounts.at(mountinfo)[o.mount] then return o.mount .. " is not mounted" end
	local dir = mounts.missing(mounts.expected(fstab, o.path), mountinfo)
	return dir and dir .. " is in /etc/fstab and is not mounted"
end

-- Whether the marker's directory exists and is mounted -> true | nil, message, code
local function present(o)
	local dir = o.path:match "^(.*)/[^/]*$"
	local stat, why, code = fs.stat(dir == "" and "/" or dir, { follow = true })
	if not stat then return nil, why, code end
	local mountinfo
	mountinfo, why, code = fs.read "/proc/self/mountinfo"
	if not mountinfo then return nil, why, code end
	why = not_mounted(o, mountinfo, fs.read "/etc/fstab" or "")
	if why then return nil, ("cannot read the marker %s: %s"):format(o.path, why), "missing" end
	return true
end

-- Versions --------------------------------------------------------------------------------------

local function tag_of(text)
	return crypto.hex(crypto.sha256(text)):sub(1, 32)
end

-- The text of the newest version, its tag -> text, tag | false when there is none | nil, message, code
local function newest(path)
	local stat, why, code = fs.stat(path)
	if not stat and code == "missing" then return false end
	if not stat then return nil, why, code end
	if stat.type ~= "file" then
		return nil, ("cannot read the marker %s: it is not a regular file, but a %s"):format(path, stat.type), "io"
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
	return nil, ("cannot read the marker %s: it has more than %d versions"):format(path, VERSIONS), "io"
end

-- The text of the marker, its tag -> text, tag | false | nil, message, code
local function find(o)
	local text, tag, code = newest(o.path)
	if text == nil then return nil, tag, code end
	local there, why
	there, why, code = present(o)
	if not there then return nil, why, code end
	return text, tag
end

-- (waits)
local function read(o)
	local text, tag, code = apart.call(o.path, find, o)
	if not text then return text, tag, code end
	local m, why
	m, why, code = marker.parse(text)
	if not m then return nil, ("cannot read the marker %s: %s"):format(o.path, why), code end
	return m, tag
end

local function write(o, text, tag)
	local known, now, code = find(o)
	if known == nil then return nil, now, code end
	if (known and now or nil) ~= tag then
		return nil, ("the marker %s has been changed meanwhile"):format(o.path), "conflict"
	end
	-- A version must never lead back to an earlier one, or readers would follow the versions without end.
	local new = tag_of(text)
	if new == tag then return tag end
	if fs.stat(o.path .. "." .. new) then
		return nil, ("the marker %s has had this text before"):format(o.path), "conflict"
	end
	local done, why
	done, why, code = fs.create(tag and o.path .. "." .. tag or o.path, text)
	if not done then return nil, why, code end
	-- The new version counts already, so it does not matter whether this copy can be written.
	if tag then fs.write(o.path, text) end
	return new
end

-- The maker -------------------------------------------------------------------------------------

local function absolute(value)
	if type(value) ~= "string" or not value:find "^/" or value:find "%z" then return "an absolute path" end
end

local function make(_, given)
	local o = check.read("file", given, { path = { absolute, needed = true }, mount = absolute })
	o.mount = o.mount and mounts.plain(o.mount)
	return {
		read = function() return read(o) end,
		write = function(m, tag) return apart.call(o.path, write, o, marker.text(m), tag) end,
	}
end

return setmetatable({ not_mounted = not_mounted }, { __call = make })

-- Which volume holds the data, and when its absence keeps a directory from counting as empty.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local mounts = require "etcd.storage.mounts"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

-- Each line is "ID PARENT DEVICE ROOT MOUNT_POINT".
local function mountinfo(lines)
	return "1 0 8:1 / / rw - ext4 /dev/a rw\n" .. table.concat(lines, " rw - ext4 /dev/b rw\n")
end

describe("mounts.describe", function()
	for _, case in ipairs {
		{ "rw", "rw,errors=remount-ro", false, false }, { "ro", "rw", true, false }, { "ro", "ro", true, false },
		{ "rw", "ro,errors=remount-ro", false, true }, { "rw", "rw,emergency_ro", false, true }, { "ro", "rw,shutdown", true, true },
	} do
		it(("reads a mount with %s of a file system with %s"):format(case[1], case[2]), function()
			local text = ("1 1 0:1 / / rw - tmpfs none rw\n2 1 8:2 / /data %s shared:1 - ext4 /dev/sdb %s\n"):format(case[1], case[2])
			assert.same({ point = "/data", type = "ext4", source = "/dev/sdb", read_only = case[3], failed = case[4] },
				mounts.describe(text, "/data/etcd"))
		end)
	end

	it("takes an overlay without an upper layer for a read-only mount", function()
		local found = mounts.describe("1 1 0:1 / / rw - overlay none ro,lowerdir=/a:/b\n", "/data")
		assert.same({ true, false }, { found.read_only, found.failed })
	end)
end)

describe("mounts.holding", function()
	for name, case in pairs {
		["no volume on the root file system"] = { { "2 1 8:2 / /var/lib/etcd2" } },
		["a volume at the directory"] = { { "2 1 8:2 / /var/lib/etcd" }, "/var/lib/etcd" },
		["a volume above the directory"] = { { "2 1 8:2 / /var" }, "/var" },
		["the innermost volume"] = { { "3 2 8:3 / /var/lib/etcd", "2 1 8:2 / /var" }, "/var/lib/etcd" },
		["the volume that hides another"] = { { "2 1 8:2 / /var/lib/etcd", "3 1 8:3 / /var" }, "/var" },
		["a bind mount of another directory"] = { { "2 1 8:1 /srv/etcd /var/lib/etcd" }, "/var/lib/etcd" },
		["a container's bind mount of the same path"] = { { "2 1 8:2 /var/lib/etcd /var/lib/etcd" }, "/var/lib/etcd" },
		["no volume for a bind mount on itself"] = { { "2 1 8:1 /var/lib/etcd /var/lib/etcd" } },
		["the volume below a bind mount on itself"] = { { "2 1 8:2 / /var", "3 2 8:2 /lib/etcd /var/lib/etcd" }, "/var" },
		["no volume if such a bind mount hides it"] = { { "2 3 8:1 /var/lib/etcd /var/lib/etcd", "3 1 8:2 / /var/lib/etcd" } },
	} do
		it("finds " .. name, function()
			assert.equal(case[2], (mounts.holding(mountinfo(case[1]), "/var/lib/etcd")))
		end)
	end

	it("reads escaped paths, a root that is its own parent, and a chroot without a root mount", function()
		assert.equal("/a b", mounts.holding("1 1 0:1 / / rw\n2 1 8:2 / /a\\040b rw\n", "/a b/etcd"))
		assert.equal("/data", mounts.holding("2 1 8:2 / /data rw\n", "/data"))
		assert.is_nil(mounts.holding("", "/data"))
	end)
end)

describe("etcd.storage.volumes", function()
	local dir, root, place, mounted
	local volumes = fresh("etcd.storage.volumes", { ["core.fs"] = setmetatable({ read = function(path, ...)
		if path == "/proc/self/mountinfo" then return mountinfo(mounted) end
		if path == "/etc/fstab" then return "" end
		return fs.read(path, ...)
	end }, { __index = fs }) })

	local function mount(name) mounted = { name and ("2 1 8:2 / %s/%s"):format(root, name) } end

	before_each(function()
		dir = scratch.new()
		root = assert(fs.realpath(dir.dir))
		place = datadir.at(root .. "/data", root .. "/logs/wal")
		place.volumes = root .. "/volumes.json"
		assert(fs.mkdir(place.path) and fs.mkdir(place.wal))
	end)
	after_each(function() dir:remove() end)

	it("expects the volume of the data or the WAL until a start without it", function()
		for _, name in ipairs { "data", "logs" } do
			mount(name)
			assert(volumes.record(place))
			assert.is_nil(volumes.missing(place))
			mount()
			assert.matches(("%s/%s held etcd's data"):format(root, name), volumes.missing(place), 1, true)
			assert(volumes.record(place))
			assert.same({}, { volumes.missing(place), (fs.stat(place.volumes)) })
		end
	end)

	it("follows a symbolic link to the volume", function()
		assert(fs.rename(place.path, root .. "/disk"))
		proc.run { "ln", "-s", "disk", place.path }
		mount "disk"
		assert(volumes.record(place))
		mount()
		assert.matches("/disk held etcd's data", volumes.missing(place))
	end)

	it("does not expect the volume of a directory that is no longer configured", function()
		mount "data"
		assert(volumes.record(place))
		mount()
		place.path = root .. "/other"
		assert.is_nil(volumes.missing(place))
	end)

	it("replaces a damaged record, and reports and keeps a newer one", function()
		mount "data"
		for _, text in ipairs { "", "7", '{"mounts":7}', ('{"mounts":{%q:7}}'):format(place.path) } do
			dir:write("volumes.json", text)
			assert.is_nil(volumes.missing(place))
			assert(volumes.record(place))
		end
		dir:write("volumes.json", '{"format":2}')
		assert.matches("volumes.json", volumes.missing(place))
		assert.is_nil(volumes.record(place))
		assert.equal('{"format":2}', fs.read(place.volumes))
	end)
end)

-- Backups in a directory: whole files only, and nothing that hangs with the disk.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local task = require "util.task"

describe("a directory for backups", function()
	local here, store

	before_each(function()
		here = scratch.new()
		store = require "stores.directory" { path = here:path "b/" }
	end)
	after_each(function()
		while task.pending().children > 0 do task.sleep(0.001) end
		here:remove()
	end)

	local function parts(...)
		local list = { ... }
		return function() return table.remove(list, 1) end
	end

	-- The whole file, and what its reader says at the end.
	local function read(name)
		local next_part, text = store.get(name), ""
		while true do
			local part, why = next_part()
			if not part then return text, why end
			text = text .. part
		end
	end

	it("keeps what it is given, lists it and gives it back", function()
		assert.same({}, store.list())
		assert.is_true(store.put("x.db", parts("a", "b")))
		assert.same({ { "x.db" }, here:path "b", "ab" }, { store.list(), store.what, read "x.db" })
		assert.is_true(store.remove "x.db")
		assert.same({}, store.list())
		assert.equal("missing", select(3, store.get "x.db"()))
		assert(fs.mkdir(here:path "b/d"))
		assert.equal("io", select(3, store.get "d"()))
	end)

	it("has no file that was cut short, and removes what a killed process left a day ago", function()
		assert.same({ nil, "no answer", "timeout" }, { store.put("x.db", function() return nil, "no answer", "timeout" end) })
		assert.same({}, store.list())
		for name, days in pairs { old = 2, new = 0 } do
			os.execute(("touch -d '%d days ago' %s"):format(days, here:path("b/." .. name .. ".part")))
		end
		assert.is_true(store.put("x.db", parts "a"))
		assert.same({ "x.db" }, store.list())
		assert.same({ false, true }, { fs.stat(here:path "b/.old.part") ~= nil, fs.stat(here:path "b/.new.part") ~= nil })
	end)

	it("is not waited for where its disk stops to answer in the middle of a backup", function()
		local hurried = setmetatable({ within = function(_, ...) return task.within(0.2, ...) end }, { __index = task })
		local hangs = fresh("stores.directory", {
			["sdk.store"] = fresh("sdk.store", { ["util.file_stream"] = fresh("util.file_stream", {
				["util.task"] = hurried,
				["core.pipe"] = { open = require "core.pipe".open, from_stdin = function() io.open(here:path "hangs") end },
			}) }),
		})
		os.execute("mkfifo " .. here:path "hangs")
		store = hangs { path = here:path "b" }
		assert.same({ nil, here:path "b is unresponsive; check the mount and its server", "timeout" },
			{ store.put("x.db", parts("a", "b")) })
		assert.same({}, store.list())
	end)

	it("is unknown, not empty, and takes no backup while its volume is not mounted", function()
		local files = { ["/etc/fstab"] = "server:/export " .. here.dir .. " nfs nofail 0 0\n" }
		local directory = fresh("stores.directory", { fs = setmetatable({ read = function(path) return files[path] end }, { __index = fs }) })
		assert.same({ nil, here.dir .. " is in /etc/fstab but is not mounted; run `mount " .. here.dir .. "`", "io" },
			{ directory { path = here:path "b" }.list() })
		assert.matches("is not mounted", (select(2, directory { path = here:path "b" }.put("x.db", parts "a"))))
		assert.is_nil(fs.stat(here:path "b"))
	end)

	describe("beside an entry in fstab", function()
		local ROOT = "1 1 8:1 / / rw\n"

		-- Returns the error of a backup. DIR stands for the scratch directory, in which `link` leads to `volume`.
		local function put(path, fstab, mountinfo)
			local dir = assert(fs.realpath(here.dir))
			assert(fs.mkdir(dir .. "/volume"))
			os.execute(("ln -sfn volume '%s/link'"):format(dir))
			local files = { ["/etc/fstab"] = fstab:gsub("DIR", dir), ["/proc/self/mountinfo"] = (ROOT .. (mountinfo or "")):gsub("DIR", dir) }
			local directory = fresh("stores.directory", { fs = setmetatable({ read = function(name) return files[name] end }, { __index = fs }) })
			return (select(2, directory { path = dir .. path }.put("x.db", parts "a")))
		end

		it("takes a backup if the mount point is a link to the mounted volume", function()
			assert.is_nil(put("/link/b", "s:/x DIR/link nfs rw\n", "2 1 0:9 / DIR/volume rw\n"))
		end)

		it("takes a backup if only a volume above its own is missing", function()
			assert.is_nil(put("/volume/b", "/dev/b DIR ext4 nofail\ns:/x DIR/volume nfs rw\n", "2 1 0:9 / DIR/volume rw\n"))
		end)

		it("takes a backup below a volume with noauto", function()
			assert.is_nil(put("/volume/b", "/dev/b DIR/volume ext4 noauto\n"))
		end)

		it("takes none in a bare mount point, whatever hidden files or links lead there", function()
			here:write("volume/.keep", "")
			assert.matches("volume is in /etc/fstab but is not mounted", put("/link", "s:/x DIR/volume nfs rw\n"))
		end)

		it("takes none if its directory is only bound onto itself, as by a unit's sandbox", function()
			assert.matches("not mounted", put("/volume", "/dev/b DIR ext4 nofail\n", "2 1 8:1 DIR/volume DIR/volume rw\n"))
		end)
	end)

	it("wants an absolute path", function()
		for _, given in ipairs { {}, { path = "b" } } do
			assert.error_matches(function() require "stores.directory"(given) end, "path: expected an absolute path")
		end
	end)
end)

-- What keeps the service's user from its files.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

describe("the inspection of the permissions", function()
	local files, texts, uid, policy, permissions

	local function entry(owner, mode, type)
		return { uid = owner, mode = tonumber(mode, 8), type = type or "directory" }
	end

	before_each(function()
		uid, texts = 0, { ["/etc/passwd"] = "root:x:0:0::/:\netcd:x:7:7::/:\n", ["/proc/self/mountinfo"] = "1 0 8:1 / / rw - ext4 a rw\n" }
		files = { ["/v"] = entry(0, "755"), ["/v/data"] = entry(7, "700"), ["/v/state"] = entry(7, "700"), ["/v/backups"] = entry(7, "700") }
		policy = { state_dir = "/v/state", backup = { to = { what = "/v/backups" } },
			etcd = { data_dir = "/v/data", extra = {}, scheme = "http", peer_scheme = "http", client_port = 2379, peer_port = 2380 } }
		permissions = fresh("report.permissions", {
			["core.fs"] = {
				stat = function(path) return files[path], nil, not files[path] and "missing" or nil end, realpath = function() end,
				list = function(path) return files[path] and (files[path].names or { "member" }) end,
				read = function(path) return texts[path], nil, not texts[path] and "denied" or nil end,
			},
			["etcd.storage.ownership"] = { shared = function() end, directories = function() return { "/v/data", "/v/state" } end },
			["core.proc"] = { uid = function() return uid end },
			["util.fork"] = { call = function(_, f) return f() end },
		})
	end)

	local function describe_all(denials)
		local list = {}
		for i, one in ipairs(denials) do list[i] = ("%s %s %s"):format(one.path, one.user, one.owner) end
		return list
	end

	it("finds nothing if the service's user owns its directories", function()
		assert.same({}, (permissions.predict(policy)))
	end)

	for path, stat in pairs {
		["/v/data"] = { 0, "755" }, ["/v/data/member"] = { 0, "700" }, ["/v/state"] = { 0, "755" },
		["/v/state/lock"] = { 0, "644", "file" }, ["/v/backups"] = { 0, "700" },
	} do
		it("names " .. path .. " and its owner, to root and to the service's user", function()
			files[path] = entry(table.unpack(stat))
			assert.same({ path .. " etcd root" }, describe_all(permissions.predict(policy)))
			uid = 7
			assert.same({ path .. " etcd root" }, describe_all(permissions.predict(policy)))
			assert.same({}, permissions.explain(policy, { "timed out" }))
			assert.same({ path .. " etcd root" }, describe_all(permissions.explain(policy, { path .. ": Permission denied" })))
		end)
	end

	it("names the working directory if a relative directory cannot be created there", function()
		uid, files["."], policy.state_dir = 7, entry(0, "755"), "s"
		local denials = permissions.predict(policy)
		assert.same({ ". etcd root" }, describe_all(denials))
		assert.is_nil(denials[1].directory)
	end)

	it("inspects the backup directory only after a new error there, because its mount may have hung since", function()
		uid, files["/v/backups"] = 7, entry(0, "700")
		local errors = { "/v/backups/a.db: Permission denied", "/v/backups/a.wal: Permission denied" }
		assert.same({ "/v/backups etcd root" }, describe_all(permissions.explain(policy, errors)))
		files["/v/backups"] = setmetatable({}, { __index = function() error "the mount hangs" end })
		errors[2] = "timed out"
		assert.same({ "/v/backups etcd root" }, describe_all(permissions.explain(policy, errors)))
		assert.same({}, permissions.explain(policy, { "timed out", "/elsewhere: Permission denied" }))
	end)

	it("names once the parent in which the directories cannot be created, and never offers to take it over", function()
		uid, files["/v/data"], files["/v/state"] = 7, nil, nil
		local denials = permissions.predict(policy)
		assert.same({ "/v etcd root" }, describe_all(denials))
		assert.is_nil(denials[1].directory)
	end)

	it("says to mount the volume before a missing or empty directory is created or handed over", function()
		local function advice() return (select(2, permissions.describe(permissions.predict(policy, 7)[1]))) end
		policy.etcd.extra.ETCD_WAL_DIR, files["/v/wal"] = "/v/wal", entry(7, "700")
		for _, path in ipairs { "/v/data", "/v/wal", "/v/state" } do
			local mount_first = ("^if %s belongs on a volume that is not mounted, mount that first"):format(path)
			files[path] = nil
			assert.matches(mount_first .. ".*otherwise create " .. path .. " for user etcd", advice())
			files[path] = entry(0, "755")
			assert.matches("^run `chown", advice())
			files[path].names = {}
			assert.matches(mount_first .. ".*otherwise run `chown", advice())
			files[path] = entry(7, "700")
		end
	end)

	it("allows what the group's bits or an ACL may allow", function()
		files["/v/data"] = entry(0, "770")
		assert.same({}, (permissions.predict(policy)))
	end)

	it("finds a lock that nobody can take", function()
		files["/v/state/lock"] = entry(7, "700")
		assert.is_true(permissions.predict(policy)[1].not_file)
	end)

	it("finds a volume that is mounted read-only", function()
		texts["/proc/self/mountinfo"] = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /v/data ro,relatime - ext4 b ro\n"
		assert.same({ { path = "/v/data", wanted = "/v/data", read_only = true, assumed = "owner" } }, (permissions.predict(policy)))
	end)

	it("reads a mount point with a space, and ignores a mount that another one hides", function()
		policy.etcd.data_dir = "/v/my data"
		texts["/proc/self/mountinfo"] = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /v/my\\040data ro - ext4 b ro\n"
		assert.is_true(permissions.predict(policy)[1].read_only)
		texts["/proc/self/mountinfo"] = texts["/proc/self/mountinfo"] .. "3 1 8:3 / /v rw - ext4 c rw\n"
		assert.is_nil(permissions.predict(policy)[1].read_only)
	end)

	it("explains an error from a read-only volume", function()
		texts["/proc/self/mountinfo"] = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /v/data ro,relatime - ext4 b ro\n"
		assert.same({ { path = "/v/data", wanted = "/v/data", read_only = true } },
			permissions.explain(policy, { "cannot create directory /v/data/member/wal: Read-only file system" }))
	end)

	it("blames root's directories only if something reveals the service's user", function()
		files["/v/data"], files["/v/state"] = entry(0, "755"), entry(0, "700")
		assert.same({}, permissions.predict(policy))
		assert.same({ "/v/data etcd root", "/v/state etcd root" }, describe_all(permissions.predict(policy, 7)))
		files["/v/data/member"] = entry(7, "700")
		assert.same({ "/v/data etcd root", "/v/state etcd root" }, describe_all(permissions.predict(policy)))
	end)

	it("names each unreadable credential once", function()
		texts["/ca"] = ""
		assert.equal("cannot read /key: Permission denied",
			permissions.unreadable_credentials { tls = { ca = "/ca", key = "/key", peer_key = "/key" } })
	end)
end)

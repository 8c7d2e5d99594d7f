-- host.lua - inspects this node for what the facts do not show: who may use its files, and whether it has its address.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local net = require "core.net"
local proc = require "core.proc"
local certificates = require "etcd.certificates"
local datadir = require "etcd.storage.datadir"
local fork = require "util.fork"
local identity = require "facts.identity"
local mounts = require "etcd.storage.mounts"
local overrides = require "etcd.overrides"
local tables = require "util.tables"
local task = require "util.task"

---@class Host
---@field pause string?  the path of the pause file
---@field foreign string?  the address to listen on, if this node does not have it
---@field denied Denial[]?
---@field full string?  the data or WAL directory, if its disk is full
---@field tls TlsFiles?
---@field root_only string[]?  the paths that only root can use, if the service's user is not known
---@field unreadable string?  the credentials that this command cannot read, if that hides the cluster from it

---@class Denial
---@field path string  what is in the way
---@field wanted string  what the user needs: `path`, or something below it
---@field directory string?  the data, state or backup directory that `path` is part of
---@field backups boolean?  it concerns the backup directory
---@field read_only boolean?  its file system is; the remaining fields are absent then
---@field not_file boolean?  the lock is not a regular file; only `owner` is set besides
---@field user string
---@field owner string
---@field mode string  octal
---@field assumed "caller"|"owner"|nil  how the service's user was guessed

local host = {}

local READ, WRITE, SEARCH = 4, 2, 1
local DATA_PATHS = { "/member", "/member/wal", "/member/snap", "/member/snap/db" }
local ALWAYS_LOCAL = tables.set "0.0.0.0 :: ::1"
local ANY_USER = -1 -- owns nothing
local WAL_FILE_SIZE = 64e6 -- bytes; etcd exits if it cannot allocate the next one
local MOUNT_TIMEOUT = 2 -- seconds

local function user_name(uid)
	return ("\n" .. (fs.read "/etc/passwd" or "")):match(("\n([^:\n]+):[^:\n]*:%d:"):format(uid)) or tostring(uid)
end

-- The group's bits also stand for ACLs, so they count for anyone but the owner: a denial is certain.
local function permits(stat, uid, bits)
	return (stat.uid == uid and stat.mode >> 6 or stat.mode >> 3 | stat.mode) & bits == bits
end

-- Returns the first part of a path that keeps a user from using it or, with `create`, from creating it.
local function obstacle(wanted, uid, create)
	local path, stat = ".", not wanted:find "^/" and fs.stat "." or nil
	for stop in (wanted .. "/"):gmatch "[^/]()/" do
		if stat and not permits(stat, uid, SEARCH) then return path, stat end
		local found, _, code = fs.stat(wanted:sub(1, stop - 1), { follow = true })
		if not found and not (create and code == "missing" and stat) then return nil end
		if not found then return not permits(stat, uid, WRITE) and path or nil, stat end
		path, stat = wanted:sub(1, stop - 1), found
	end
	local bits = stat and READ | WRITE | (stat.type == "directory" and SEARCH or 0)
	return bits and not permits(stat, uid, bits) and path or nil, stat
end

-- Returns the first denial in a directory, or at these paths below it.
local function denial(directory, uid, paths)
	local read_only = mounts.read_only(fs.read "/proc/self/mountinfo" or "", fs.realpath(directory) or directory)
	if read_only then return { path = directory, wanted = directory, read_only = true } end
	for i, suffix in ipairs(uid ~= 0 and { "", table.unpack(paths) } or {}) do
		local path, stat = obstacle(directory .. suffix, uid, i == 1)
		if path and stat then
			local inside = path:sub(1, #directory) == directory
			return {
				path = path, wanted = directory .. suffix, directory = inside and directory or nil,
				user = user_name(uid), owner = user_name(stat.uid), mode = ("%04o"):format(stat.mode),
			}
		end
	end
end

---@return Denial[]
local function local_denials(policy, uid)
	local place, list = datadir.of(policy), {}
	list[1] = place.path and denial(place.path, uid, DATA_PATHS) or nil
	list[#list + 1] = place.wal_dir and denial(place.wal_dir, uid, {}) or nil
	list[#list + 1] = denial(policy.state_dir, uid, { "/lock", "/supervisor.lock" })
	if list[2] and list[2].path == list[1].path then table.remove(list, 2) end -- a common parent
	return list
end

local function backup_directory(policy)
	local store = policy.backup and policy.backup.to
	return store and tostring(store.what):match "^/.*"
end

local last = { errors = "", denied = {} }

---Returns what is behind the access errors among this process's own. It inspects the files only when those errors
---change, and the backup directory only after a new error there, because a network mount may have hung since.
---@param policy Policy
---@param errors table<any, string>
---@return Denial[]
function host.explain(policy, errors)
	local denials = {}
	for _, text in pairs(errors) do
		if text:find "[Pp]ermission denied" or text:find "[Rr]ead%-only file system" then table.insert(denials, text) end
	end
	table.sort(denials)
	local joined, backups = table.concat(denials, "\n"), backup_directory(policy)
	if joined == last.errors then return last.denied end
	local stored = backups and joined:find(backups, 1, true) and last.stored
	for _, text in ipairs(backups and denials or {}) do
		local new = not last.errors:find(text, 1, true)
		if new and text:find(backups, 1, true) then stored = denial(backups, proc.uid(), {}) end
	end
	if stored then stored.backups = true end
	last = { errors = joined, denied = denials[1] and local_denials(policy, proc.uid()) or {}, stored = stored }
	last.denied[#last.denied + 1] = stored
	return last.denied
end

-- The service is taken to run as the caller or, for root, as whoever else owns its files.
local function service_user(policy)
	if proc.uid() ~= 0 then return proc.uid(), "caller" end
	local data = policy.etcd.data_dir or nil
	for _, path in ipairs { policy.state_dir, policy.state_dir .. "/lock", data, data and data .. "/member" } do
		local stat = fs.stat(path, { follow = true })
		if stat and stat.uid ~= 0 then return stat.uid, "owner" end
	end
	return 0
end

---(waits) Returns what would be denied to a service that is not running.
---@param policy Policy
---@return Denial[], string[]? root_only
function host.predict(policy)
	local uid, assumed = service_user(policy)
	local list, backups = local_denials(policy, uid), uid ~= 0 and backup_directory(policy)
	local found = backups and task.within(MOUNT_TIMEOUT, fork.call, backups, function()
		local one = denial(backups, uid, {})
		return one and json.encode(one)
	end)
	list[#list + 1] = found and json.decode(found) or nil
	local path = policy.state_dir .. "/lock"
	local lock = fs.stat(path)
	if lock and lock.type ~= "file" then
		table.insert(list, { path = path, wanted = path, not_file = true, owner = user_name(lock.uid) })
	end
	for _, one in ipairs(list) do one.assumed = assumed end
	local root_only = {}
	for i, one in ipairs(uid == 0 and local_denials(policy, ANY_USER) or {}) do root_only[i] = one.wanted end
	return list, root_only[1] and root_only
end

---Returns the data or WAL directory if its disk is full.
---@param policy Policy
---@return string?
function host.full_disk(policy)
	local place = datadir.of(policy)
	for _, path in ipairs { place.path or nil, place.wal_dir } do
		if (fs.available(path) or math.huge) < WAL_FILE_SIZE then return path end
	end
end

---Returns `denied` and the TLS files that the service may not read. Root can tell that only from their modes.
---@param denied Denial[]?
---@param policy Policy
---@param files TlsFiles
---@param process "service"|"command"  the one that has inspected the files
---@return Denial[]
function host.with_tls(denied, policy, files, process)
	local list, uid, assumed = { table.unpack(denied or {}) }, proc.uid(), nil
	if process == "command" then uid, assumed = service_user(policy) end
	for _, wanted in ipairs(assumed == "owner" and files.paths or files.denied) do
		local path, stat = wanted, fs.stat(wanted, { follow = true })
		while not stat and assumed ~= "owner" and path:find "./" do -- a directory above it is closed
			path = path:match "^(.+)/"
			stat = fs.stat(path, { follow = true })
		end
		if stat and not (assumed == "owner" and permits(stat, uid, READ)) and not tables.find(list, "path", path) then
			table.insert(list, { path = path, wanted = wanted, user = user_name(uid), owner = user_name(stat.uid),
				mode = ("%04o"):format(stat.mode), assumed = assumed })
		end
	end
	return list
end

---Returns the address on which etcd is to listen for its peers, if no network interface has it.
---@param policy Policy
---@param f Facts?
---@param failure string?  an error of etcd, whose trial start may fail before there are facts
---@return string?
function host.foreign_address(policy, f, failure)
	local named = (failure or ""):match "listen tcp %[?([%x.:]-)%]?:%d+: bind: cannot assign requested address"
	if named then return named end
	if not f or f.me.running or not f.me.address or not f.me.peer_urls[1] then return nil end
	if f.data_dir.state == "hidden" or overrides.setting(policy, "listen-peer-urls") then return nil end
	local address = net.address(net.url(identity.peer_listen(policy, f)).host)
	return not ALWAYS_LOCAL[address] and not identity.is_local(address) and address or nil
end

---Returns an error that names each file with etcd's credentials that this user may not read.
---@param set PolicyEtcd
---@return string?
function host.unreadable_credentials(set)
	local paths = {}
	local function test(path)
		if not path or tables.contains(paths, path) then return end
		if select(3, fs.read(path)) == "denied" then table.insert(paths, path) end
	end
	for _, tls in ipairs { certificates.for_clients(set.tls), certificates.for_peers(set.tls) } do
		for _, key in ipairs { "ca", "cert", "key" } do test(tls[key]) end
	end
	test(set.password_file)
	return paths[1] and ("cannot read %s: Permission denied"):format(table.concat(paths, ", "))
end

return host

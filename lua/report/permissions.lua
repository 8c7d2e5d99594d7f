-- Finds the files and directories that the service's user may not use.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local attribution = require "report.attribution"
local certificates = require "etcd.certificates"
local datadir = require "etcd.storage.datadir"
local fork = require "util.fork"
local mounts = require "etcd.storage.mounts"
local ownership = require "etcd.storage.ownership"
local refused_link = require "report.refused_link"
local shell = require "util.shell"
local tables = require "util.tables"
local task = require "util.task"

---@class Denial
---@field path string  what is in the way
---@field wanted string  what the user needs: `path`, or something below it
---@field directory string?  the data, state or backup directory that `path` is part of
---@field backups boolean?  it concerns the backup directory
---@field read_only boolean?  its file system is; the remaining fields are absent then
---@field not_file boolean?  the lock is not a regular file; only `owner` is set besides
---@field user string
---@field owner string
---@field owner_uid integer?
---@field mode string  octal
---@field remedy string?  how to get access, if more is known than that the user needs it
---@field link boolean?  root is denied too, because of another user's link
---@field bare string?  the data, WAL or state directory, unless it visibly holds something: it may be unmounted
---@field lost boolean?  the supervisor had this access when it started etcd
---@field assumed "caller"|"owner"|nil  how the service's user was guessed

local permissions = {}

local READ, WRITE, SEARCH = 4, 2, 1
local DATA_PATHS = { "/member", "/member/wal", "/member/snap", "/member/snap/db" }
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
				user = user_name(uid), owner = user_name(stat.uid), owner_uid = stat.uid, mode = ("%04o"):format(stat.mode),
			}
		end
	end
end

-- Returns the advice to run a recursive command on all of this node's own directories, if `directory` is one of them.
local function advise_recursive(policy, command, directory)
	local shared = ownership.shared(directory, policy)
	if not shared then return ("run `%s %s`"):format(command, shell.paths(ownership.directories(policy))) end
	return ("let that user write to %s and to etcd's own files there. Do not change that directory recursively, because "
		.. "it also holds %s"):format(directory, shared)
end

---Returns the advice that gives one of this node's directories to a user, together with the others.
---@param policy Policy
---@param user string  as chown takes it
---@param directory string
---@return string
function permissions.hand_over(policy, user, directory)
	return advise_recursive(policy, "chown -R " .. shell.word(user), directory)
end

-- Returns what would lose its owner if a user got another UID.
local function files_of(policy, uid)
	local list, tls = ownership.directories(policy), policy.etcd.tls or {}
	for _, path in ipairs { tls.key or false, tls.peer_key or false, tls.probe_key or false, policy.etcd.password_file } do
		local real = path and fs.realpath(path)
		if real and (fs.stat(real) or {}).uid == uid and not tables.contains(list, real) then table.insert(list, real) end
	end
	return list
end

local function advise_uid(policy, one, uid)
	if one.user == tostring(uid) then return ("run the service as UID %d here too"):format(one.owner_uid) end
	local user, taken, files = shell.word(one.user), one.owner ~= tostring(one.owner_uid), files_of(policy, uid)
	return ("stop the service here, run `usermod %s-u %d %s%s`, give %s any other local file of UID %d, and start the "
		.. "service%s"):format(taken and "-o " or "", one.owner_uid, user,
		files[1] and (" && chown -R %s %s"):format(user, shell.paths(files)) or "", one.user, uid,
		taken and (". User %s then shares that UID and can read etcd's data, unless you give it another UID first")
			:format(one.owner) or "")
end

-- Other nodes depend on the store's owner and mode, so no command may change them.
local function store_remedy(policy, one, uid)
	if one.owner_uid == 0 or one.owner_uid == uid then
		return ("check that the shared storage is mounted. Then, unless a node uses the store as another UID, %smake UID %d "
			.. "the owner of %s and its files, with full access. Otherwise keep the owner, and compare this node's user and "
			.. "mount with theirs"):format(one.directory and "" or "create it, let that user reach it, and ", uid, one.wanted)
	end
	return ("keep the store's owner, on which other nodes may depend: it is UID %d, and the service has UID %d here. If "
		.. "the other nodes run as UID %d, %s. If they do not, compare this node's mount with theirs")
		:format(one.owner_uid, uid, one.owner_uid, advise_uid(policy, one, uid))
end

local function store_denial(policy, directory, uid)
	local one = denial(directory, uid, {})
	if one then one.backups, one.remedy = true, one.user and store_remedy(policy, one, uid) end
	return one
end

local function local_remedy(policy, one, uid, missing)
	if not one.directory then return missing and ("create %s for user %s"):format(one.wanted, one.user) or nil end
	return one.owner_uid == uid and advise_recursive(policy, "chmod -R u+rwX", one.directory)
		or permissions.hand_over(policy, one.user, one.directory)
end

local function with_remedy(policy, one, uid)
	if not one or one.read_only then return one end
	local directory = one.directory or one.wanted
	local refusal, advice = refused_link.find(policy, directory)
	if refusal then
		one.link, one.remedy = true, advice and refusal .. "; " .. advice or refusal
		return one
	end
	local names = fs.list(directory)
	one.remedy = local_remedy(policy, one, uid, select(3, fs.stat(directory, { follow = true })) == "missing")
	one.bare = not (names and names[1]) and directory or nil
	return one
end

---@return Denial[]
local function local_denials(policy, uid)
	local place, list = datadir.of(policy), {}
	list[1] = place.path and denial(place.path, uid, DATA_PATHS) or nil
	list[#list + 1] = place.wal_dir and denial(place.wal_dir, uid, {}) or nil
	list[#list + 1] = denial(policy.state_dir, uid, { "/lock", "/supervisor.lock" })
	if list[2] and list[2].path == list[1].path then table.remove(list, 2) end -- a common parent
	for _, one in ipairs(list) do with_remedy(policy, one, uid) end
	return list
end

---Returns the directory of the backup store, if it is one.
---@param policy Policy
---@return string?
function permissions.backup_directory(policy)
	local store = policy.backup and policy.backup.to
	return store and tostring(store.what):match "^/.*"
end

local last = { errors = "" }

---Returns what is behind the access errors among this process's own. It inspects the backup directory only
---after a new error there, because a network mount may have hung since.
---@param policy Policy
---@param errors table<any, string>
---@return Denial[]
function permissions.explain(policy, errors)
	local denials = {}
	for _, text in pairs(errors) do
		local errno = attribution.errno(text)
		if errno == "EACCES" or errno == "EROFS" then table.insert(denials, text) end
	end
	table.sort(denials)
	local joined, backups = table.concat(denials, "\n"), permissions.backup_directory(policy)
	local stored = backups and joined:find(backups, 1, true) and last.stored ---@type table?
	for _, text in ipairs(backups and denials or {}) do
		local new = not last.errors:find(text, 1, true)
		if new and text:find(backups, 1, true) then stored = store_denial(policy, backups, proc.uid()) end
	end
	local denied = denials[1] and local_denials(policy, proc.uid()) or {}
	last, denied[#denied + 1] = { errors = joined, stored = stored }, stored or nil
	return denied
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
---@param uid integer?  of the service, if it is known
---@return Denial[]
function permissions.predict(policy, uid)
	local assumed
	if not uid then uid, assumed = service_user(policy) end
	local list, backups = local_denials(policy, uid), uid ~= 0 and permissions.backup_directory(policy)
	local found = backups and task.within(MOUNT_TIMEOUT, fork.call, backups, function()
		local one = store_denial(policy, backups, uid)
		return one and json.encode(one)
	end)
	list[#list + 1] = found and json.decode(found) or nil
	local path = policy.state_dir .. "/lock"
	local lock = fs.stat(path)
	if lock and lock.type ~= "file" then
		table.insert(list, { path = path, wanted = path, not_file = true, owner = user_name(lock.uid) })
	end
	for _, one in ipairs(list) do one.assumed = not one.link and assumed or nil end
	return list
end

---Returns `denied` and the TLS files that the service may not read. Root can tell that only from their modes.
---@param denied Denial[]?
---@param policy Policy
---@param files TlsFiles|{denied: string[]}
---@param process "service"|"command"  the one that has inspected the files
---@return Denial[]
function permissions.with_tls(denied, policy, files, process)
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
				mode = ("%04o"):format(stat.mode), assumed = assumed,
				remedy = path == wanted and permits(stat, stat.uid, READ) -- a wider mode would expose a key
					and ("give user %s access to it, for example with `chown %s %s`"):format(user_name(uid),
						shell.word(user_name(uid)), shell.path(path)) or nil })
		end
	end
	return list
end

---Returns what keeps this process from writing to a data or WAL directory, if anything does.
---@param policy Policy
---@param directory string
---@return Denial?
function permissions.of_directory(policy, directory)
	return with_remedy(policy, denial(directory, proc.uid(), DATA_PATHS), proc.uid())
end

---Returns an error that names each file with etcd's credentials that this user may not read.
---@param set PolicyEtcd
---@return string?
function permissions.unreadable_credentials(set)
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

---Describes a denial, and how to remove it.
---@param one Denial
---@return string detail, string advice
function permissions.describe(one)
	if one.read_only then
		return one.path .. " is on a read-only file system", "mount that volume for writing (also in /etc/fstab), and "
			.. "restart the service if its sandbox still has the old mount"
	elseif one.not_file then
		return ("the lock %s, which belongs to %s, is not a regular file"):format(one.path, one.owner), "move it away"
	end
	local remedy = one.remedy or ("give user %s access to %s"):format(one.user, one.wanted)
	if one.assumed == "caller" then
		remedy = ("if the service runs as %s, %s; otherwise run this command as root"):format(one.user, remedy)
	elseif one.assumed then
		remedy = "unless the service runs as root, " .. remedy
	end
	return ("permission denied for user %s at %s, which belongs to %s and has mode %s"):format(one.user, one.path,
		one.owner, one.mode), one.bare and mounts.advise_first(one.bare, remedy) or remedy
end

return permissions

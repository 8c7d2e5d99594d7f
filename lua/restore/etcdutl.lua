-- Finds and runs an etcdutl that can restore a snapshot: the one on PATH, or else the packaged one. For the executable
-- PREFIX/bin/etcd-bootstrap, that is PREFIX/libexec/etcd-bootstrap/etcdutl.
-- SPDX-License-Identifier: MIT
local database = require "etcd.storage.database"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local log = require "core.log"
local privilege = require "core.privilege"
local proc = require "core.proc"
local textfile = require "util.textfile"

local etcdutl = {}

local TIMEOUT, RUN_TIMEOUT = 20, 3600 -- seconds
local PINNED = "/proc/%d+/fd/%d+" -- see privilege.pin

-- Returns the oldest etcdutl that can restore a snapshot of this etcd. One older than that etcd does not know its
-- format, and one before 3.6 leaves the old members in the database; see restore_commands.lua.
local function minimum_for(version)
	return etcd_version.at_least(version, "3.6") and ("%d.%d"):format(etcd_version.parse(version)) or "3.6"
end

---(waits) Returns the version of an etcdutl, or nil if it does not run.
---@param program string
---@return string?
local function version_of(program)
	local result = proc.run { program, "version", timeout = TIMEOUT }
	return result and result.status == 0 and result.stdout:match "etcdutl version: (%d+%.%d+%.%d+)" or nil
end

---(waits) Returns the path of the packaged etcdutl, or the reason why it is unsuitable.
---@param version string?
---@return string?, string?
local function packaged(version)
	-- Resolving /proc/self/exe instead would fail once an upgrade has replaced the running executable.
	local _, share = proc.version()
	local libexec = share:gsub("share/etcd%-bootstrap$", "libexec")
	local path = libexec .. "/etcd-bootstrap/etcdutl"
	local directory, executable = fs.stat(libexec), fs.stat("/proc/self/exe", { follow = true })
	if not directory or not fs.stat(path) then return nil, path .. " is missing" end
	-- If the executable was copied to /tmp/x, any user can create /tmp/libexec.
	if directory.uid ~= 0 and directory.uid ~= (executable and executable.uid) then
		return nil, libexec .. " belongs to neither root nor the owner of etcd-bootstrap"
	end
	local installed = version_of(path)
	if installed and etcd_version.at_least(installed, minimum_for(version)) then return path end
	return nil, path .. (installed and " is version " .. installed or " does not run")
end

---(waits) Returns the program to run: "etcdutl" if the one on PATH is suitable, or else the path of the packaged one.
---@param version string?  of the etcd that wrote the snapshot
---@return string?, string?, Code?
function etcdutl.find(version)
	local on_path = version_of "etcdutl"
	if on_path and etcd_version.at_least(on_path, minimum_for(version)) then return "etcdutl" end
	local path, reason = packaged(version)
	if path then return path end
	local found = on_path and "PATH has etcdutl " .. on_path or "there is no working etcdutl on PATH"
	return nil, ("restoring a backup requires etcdutl %s or later, but %s, and %s; install a current etcd-bootstrap "
		.. "package, or copy etcdutl from an etcd release archive to /usr/local/bin")
		:format(minimum_for(version), found, reason), "missing"
end

-- (waits)
local function execute(program, arguments)
	local result, message, code = proc.run { timeout = RUN_TIMEOUT, kept = true, program, table.unpack(arguments) }
	if not result then return nil, message, code end
	if result.status == 0 then return result.stdout or "" end
	return nil, textfile.last_line(result.stderr) or ("etcdutl failed without a message (%s %d)"):format(
		result.status and "exit status" or "killed by signal", result.status or result.signal), "spawn"
end

-- (waits) A wrapper on PATH that starts a container or changes the user cannot open pinned paths.
local function retry_packaged(version, arguments, first_error)
	local unopened = first_error:find(PINNED .. "%S*: no such") -- external text: etcdutl
		or first_error:find(PINNED .. "%S*: permission denied") -- external text: etcdutl
	local program, reason = packaged(version)
	if not program and not unopened then return nil, first_error end
	if not program then
		return nil, ("etcdutl cannot open the paths in /proc that root uses in another user's directories. A wrapper must "
			.. "not start a container or change the user, and %s; install the etcd-bootstrap package, or etcdutl itself")
			:format(reason)
	end
	local output, message = execute(program, arguments)
	if output or unopened or message == first_error then return output, message end
	return nil, ("%s (the packaged etcdutl then reported: %s)"):format(first_error, message)
end

---(waits) Runs etcdutl on a database, and returns its standard output.
---@param path string  of the database
---@param arguments string[]
---@return string?, string?, Code?
function etcdutl.run(path, arguments)
	local version = database.cluster_version(path)
	local program, find_error, find_code = etcdutl.find(version)
	if not program then return nil, find_error, find_code end
	local pin <close>, pinned, pin_code = privilege.pin(path)
	if not pin then return nil, pinned, pin_code end
	local words = {}
	for i, word in ipairs(arguments) do words[i] = word == path and pinned or word end
	local output, message, code = execute(program, words)
	if message and code == "spawn" and program == "etcdutl" and table.concat(words, " "):find(PINNED) then
		output, message = retry_packaged(version, words, message)
	end
	if not message then return output end
	return nil, message:gsub(PINNED, { [pinned] = path }), code -- external text: etcdutl
end

---(waits) Logs a warning if the policy takes backups that this node could not restore.
---@param policy Policy
---@param version string?  of etcd; the default is the policy's `etcd.version`
function etcdutl.warn(policy, version)
	if not policy.backup then return end
	local _, message = etcdutl.find(version or policy.etcd.version)
	if message then log.warn(message) end
end

return etcdutl

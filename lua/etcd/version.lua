-- version.lua - finds out which version of etcd this machine will start.  To run `etcd --version` takes longer than
-- everything else in a restart, so the answer is remembered for the binary's path, size, inode and time.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local once = require "util.once"
local paths = require "util.paths"
local proc = require "core.proc"
local root_state = require "etcd.storage.root_state"
local tables = require "util.tables"
local task = require "core.task"
local private = require "util.private"

local etcd_version = {}

local state_of = private() -- the version, and the binaries for which it was determined

local PATIENCE = 5 -- seconds
local ROUNDS = 3 -- passes in which a program that does not respond is asked
local EXECUTABLE = tonumber("111", 8) -- bits of a file's mode

-- A script that heeds no arguments starts etcd when it is asked, and that would found a cluster of its own.  No etcd
-- starts with this variable; `etcd --version` does not read it.
local HARMLESS <const> = "asked for its version" -- as ETCD_ENABLE_PPROF

---Returns the major, minor and patch numbers; nil for each that is missing.
---@param version string?
---@return integer?, integer?, integer?
function etcd_version.parse(version)
	local major, minor, patch = (version or ""):match "^(%d+)%.(%d+)%.?(%d*)"
	return tonumber(major), tonumber(minor), tonumber(patch)
end

-- "3.6.4" -> 6 | nil; only versions of etcd 3 follow each other.
function etcd_version.minor(version)
	local major, minor = etcd_version.parse(version)
	return major == 3 and minor or nil
end

---Whether a version is `minimum` or later; nil if it is unknown, or less precise than `minimum`.
---@param version string?
---@param minimum string  such as "3.6" or "3.5.8"
---@return boolean?
function etcd_version.at_least(version, minimum)
	local actual, required = { etcd_version.parse(version) }, { etcd_version.parse(minimum) }
	if not actual[required[3] and 3 or 2] then return nil end
	for i, part in ipairs(required) do
		if actual[i] ~= part then return actual[i] > part end
	end
	return true
end

-- Where a program is, as the system looks for it -> path | nil; a name with a slash is taken as it is.
function etcd_version.path(name)
	if name:find("/", 1, true) then return fs.stat(name, { follow = true }) and name end
	for dir in (os.getenv "PATH" or "/usr/local/bin:/usr/bin:/bin"):gmatch "[^:]+" do
		local stat = fs.stat(dir .. "/" .. name, { follow = true })
		if stat and stat.type == "file" and stat.mode & EXECUTABLE ~= 0 then return dir .. "/" .. name end
	end
end

---Returns the variables of the policy without which etcd does not run at all, not even to print its version.
---@param policy Policy
---@return table<string, string>
function etcd_version.environment(policy)
	return { ETCD_UNSUPPORTED_ARCH = (policy.etcd.extra or {}).ETCD_UNSUPPORTED_ARCH }
end

-- (waits) -> version | false, where the program is another | nil.  One that gives no answer may have had no time for
-- it, and is asked once more: the word of another etcd that is installed here would be wrong.
local function ask(path, environment)
	local env = { ETCD_ENABLE_PPROF = HARMLESS }
	for name, value in pairs(environment or {}) do env[name] = value end
	for _ = 1, 2 do
		local result = proc.run { path, "--version", env = env, timeout = PATIENCE, limit = 65536 }
		if result and not result.signal then
			return result.status == 0 and result.stdout:match "etcd Version:%s*(%d+%.%d+%.%d+%S*)" or false
		end
	end
end

---(waits) Returns the version of an etcd binary.
---@param path string
---@param environment table<string, string>?  see etcd_version.environment
---@return string?
function etcd_version.of(path, environment)
	return ask(path, environment) or nil
end

---(waits) Returns the version of the etcd on PATH.
---@return string?
function etcd_version.installed()
	local path = etcd_version.path "etcd"
	return path and etcd_version.of(path)
end

-- The programs to ask, the likeliest first: that of exec, an etcd behind it as in `nice /opt/etcd-3.6/etcd`, and the
-- one on PATH. The second result is a program that the policy starts, but that is not installed.
local function candidates(run)
	local words, names, missing = run.policy.exec, {}, nil
	if type(words) == "function" then words = run.words and run.words(run.policy) end
	for i, word in ipairs(words or {}) do
		if i == 1 or word:find "/.*etcd[^/]*$" then names[#names + 1] = word end
		local is_program = i == 1 or word:find "^/.*/etcd[-v%d.]*$" and not words[i - 1]:find "^%-%-?%a[%a-]*$"
		if is_program and not etcd_version.path(word) then missing = word end
	end
	names[#names + 1] = "etcd"
	return names, missing
end

-- (waits) Returns the version and the path of the etcd that would be started, and whether a likelier program has
-- not responded.
function etcd_version.find(run)
	local unsure
	for _, name in ipairs((candidates(run))) do
		local path = etcd_version.path(name)
		local print = paths.fingerprint(path)
		local known = run.state:recall "etcd"
		if print and known and known.print == print and root_state.is_plain(known.version) then
			return known.version, path, unsure
		end
		local version = print and ask(path, etcd_version.environment(run.policy))
		if version then
			if run.acts then run.state:remember("etcd", { print = print, version = version }) end
			return version, path, unsure
		end
		unsure = unsure or print and version == nil or nil
	end
	return nil, nil, unsure
end

-- Returns whether launch/chooser.lua may start intact data with this etcd if the policy's program is missing.
local function is_fallback(run, path)
	local last = run.state:recall "exec"
	return type(last) ~= "table" or tables.any(last, function(word) return etcd_version.path(tostring(word)) == path end)
end

-- Finds out, in the background -> Task whose result is the version, or nothing when it is not known.
-- If the policy does not say which etcd is started, the second result is the path of the one on PATH.
---@param run Run
---@param data {state: string}?  the data directory, if etcd may be started on it
function etcd_version.ask(run, data)
	return task.spawn(function()
		if run.policy.etcd.version then return run.policy.etcd.version end
		local memory, prints = state_of(run), {}
		local names, missing = candidates(run)
		for i, name in ipairs(names) do
			local path = etcd_version.path(name)
			prints[i] = paths.fingerprint(path) or ""
		end
		local installed = table.concat(prints, "\n") .. (missing and missing .. tostring(data and data.state) or "")
		if memory.installed ~= installed then
			local version, path, unsure = etcd_version.find(run)
			local unrelated = version and missing and path ~= etcd_version.path(names[1])
			if unrelated and not (data and data.state == "member" and is_fallback(run, path)) then
				version = nil
			elseif unrelated and once.per_policy(run, "fallback version", version) then
				log.warn(("%s was not found, so the version checks apply to %s (etcd %s), which may be started instead")
					:format(missing, path, version))
			end
			memory.version, memory.rounds = version, unsure and (memory.rounds or 0) + 1 or 0
			memory.installed = (not unsure or memory.rounds >= ROUNDS) and installed or nil
		end
		if not memory.version and once.per_policy(run, "version", true) then
			log.warn(("`etcd --version` gave no version%s, so the installed etcd is not checked against the cluster's "
				.. "version; set the policy key `etcd.version` to enable that check")
				:format(missing and (" (%s was not found)"):format(missing) or ""))
		end
		return memory.version, memory.version and not run.policy.exec and etcd_version.path "etcd" or nil
	end)
end

return etcd_version

-- Gives a tier a cache of its own, with links to only the programs that it declares. A spec that uses another one then
-- fails on every host, and not just on one whose cache was empty.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"

local cache = {}

local DEFAULT = "/.cache/etcd-bootstrap" -- below HOME

-- Where each installer puts NAME in the cache. tools/deps reports its own paths.
local PATHS = {
	go = { "bin/%s", "bin/%s.pins" },
	python = { "%s" },
	conda = { "conda/%s" },
	node = { "node/%s" },
}

local function run(...)
	local result = assert(proc.run { timeout = 60, ... })
	assert(result.status == 0, result.stderr)
	return result.stdout
end

-- Iterates over the words that a command prints. The shell expands its arguments, as it does for the installers.
local function words(command, arguments)
	return (arguments and run("bash", "-c", command .. " " .. table.concat(arguments, " ")) or ""):gmatch "%S+"
end

local function declared_paths(needs)
	local paths = {}
	for _, need in ipairs(needs) do
		for path in words("tools/deps --cached", need.deps) do paths[path] = true end
		for kind, formats in pairs(PATHS) do
			for name in words("echo", need[kind]) do
				for _, format in ipairs(formats) do paths[format:format(name)] = true end
			end
		end
		if need.debian then paths.debian = true end
	end
	return paths
end

local function link(from, to, path)
	if not fs.stat(from .. "/" .. path) then return end
	assert(fs.mkdir((to .. "/" .. path):match "^(.*)/"))
	run("ln", "-s", fs.realpath(from) .. "/" .. path, to .. "/" .. path)
end

local function is_below(path, directory)
	local resolved, prefix = fs.realpath(path), fs.realpath(directory)
	return resolved and prefix and (resolved .. "/"):sub(1, #prefix + 1) == prefix .. "/"
end

local function search_path(env, own)
	local entries = {}
	for entry in env.PATH:gmatch "[^:]+" do
		if not is_below(entry, env.ETCD_BOOTSTRAP_CACHE) and not is_below(entry, env.HOME .. DEFAULT) then
			entries[#entries + 1] = entry
		end
	end
	return ("%s:%s/etcd/usr/bin:%s/bin"):format(table.concat(entries, ":"), own, own)
end

---@alias TestCacheEnv {HOME: string, PATH: string, ETCD_BOOTSTRAP_CACHE: string}

---(waits) Creates a home directory whose cache has only what `needs` declares, and returns the variables that lead
---there. The rest of the caller's home, such as git's settings, is linked as it is.
---@param needs table<string, string[]>[]  as in TestTier, and already installed
---@param home string  an unused path
---@param env TestCacheEnv  the caller's
---@return TestCacheEnv
function cache.restrict(needs, home, env)
	local own, paths = home .. DEFAULT, declared_paths(needs)
	assert(fs.mkdir(own))
	-- A root that a job builds must outlast it.
	if paths.debian then assert(fs.mkdir(env.ETCD_BOOTSTRAP_CACHE .. "/debian")) end
	for path in pairs(paths) do link(env.ETCD_BOOTSTRAP_CACHE, own, path) end
	for _, name in ipairs(fs.list(env.HOME) or {}) do
		if name ~= ".cache" then link(env.HOME, home, name) end
	end
	return { HOME = home, PATH = search_path(env, own), ETCD_BOOTSTRAP_CACHE = own }
end

return cache

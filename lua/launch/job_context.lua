-- Inspects the node of a generated job, so that its start guard knows when to use the fence.
--
-- What the job's commands do is guessed from their text. It matters only while the job finds neither a WAL nor a claim.
-- SPDX-License-Identifier: MIT
local drop_ins = require "launch.drop_ins"
local fs = require "core.fs"
local guard = require "util.template.guard"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local tables = require "util.tables"
local template = require "config.template"
local version = require "etcd.version"

local job_context = {}

local MAX_SCRIPT = 64 << 10 -- bytes

local OWN_PEERS = { "%-config%-file", "ETCD_CONFIG_FILE", "%-%-env%-file", "%-initial%-cluster[= ]",
	"ETCD_INITIAL_CLUSTER=" }
local MOUNTS = { "%f[%w]mount%s", "BindPaths=", "%-%-volume", "%s%-v%s" }
local PROVIDES_DATA = { "%f[%w-]mount%s", "%f[%w]cp%s", "%f[%w]mv%s", "%f[%w]ln%s", "%f[%w]rsync%s", "%f[%w]tar%s" }
local TESTS_EMPTINESS = { "%f[%w]ls%s", "%f[%w]find%s", "%f[%w]rmdir%s", "/%*", "[[t!]%s+%-d%s" }

local function mentions(text, patterns)
	return tables.any(patterns, function(pattern) return text:find(pattern) end)
end

local function read_script(path)
	local stat = path and fs.stat(path, { follow = true })
	local text = stat and stat.type == "file" and stat.size > 0 and stat.size <= MAX_SCRIPT and fs.read(path) or ""
	return text:find "\0" and "" or (("\n" .. text):gsub("\n[ \t]*#[^\n]*", ""))
end

-- Returns the text of a unit's drop-ins, or of an upstart job's override.
local function additions(path)
	if path:find "%.service$" then return table.concat(drop_ins.texts(path), "\n") end
	return path:find "%.conf$" and read_script((path:gsub("conf$", "override"))) or ""
end

-- Returns the job's commands, with the scripts and other text files that they name.
local function commands(argv, added)
	local texts = { table.concat(argv, " "), added, read_script(version.path(argv[1])) }
	for path in (texts[1] .. "\n" .. added):gmatch "/[^%s\0\"';]+" do table.insert(texts, read_script(path)) end
	return table.concat(texts, "\n")
end

-- A drop-in that is installed later may pass such a file to etcd.
local function has_settings_file(config, specs)
	return tables.any(specs, function(spec)
		local text = spec.path ~= "-" and spec.template ~= "json" and template.render(spec.template, config)
		return text and not guard.is_in(text) and text:lower():find "initial[_-]cluster"
	end)
end

local function mounted_at_boot(volume)
	for line in (fs.read("/etc/fstab", 1 << 20) or ""):gmatch "[^\n]+" do
		if not line:find "noauto" and tables.contains(mounts.expected(line, volume), volume) then return true end
	end
end

---@param config Config
---@param path string  of the job
---@param specs table[]  all outputs
---@return JobContext
function job_context.inspect(config, path, specs)
	local mountinfo, added = fs.read("/proc/self/mountinfo", 16 << 20) or "", additions(path)
	local wal_dir, text = config.wal_dir or config.env.ETCD_WAL_DIR, commands(config.exec or { "etcd" }, added)
	local data = mounts.plain(config.env.ETCD_DATA_DIR)
	local wal = paths.absolute(wal_dir or data .. "/member/wal")
	local volume = wal and mounts.holding(mountinfo, paths.resolved(wal))
	local in_fstab = volume and mounted_at_boot(volume)
	return {
		volume = volume,
		plain_directory = (fs.stat(data) or {}).type ~= "link",
		in_fstab = in_fstab,
		pre_start = mentions(added, { "\n%s*ExecStartPre%s*=", "\n%s*pre%-start%s" }),
		own_peers = config.env.ETCD_CONFIG_FILE ~= nil or mentions(text, OWN_PEERS) or has_settings_file(config, specs),
		needs_no_fence = not in_fstab
			and (wal_dir and mentions(text, MOUNTS) or mentions(text, PROVIDES_DATA) and mentions(text, TESTS_EMPTINESS)),
	}
end

return job_context

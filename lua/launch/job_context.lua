-- Inspects the node of a generated job, so that its start guard knows when to use the fence.
--
-- What the job's commands do is guessed from their text. It matters only while the job finds neither a WAL nor a claim.
-- SPDX-License-Identifier: MIT
local drop_ins = require "launch.drop_ins"
local fs = require "core.fs"
local guard = require "start_guard.guard"
local mounts = require "etcd.storage.mounts"
local paths = require "util.paths"
local quote = require "script.template.quote"
local tables = require "util.tables"
local template = require "config.template"
local version = require "etcd.version"
local wal_files = require "etcd.storage.wal"

local job_context = {}

local MAX_SCRIPT = 64 << 10 -- bytes

local OWN_PEERS = { "%-config%-file", "ETCD_CONFIG_FILE", "%-%-env%-file", "%-initial%-cluster[= ]",
	"ETCD_INITIAL_CLUSTER=" }
local TESTS_CONTENTS = { "%f[%w]ls%s", "%f[%w]find%s", "%f[%w]rmdir%s", "/%*", "[[t!]%s+%-[de]%s" }
local MAY_LACK_SHELL = { "NoExecPaths=", "RootDirectory=", "RootImage=", "TemporaryFileSystem=",
	"InaccessiblePaths=[^\n]*/bin" }
local OWN_COMMAND = { "\n%s*ExecStart%s*=", "ExecSearchPath=" } -- a shell would find another program

local function mentions(text, patterns)
	return tables.any(patterns, function(pattern) return text:find(pattern) end)
end

-- Returns a small text file without its comments, and whether it is a script.
local function read_script(path)
	local stat = path and fs.stat(path, { follow = true })
	local text = stat and stat.type == "file" and stat.size > 0 and stat.size <= MAX_SCRIPT and fs.read(path) or ""
	return text:find "\0" and "" or (("\n" .. text):gsub("\n[ \t]*#[^\n]*", "")), text:find "^#!" ~= nil
end

-- Returns the text of a unit's drop-ins, or of an upstart job's override.
local function additions(path)
	if path:find "%.service$" then return table.concat(drop_ins.texts(path), "\n") end
	return path:find "%.conf$" and read_script((path:gsub("conf$", "override"))) or ""
end

-- Returns a text together with the scripts and other text files that it names, to this depth.
local function with_named_files(text, depth, seen)
	local texts = { text }
	for path in (depth > 0 and text or ""):gmatch "/[^%s%c\"';)]+" do
		if not seen[path] then
			seen[path] = true
			local named, is_script = read_script(path)
			table.insert(texts, with_named_files(named, is_script and depth - 1 or 0, seen))
		end
	end
	return table.concat(texts, "\n")
end

-- Returns commands without continuations, comments, messages and mount options, and with constant paths filled in.
local function simplified(text)
	local constants = {}
	for name, path in text:gmatch "%f[%w_]([%a_][%w_]*)=[\"']?(/[%w/_.-]*)[\"']?%f[%s;]" do constants[name] = path end
	return (text:gsub("\\\n", " "):gsub("[ \t]#[^\n]*", ""):gsub("%f[%w]echo [^\n;|&]*", ""):gsub(" %-o [%w,=_-]+", "")
		:gsub("%${([%w_]+)}", constants):gsub("%$([%w_]+)", constants))
end

-- Returns whether one of these programs is called with one of these paths, or a variable, as its last argument.
---@param programs string  separated by spaces
---@param targets string[]
local function has_command(text, programs, targets)
	for _, target in ipairs(targets) do text = text:gsub(assert(quote.sh(target)):gsub("%p", "%%%0"), "$path") end
	text = simplified(text):gsub("(tar[^\n;|&]* %-C %S+)", "%1;")
	for program in programs:gmatch "%S+" do
		for arguments in text:gmatch("%f[%w._]" .. program .. "[ \t]([^\n;|&>]*)") do
			local last = (arguments:gsub(" 2$", ""):gsub("[\"']", ""):match "%f[^%s\0](%S+)%s*$" or "")
			if last:find "^%$" or tables.contains(targets, mounts.plain(last)) then return true end
		end
	end
	return false
end

-- SOURCE:VOLUME is how BindPaths= and container runtimes map a directory.
local function maps_volume(text, volume)
	local source = text:match("%f[^%s=\"']([^%s=\"']+):" .. volume:gsub("%p", "%%%0") .. "%f[%s:\"'\0]")
	return source and source ~= volume
end

local function mounts_volume(text, volume)
	return maps_volume(text, volume) or has_command(text, "mount", { volume, "-a" })
end

local function mounts_anything(text)
	return simplified(text):find "%f[%w]mount%s"
end

local function copies_data(text, data, wal)
	local targets = { data }
	for last in (wal .. "/"):gmatch "()./" do table.insert(targets, wal:sub(1, last)) end
	return has_command(text, "cp mv ln rsync tar", targets)
end

-- etcdutl and etcdctl restore only into an empty directory. A container may see that at any path, so any target counts.
local function restores_snapshot(text)
	return simplified(text):find "%f[%w]snapshot[ \t]+restore[ \t]" ~= nil
end

-- Returns whether etcd reads another output. Two formats have no other use, even if no command names them yet.
local function reads_output(text, config, specs)
	return tables.any(specs, function(spec)
		if spec.path == "-" then return false end
		local named = text:find(spec.path, 1, true) and template.render(spec.template, config)
		return spec.template == "yaml" or spec.template == "docker"
			or named and not guard.is_in(named) and named:lower():find "initial[_-]cluster"
	end)
end

local function resolved(directory)
	return paths.resolved(paths.absolute(directory) or directory)
end

-- Returns a mount point, and the paths on the way to a directory that reach it through symbolic links.
local function aliases(volume, directory)
	local names = { volume }
	for slash in (directory .. "/"):gmatch ".()/" do
		local path = directory:sub(1, slash - 1)
		if path ~= volume and resolved(path) == volume then table.insert(names, path) end
	end
	return names
end

local function mounted_at_boot(volume)
	for line in (fs.read("/etc/fstab", 1 << 20) or ""):gmatch "[^\n]+" do
		if not line:find "noauto" and tables.contains(mounts.expected(line, volume), volume) then return true end
	end
end

local function names_path(text, path)
	return text:find("%f[%w/._-]" .. path:gsub("%p", "%%%0") .. "%f[^%w._-]") or text:find(assert(quote.sh(path)), 1, true)
end

local function pre_start_commands(drop_in)
	local commands = {}
	for command in drop_in:gsub("\\\n", " "):gmatch "\n%s*ExecStartPre%s*=([^\n]*)" do
		table.insert(commands, command .. " ; " .. (version.path(command:match "^[%s@:+!-]*(%S*)") or ""))
	end
	return table.concat(commands, "\n")
end

local function needs_database(wal, snap)
	local segments = wal_files.segments(fs.list(wal) or {})
	return segments[1] and wal_files.needs_database(wal_files.files(wal, segments), snap)
end

---@param config Config
---@param path string  of the job
---@param specs table[]  all outputs
---@return JobContext
function job_context.inspect(config, path, specs)
	local mountinfo, added = fs.read("/proc/self/mountinfo", 16 << 20) or "", additions(path)
	local function volume_of(directory) return mounts.holding(mountinfo, resolved(directory)) end
	local argv, data = config.exec or { "etcd" }, mounts.plain(config.env.ETCD_DATA_DIR)
	local wal = config.wal_dir or config.env.ETCD_WAL_DIR or data .. "/member/wal"
	local function expanded(text) return with_named_files(text, 2, { [path] = true }) end
	local command = expanded(table.concat(argv, " ") .. "\n" .. read_script(version.path(argv[1])))
	local drop_in, before_etcd = expanded(added), expanded(pre_start_commands(added))
	local text, volume = command .. "\n" .. drop_in, volume_of(wal)
	local mounted_by_job, pre_start = volume and mounts_volume(text, volume), added:find "\n%s*ExecStartPre%s*="
	local has_shell = not mentions(added, MAY_LACK_SHELL)
	local tests_contents = mentions(text, TESTS_CONTENTS) and not text:find "mountpoint%s"
	local function only_drop_in_mounts(point)
		return mounts_volume(before_etcd, point)
			and (names_path(drop_in, point) or mounted_at_boot(point))
			and not (maps_volume(text, point) or mounts_anything((command:gsub("%-%-mount", ""))))
	end
	---@type JobContext
	local job = {
		resolved_wal = resolved(wal),
		volume = volume,
		wal_volume = volume and volume ~= volume_of(data),
		in_fstab = volume and not mounted_by_job and mounted_at_boot(volume),
		plain_directory = (fs.stat(data) or {}).type ~= "link",
		own_peers = config.env.ETCD_CONFIG_FILE ~= nil or mentions(text, OWN_PEERS) or reads_output(text, config, specs),
		copies = copies_data(text, data, wal),
	}
	local snap = data .. "/member/snap"
	local arrives_alone = job.copies or volume_of(snap) ~= volume and volume_of(snap) ~= volume_of(data)
	job.needs_database = not arrives_alone and needs_database(wal, snap)
	job.data_volume = job.needs_database and volume_of(data) ~= volume and volume_of(data) or nil
	local data_points = job.data_volume and aliases(job.data_volume, data) or {}
	local mounts_data = tables.any(data_points, function(point) return mounts_volume(text, point) end)
	job.data_in_fstab = not mounts_data and tables.any(data_points, mounted_at_boot)
	job.drop_in_mounts_data = tables.any(data_points, only_drop_in_mounts)
	job.link_volume = not job.plain_directory and volume_of(data:match "^.*/" or ".") or nil
	job.awaits_link = job.link_volume and tests_contents and mounts_volume(text, job.link_volume)
	job.mounts_unfenced = mounted_by_job and (job.wal_volume or tests_contents)
	job.requires_volume = has_shell and (job.in_fstab and not mounts_anything(text)
		or job.mounts_unfenced and only_drop_in_mounts(volume))
	job.requires_link = job.awaits_link and only_drop_in_mounts(job.link_volume)
	-- A drop-in that is installed later may mount the volume too. The guard must not hold that back.
	local holds_back = job.requires_volume and job.own_peers or config.claimed and job.wal_volume
	local can_fence_again = has_shell and not mentions(added, OWN_COMMAND)
	job.drop_in_restores = can_fence_again and restores_snapshot(before_etcd)
	job.restore_reads_peers = job.drop_in_restores and before_etcd:find "%${?ETCD_INITIAL_CLUSTER%f[^%w_]" ~= nil
	job.fences_again = job.drop_in_restores or can_fence_again
		and (pre_start and (mounted_by_job or mounts_data or job.requires_link or job.own_peers) or holds_back)
	return job
end

return job_context

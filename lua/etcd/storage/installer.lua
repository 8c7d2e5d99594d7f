-- The only code that moves a member's data: it stages new data, installs it, and moves old data aside.
--
-- Invariant: if the process is killed or the disk is full at any step, the node has its old data or its new data. It
-- never has neither or a mix of both, also with a separate WAL directory, and it never looks empty in between.
--
-- New data is built and flushed in DATA_DIR/member.staged/CLUSTER and WAL_DIR.staged/CLUSTER. A move then takes up to
-- four renames, during which the journal DATA_DIR/swap.json makes the data directory "unknown". The last rename
-- commits; after a crash before it, `repair` undoes the others. Every caller holds the lock of the state directory.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local fence = require "etcd.storage.fence"
local fs = require "core.fs"
local privilege = require "core.privilege"
local proc = require "core.proc"
local state_file = require "util.state_file"
local tables = require "util.tables"
local workspace = require "etcd.storage.workspace"

local installer = {}

installer.ASIDES_KEPT = 10 -- limits only the moves that no operator has requested

local TIMEOUT = 600 -- seconds for rm or chown
local JOURNAL = "/swap.json"
local AUTOMATIC = "/member/auto-restored"
local FIRST_SEGMENT = "/0000000000000000-0000000000000000.wal"
local PRIVATE = { mode = "0700", inherit = true }

local function exists(path)
	return fs.stat(path) ~= nil
end

local function split(path)
	return path:match "^(.*/)" or "./", path:match "[^/]*$"
end

local function execute(argv)
	argv.timeout = TIMEOUT
	local result, message, code = proc.run(argv)
	if not result then return nil, message, code end
	if result.status == 0 then return true end
	return nil, result.stderr:match "[^\n]+"
		or ("the command `%s` failed without an error message"):format(table.concat(argv, " ")), "io"
end

-- (waits) rm follows no link inside a tree, but it would follow those that lead there.
local function delete(path)
	if not exists(path) then return true end
	local dir, name = split(path)
	local pin <close>, pinned, code = privilege.pin(dir)
	if not pin then return nil, pinned, code end
	return execute { "rm", "-rf", "--", pinned == dir and path or pinned .. "/" .. name }
end

-- Runs a list of {function, arguments...} until one fails.
---@return true?, string?, Code?
local function perform(steps)
	for _, step in ipairs(steps) do
		local ok, message, code = step[1](table.unpack(step, 2))
		if not ok then return nil, message, code end
	end
	return true
end

-- Calls visit(path, type) for everything in a tree, children first, until a call fails.
local function walk(path, visit)
	local stat, message, code = fs.stat(path)
	if not stat then return nil, message, code end
	if stat.type ~= "directory" then return visit(path, stat.type) end
	local names, list_error, list_code = fs.list(path)
	if not names then return nil, list_error, list_code end
	local steps = {}
	for i, name in ipairs(names) do steps[i] = { walk, path .. "/" .. name, visit } end
	table.insert(steps, { visit, path, stat.type })
	return perform(steps)
end

-- Returns whether a tree has any file other than a claim.
local function holds_data(path)
	return exists(path) and not walk(path, function(entry, kind)
		return kind == "directory" or entry:find "/claim%.json$"
	end)
end

local function remove_entry(path, kind)
	return (kind == "directory" and fs.rmdir or fs.remove)(path)
end

---Deletes a tree of temporary files. It does not wait, so a cancelled task can call it.
---@param path string
function installer.remove_tree(path)
	if exists(path) then walk(path, remove_entry) end
end

-- Returns the path of the WAL directory relative to the member directory, or nil if it is outside.
local function wal_in_member(place)
	local wal, member = place.wal:gsub("/+", "/"), (place.path .. "/member/"):gsub("/+", "/")
	return wal:sub(1, #member) == member and wal:sub(#member + 1) or nil
end

-- Staging -------------------------------------------------------------------------------------

---@return string data, string? wal
local function staged_paths(place, name)
	local suffix = name and ".staged/" .. name or ".staged"
	return place.path .. "/member" .. suffix, not wal_in_member(place) and place.wal .. suffix or nil
end

---Returns whether the data of this cluster is completely staged.
---@param place table
---@param cluster_id Id
---@return boolean
function installer.staged(place, cluster_id)
	local data, wal = staged_paths(place, etcd.hex(cluster_id))
	return exists(data .. "/member/snap/db") and exists((wal or data .. "/member/wal") .. FIRST_SEGMENT)
end

---(waits) Repairs an interrupted move, then deletes whatever is staged. etcd has never run on that.
---@param place table
---@return true?, string?, Code?
function installer.discard(place)
	local ok, message, code = installer.repair(place)
	if not ok then return nil, message, code end
	local data, wal = staged_paths(place)
	return perform { { delete, data }, wal and { delete, wal } }
end

-- Earlier releases built a manual restore in PATH.restoring-CLUSTER, and left that behind if they failed.
local function discard_restoring(path)
	local dir, base = split(path)
	for _, name in ipairs(fs.list(dir) or {}) do
		if name:match "^(.*)%.restoring%-%x+$" == base then delete(dir .. name) end
	end
end

-- (waits) Gives workspaces to the owner of the data directory: their contents first, which that user cannot reach yet.
local function hand_over(place, workspaces)
	local stat = proc.uid() == 0 and fs.stat(place.path, { follow = true })
	if not stat then return true end
	local owner = stat.uid .. ":" .. stat.gid
	local contents, directories = { "chown", "-R", "--", owner }, { "chown", "--", owner }
	for _, space in ipairs(workspaces) do
		for _, name in ipairs(fs.list(space.path) or {}) do table.insert(contents, space.path .. "/" .. name) end
		table.insert(directories, space.path .. "/.")
	end
	return perform { { execute, contents }, { execute, directories } }
end

-- (waits)
local function build_staged(place, name, build, options)
	local root, wal_root = staged_paths(place)
	local space <close>, message, code = workspace.create(root)
	if not space then return nil, message, code end
	local wal_space, ok
	if wal_root then wal_space, message, code = workspace.create(wal_root) end
	if wal_root and not wal_space then return nil, message, code end
	local _ <close> = wal_space
	local data = space.path .. "/" .. name
	ok, message, code = build(data, wal_space and wal_space.path .. "/" .. name, space.path)
	if ok and options and options.automatic then ok, message, code = fs.write(data .. AUTOMATIC, "", { mode = "0600" }) end
	if ok then ok, message, code = hand_over(place, { space, wal_space }) end
	return ok, (wal_space or space):reword(space:reword(message)), code
end

---(waits) Replaces the staged data with what `build` writes to the directories that it is given, and flushes it. These
---have random names, because an etcdutl of a killed process may still be writing. `scratch` is for temporary files.
---@param place table
---@param cluster_id Id
---@param build fun(data: string, wal: string?, scratch: string): true?, string?, Code?
---@param options {automatic: boolean}?  automatic: see installer.automatic
---@return true?, string?, Code?
function installer.stage(place, cluster_id, build, options)
	if (wal_in_member(place) or "wal") ~= "wal" then
		return nil, ("cannot replace the data: the WAL directory %s is inside %s/member; move the WAL directory "
			.. "elsewhere and update ETCD_WAL_DIR or --wal-dir"):format(place.wal, place.path), "usage"
	end
	local ok, message, code = installer.discard(place)
	if not ok then return nil, message, code end
	discard_restoring(place.path .. "/member")
	discard_restoring(place.wal)
	local name = "tmp-" .. crypto.hex(crypto.random(4))
	local data, wal = staged_paths(place, name)
	local final_data, final_wal = staged_paths(place, etcd.hex(cluster_id))
	ok, message, code = build_staged(place, name, build, options)
	if ok then ok, message, code = walk(data, fs.sync) end
	if ok and wal then ok, message, code = walk(wal, fs.sync) end
	if ok and wal then ok, message, code = fs.rename(wal, final_wal) end
	if ok then ok, message, code = fs.rename(data, final_data) end
	if not ok then installer.discard(place) end
	return ok, message, code
end

---Returns whether the member's data comes from an automatic restore.
---@param place table
---@return boolean
function installer.automatic(place)
	return exists(place.path .. AUTOMATIC)
end

-- The journal ---------------------------------------------------------------------------------

---@class SwapRecord
---@field time string  the suffix of the aside names; earlier releases require letters and digits
---@field cluster_id string?  hexadecimal; whose staged data is installed

---Returns the directories of a move: the member directory, then a separate WAL directory. They leave in reverse order
---and arrive in this order, so that etcd never finds a WAL beside another cluster's database.
---@param record SwapRecord
---@return {path: string, aside: string, staged: string?}[]
local function parts_of(place, record)
	local data, wal = staged_paths(place, record.cluster_id)
	local function part(path, staged)
		return { path = path, aside = path .. ".aside-" .. record.time, staged = record.cluster_id and staged }
	end
	return { part(place.path .. "/member", data .. "/member"), wal and part(place.wal, wal) }
end

local function matches(value, pattern)
	return type(value) == "string" and value:find(pattern)
end

---@return SwapRecord?, string?, Code?
local function read_journal(path)
	local record, message, problem = state_file.read(path)
	if problem == "unsupported" then return nil, message, "parse" end
	if problem and problem ~= "damaged" then return nil, message, problem --[[@as Code]] end
	local valid = record and matches(record.time, "^%w+$")
		and (record.cluster_id == nil or matches(record.cluster_id, "^%x+$"))
	if valid then return record end
	return nil, ("%s is damaged. If the member directory or the WAL directory is missing, rename its newest "
		.. "*.aside-TIME copy back to the original name. Then delete swap.json"):format(path), "parse"
end

local function committed(parts)
	local member, last = parts[1], parts[#parts]
	if not last.staged then return exists(member.aside) and not holds_data(member.path) end
	return not exists(last.staged) and holds_data(last.path)
end

-- Frees the original path of a directory that was moved aside. A boot script may have recreated it empty.
local function vacate(part)
	if not exists(part.aside) or not exists(part.path) then return true end
	if not holds_data(part.path) then return walk(part.path, remove_entry) end
	if part.staged and not exists(part.staged) then return fs.rename(part.path, part.staged) end
	return nil, ("both %s and %s hold data; stop etcd, and move the directory that you do not need elsewhere")
		:format(part.path, part.aside), "conflict"
end

local function undo(parts)
	for _, part in ipairs(parts) do
		if not exists(part.aside) and (exists(parts[1].aside) or not exists(part.path)) then
			return nil, ("%s is missing; mount the volume that holds it"):format(part.aside), "missing"
		end
	end
	local steps = {}
	for i = #parts, 1, -1 do table.insert(steps, { vacate, parts[i] }) end
	for _, part in ipairs(parts) do
		if exists(part.aside) then table.insert(steps, { fs.rename, part.aside, part.path }) end
	end
	return perform(steps)
end

-- Deletes what an installation has moved aside if that is no data. A failure only leaves a useless directory.
local function prune(part)
	if part.staged and not holds_data(part.aside) then walk(part.aside, remove_entry) end
	return true
end

-- Ends a move by keeping or undoing its renames, and deletes the journal.
local function conclude(place, parts, keep)
	local steps = keep and {} or { { undo, parts } }
	for _, part in ipairs(parts) do -- a killed process may not have flushed its last rename
		table.insert(steps, { fs.sync, (split(part.path)) })
	end
	for _, part in ipairs(keep and parts or {}) do table.insert(steps, { prune, part }) end
	if keep then table.insert(steps, { fence.remove, place }) end
	table.insert(steps, { fs.remove, place.path .. JOURNAL })
	local ok, message, code = perform(steps)
	if ok then return true end
	return nil, ("cannot %s the move that %s records: %s"):format(keep and "finish" or "undo", place.path .. JOURNAL,
		message), code
end

-- Earlier releases installed an automatic restore without a journal: first the database, then a separate WAL.
local function complete_unjournalled(place)
	local claim = place.wal_dir and state_file.read(place.claim)
	if not claim or claim.kind ~= "restore" or not matches(claim.cluster_id, "^%x+$") then return true end
	local data, wal = staged_paths(place, claim.cluster_id)
	local moved = exists(data) and not exists(data .. "/member") and exists(place.database)
	if not (moved and wal and exists(wal .. FIRST_SEGMENT)) then return true end
	local ok, message, code = fs.rename(wal .. FIRST_SEGMENT, place.wal .. FIRST_SEGMENT)
	if not ok then return nil, message, code end
	fs.rmdir(place.earlier)
	return fs.remove(place.claim)
end

---Finishes or undoes an interrupted move, if there is one.
---@param place table
---@return true?, string?, Code?
function installer.repair(place)
	if not place.path then return true end
	if not exists(place.path .. JOURNAL) then return complete_unjournalled(place) end
	local record, message, code = read_journal(place.path .. JOURNAL)
	if not record then return nil, message, code end
	local parts = parts_of(place, record)
	return conclude(place, parts, committed(parts))
end

-- Moving --------------------------------------------------------------------------------------

-- Returns a TIME for which no PATH.aside-TIME exists. Later moves in the same second get a number appended.
local function unused_time(now, path, other)
	local stamp = os.date("!%Y%m%dT%H%M%SZ", math.floor(now))
	local time, count = stamp, 1
	while exists(path .. ".aside-" .. time) or other and exists(other .. ".aside-" .. time) do
		count = count + 1
		time = stamp .. count
	end
	return time
end

local function check_stopped(place)
	local database = fs.stat(place.database, { follow = true })
	if not database or database.type ~= "file" then return true end
	local locked, message, code = fs.locked(place.database)
	if locked == false then return true end
	return nil, message or ("cannot move the old data: %s is in use by a running etcd; stop that etcd first")
		:format(place.path), code or "conflict"
end

local function rename_all(parts)
	local steps = {}
	for i = #parts, 1, -1 do table.insert(steps, { fs.rename, parts[i].path, parts[i].aside }) end
	for _, part in ipairs(parts) do
		if part.staged then table.insert(steps, { fs.rename, part.staged, part.path }) end
	end
	return perform(steps)
end

-- Returns the path that holds the old data, false if there was none, or nil, message, code.
local function move(place, now, cluster_id)
	local ok, message, code = installer.repair(place)
	if ok then ok, message, code = check_stopped(place) end
	if not ok then return nil, message, code end
	if cluster_id and not installer.staged(place, cluster_id) then
		return nil, ("the staged data of cluster %s is missing from %s, so nothing was moved; check whether a volume was "
			.. "mounted there, then retry"):format(etcd.hex(cluster_id), place.path), "missing"
	end
	local record = { time = unused_time(now, place.path .. "/member", place.wal_dir),
		cluster_id = cluster_id and etcd.hex(cluster_id) }
	local parts = parts_of(place, record)
	for _, part in ipairs(parts) do -- so that a missing directory can only mean a rename or a missing volume
		if ok and not exists(part.path) then ok, message, code = fs.mkdir(part.path, PRIVATE) end
	end
	if not ok then return nil, message, code end
	fs.sweep(place.path .. JOURNAL)
	ok, message, code = state_file.write(place.path .. JOURNAL, record)
	if ok then ok, message, code = rename_all(parts) end
	local concluded, problem, problem_code = conclude(place, parts, ok)
	if not concluded then
		return nil, ("%s%s. Once that is fixed, the next start repairs the data directory")
			:format(ok and "" or message .. "; ", problem), problem_code
	end
	if not ok then return nil, message, code end
	for _, part in ipairs(parts) do
		if holds_data(part.aside) then return part.aside end
	end
	return not cluster_id and parts[1].aside
end

---(waits) Moves the old data aside and installs the staged data of this cluster. A claim is deleted. After a failure
---the node has its old data, unless the message names swap.json: then `repair` decides.
---@param place table  of a stopped etcd
---@param cluster_id Id
---@param now number  Unix time
---@return true?
---@return string?  the new path of the old data if there was any, or the error message
---@return Code?
function installer.install(place, cluster_id, now)
	local old, message, code = move(place, now, cluster_id)
	if old == nil then return nil, message, code end
	if place.wal_dir then fs.rmdir(place.earlier) end -- the guard of a restore claim
	installer.discard(place)
	return true, old or nil
end

---Moves the data aside, so that the node is empty. Returns the data's new path.
---@param place table  of a stopped etcd
---@param now number  Unix time
---@return string?, string?, Code?
function installer.aside(place, now)
	local old, message, code = move(place, now)
	return old or nil, message, code
end

---Checks that the data could be moved aside, and that new data would fit beside it. Changes nothing.
---@param place table
---@param database_bytes integer
---@param wal_bytes integer
---@return true?, string?, Code?
function installer.rehearse(place, database_bytes, wal_bytes)
	local parts, needed, steps = parts_of(place, { time = "" }), {}, {}
	for i, bytes in ipairs(parts[2] and { database_bytes, wal_bytes } or { database_bytes + wal_bytes }) do
		local part = parts[i]
		local parent = fs.stat(split(part.path), { follow = true })
		if parent then
			needed[parent.device] = (needed[parent.device] or 0) + bytes
			local dir = split(part.path)
			if (fs.available(dir) or math.huge) < needed[parent.device] then -- a trial could fill the disk under etcd
				return nil, ("%s needs %d MB of free space"):format(dir, needed[parent.device] // 1000000 + 1), "io"
			end
			table.insert(steps, { fs.rehearse, part.aside, "" })
		end
	end
	return perform(steps)
end

---Moves only this WAL segment aside, in one rename, which needs no journal. Returns its new path.
---@param place table  of a stopped etcd
---@param name string
---@param now number  Unix time
---@return string?, string?, Code?
function installer.aside_segment(place, name, now)
	local segment = place.wal .. "/" .. name
	local aside = segment .. ".aside-" .. unused_time(now, segment)
	local ok, message, code = check_stopped(place)
	if ok then ok, message, code = fs.rename(segment, aside) end
	return ok and aside, message, code
end

---Returns the number of member.aside-* directories.
---@param place table
---@return integer
function installer.asides(place)
	local names = place.path and fs.list(place.path) or {}
	return #tables.filter(names, function(name) return name:find "^member%.aside%-" end)
end

return installer

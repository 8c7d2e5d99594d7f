-- datadir.lua - reads what this machine's disk holds: the ids in etcd's write-ahead log (see wal.lua), or the claim
-- that lies in the log's place.  claims.lua writes there.
--
-- Layout (etcd 2.0 to 3.7): DIR/member/wal/*.wal, DIR/member/snap/{db,*.snap}. The claim is a file of ours,
-- DIR/member/wal/claim.json, or WAL_DIR/claim.json with ETCD_WAL_DIR. It lies in the log's own directory because etcd
-- replaces this directory when it creates its log: so claim and log never exist together, and a disk that is lost
-- loses both.
-- SPDX-License-Identifier: MIT
local clock = require "core.task".now
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local told = require "etcd.overrides"
local later = require "util.lazy"
local db = later "etcd.storage.database"
local etcd_version = later "etcd.version"
local fence = later "etcd.storage.fence"
local installer = later "etcd.storage.installer"
local volumes = later "etcd.storage.volumes"
local wal = later "etcd.storage.wal"
local format = later "util.format"
local step_list = require "util.step_list"
local tables = require "util.tables"

local datadir = {}

-- The paths of everything -> Place {path, wal, claim, earlier, snap, database, wal_dir}
-- earlier: where versions before this one wrote the claim.  path is false where etcd's data is not visible here.
function datadir.at(path, wal_dir)
	if path == false then return { path = false } end
	wal_dir = wal_dir and (wal_dir:match "^(.*[^/])/*$" or wal_dir)
	local wal_path = wal_dir or path .. "/member/wal"
	return {
		path = path,
		wal = wal_path,
		claim = wal_path .. "/claim.json",
		earlier = wal_dir and wal_dir .. ".claim.json" or path .. "/member/claim.json",
		snap = path .. "/member/snap",
		database = path .. "/member/snap/db",
		wal_dir = wal_dir,
	}
end

-- The paths for a policy.  A directory that only our environment names may not be that of an etcd which somebody else
-- starts: a log in the usual place is the better witness.
function datadir.of(policy)
	local place = datadir.at(policy.etcd.data_dir)
	local given = place.path and told.setting(policy, "wal-dir")
	if given and (policy.exec or policy.etcd.extra.ETCD_WAL_DIR or not wal.segments(fs.list(place.wal) or {})[1]) then
		place = datadir.at(place.path, given)
	end
	place.volumes = place.path and policy.state_dir and policy.state_dir .. "/volumes.json" or nil
	return place
end

-- The claim -----------------------------------------------------------------------------------

local function well_formed(claim)
	if type(claim) ~= "table" then return false end
	local list = claim.kind == "founding" and claim.list
	if claim.kind ~= "join" and not (type(list) == "table" and type(claim.token) == "string") then
		return false
	end
	for _, who in ipairs(list or {}) do
		if type(who) ~= "table" or type(who.name) ~= "string" or type(who.peer_urls) ~= "table" then
			return false
		end
		for _, url in ipairs(who.peer_urls) do
			if type(url) ~= "string" then return false end
		end
		if #who.peer_urls == 0 then return false end
	end
	return not list or #list > 0
end

-- In memory, a restore claim is a founding claim with a backup. On disk it has a kind of its own, which earlier
-- releases reject; they would ignore an extra field and start an empty etcd.
local function decode_restore(claim)
	local backup = claim.backup
	claim.backup = nil
	if claim.kind ~= "restore" or type(backup) ~= "table" then return end
	backup.cluster_id = type(backup.name) == "string" and etcd.decimal(backup.name:match "^%x*") or nil
	local numbers = math.type(backup.revision) == "integer" and math.type(backup.taken) == "integer"
	if backup.cluster_id and numbers and type(backup.sha256) == "string" then
		claim.kind, claim.backup = "founding", backup
	end
end

-- The text of a claim file -> Claim | nil, message, whether its format is newer
function datadir.parse_claim(text)
	local claim, why = json.decode(text)
	if why then return nil, why end
	local supported, unsupported = format.check(claim, "the record of a pending bootstrap or join")
	if not supported then return nil, unsupported, true end
	if type(claim) == "table" then decode_restore(claim) end
	if not well_formed(claim) then
		return nil, "this file, which records a pending bootstrap or join, has missing or invalid fields"
	end
	for _, key in ipairs { "cluster_id", "member_id" } do
		local id = type(claim[key]) == "string" and etcd.decimal(claim[key])
		if not id then
			return nil, ("the field `%s` is not a hexadecimal ID"):format(key)
		end
		claim[key] = id
	end
	return claim
end

-- Earlier versions wrote the claim beside the log's directory, where it could outlive the log.  Such a claim counts
-- only where the log's directory does not exist: an etcd that had run would have created it.
local function earlier_claim(place)
	if fs.stat(place.wal) then return nil end
	local text = fs.read(place.earlier, 1 << 20)
	return text and datadir.parse_claim(text) or nil
end

local function read_claim(place)
	local text, why, code = fs.read(place.claim, 1 << 20)
	if not text then
		if code == "missing" then return earlier_claim(place) end
		return nil, why
	end
	local claim, reason, newer = datadir.parse_claim(text)
	if not claim then return nil, place.claim .. ": " .. reason, newer end
	return claim
end

-- Reading -------------------------------------------------------------------------------------

-- Names of the log's segments, oldest first, and whether there is what etcd takes for a log
-- -> string[], boolean | nil, message
function datadir.segments(place)
	if not place.path then return {}, false end
	local names, why, code = fs.list(place.wal)
	if not names and code ~= "missing" then return nil, why end
	if not names then return {}, false end
	return wal.segments(names), tables.any(names, wal.is_log)
end

-- The last entry that the database knows of -> its index, 0 where there is no database | nil: not known
local function applied(place)
	if db.is_absent(place.database) then return 0 end
	return (db.applied(place.database))
end

-- A link on the way to this path whose target is not there, as when a volume is not mounted: behind it may be data.
-- -> its path | nil
local function dangling(path)
	while path and path ~= "" do
		local stat = fs.stat(path)
		if stat then return stat.type == "link" and not fs.stat(path, { follow = true }) and path or nil end
		path = path:match "^(.*)/"
	end
end

-- What shows that an etcd has run on this disk although there is no log.  etcd creates the database first, but writes
-- nothing into it, and takes no snapshot, before it has a log.  With `begun`, what shows that the log had an entry: a
-- claim may have been put back in the place of a log that had none.
-- -> path | nil: nothing shows it | nil, message
local function remains(place, database, begun)
	local names, why, code = fs.list(place.snap)
	if not names and code ~= "missing" then return nil, why end
	for _, name in ipairs(names or {}) do
		if name:find "%.snap$" then return place.snap .. "/" .. name end
	end
	return database and not db.blank(place.database, begun) and place.database or nil
end

-- Whether etcd was killed before it had saved anything in this log.  Where the log held more, and was cut short, the
-- database shows it; so there must be one.
local function unsaved(place, files)
	if files.names[2] or not wal.unsaved(files) then return false end
	local database = fs.stat(place.database)
	if not database or database.size == 0 then return false end
	local used, why = remains(place, true, true)
	return not used and not why
end

-- What the configuration written last was to found, where that is this log's cluster and has its member -> Claim | nil
-- The cluster's id is the hash of it, so an older memory does not pass.
local function promised(log, last)
	local claim = { kind = "founding", cluster_id = log.cluster_id, member_id = log.member_id,
		list = last and last.initial_cluster, token = last and last.env.ETCD_INITIAL_CLUSTER_TOKEN }
	if not well_formed(claim) then return nil end
	local cluster_id, member_ids = etcd.identify(claim.list, claim.token)
	if cluster_id == log.cluster_id and tables.contains(member_ids, log.member_id) then return claim, member_ids end
end

-- The list that this log's cluster was founded with, and that names its member -> Founder[] | nil
-- The cluster's id is the hash of it, so entries that were cut short do not pass.
local function founding_list(log, last)
	local ids = {}
	for i, founder in ipairs(log.founders) do ids[i] = founder.id end
	if etcd.founded(ids) == log.cluster_id then return log.founders end
	local claim, member_ids = promised(log, last)
	if not claim then return nil end
	local founders = {}
	for i, founder in ipairs(claim.list) do
		founders[i] = { id = member_ids[i], name = founder.name, peer_urls = founder.peer_urls }
	end
	return founders
end

-- Whether certainly no etcd has the data open.
local function idle(place)
	local locked, _, code = fs.locked(place.database)
	return locked == false or code == "missing"
end

-- Returns whether an automatic restore built this WAL, and nothing was added to it since. What an operator restored
-- always counts as used, so it is never moved aside.
local function only_restored(place, dir, names, log)
	local entries = #log.founders
	if names[2] or (dir.applied or math.huge) > entries then return false end
	local extent = wal.extent(place.wal, names)
	return extent ~= nil and extent.index == entries and extent.committed == entries and installer.automatic(place)
end

-- Returns whether this is the WAL of a member that has received neither an entry nor a snapshot.
local function received_nothing(place, dir, files)
	if files.names[2] or dir.applied ~= 0 or not wal.has_no_entries(files) then return false end
	return not tables.any(fs.list(place.snap) or {}, function(name) return name:find "%.snap" end)
end

-- etcd would start, and serve only the keys that are in the WAL. Without a database, nothing shows that a full segment
-- was the last one.
local function lost_database(place, files, index)
	if index ~= 0 or wal.is_locked(place.wal, files.names) then return nil end
	local cut = db.is_absent(place.database) and wal.missing_end(files, math.maxinteger)
	if cut then return ("%s, and so is the database %s"):format(cut, place.database) end
	local lost = wal.needs_database(files, place.snap) and not db.written(place.database)
	return lost and ("the database %s is missing or empty, and the WAL lacks the keys that came from a restore, a "
		.. "recovery or the leader's snapshot"):format(place.database) or nil
end

-- Without this file, etcd before 3.7 takes its WAL for the whole history.
---@return "leader"|"restore"|nil  where the snapshot came from
local function lost_snapshot(place, files)
	local base, from_leader = wal.base(files)
	if not base or (wal.starting_snapshot(files, place.snap) or base) >= base then return nil end
	local version = db.cluster_version(place.database)
	if version and etcd_version.at_least(version, "3.7.0") then return nil end
	return from_leader and "leader" or "restore"
end

-- Such a database has the WAL's index, so a recovery would take it for complete. It has no cluster version.
local function rebuilt_database(place, files, index)
	local rebuilt = (index or 0) > 0 and lost_snapshot(place, files) and not db.cluster_version(place.database)
	return rebuilt and ("etcd has rebuilt the database %s from a WAL that lacks the keys from a restore, a recovery or "
		.. "the leader's snapshot"):format(place.database) or nil
end

-- Returns why a member whose database is usable must not start.
local function incomplete(place, dir, files)
	local missing = wal.missing_end(files, dir.applied)
	if missing then return missing .. ", so etcd would vote without writes that it has acknowledged" end
	return (dir.applied or 0) > 0 and lost_snapshot(place, files) == "leader"
		and ("the .snap file of the leader's snapshot is missing or unusable in %s, so etcd would crash"):format(place.snap)
end

-- After a downgrade, etcd 3.4 leaves an outdated term in the database.
local function applied_term(place)
	local version, term = db.cluster_version(place.database), db.applied_term(place.database)
	return version and etcd_version.at_least(version, "3.5.0") and term ~= 0 and term or nil
end

local function look_at_log(place, dir, names, last)
	local was_idle = idle(place)
	local files = wal.files(place.wal, names)
	local damage = was_idle and (wal.damage(files, place.snap, dir.applied) or lost_database(place, files, dir.applied)
		or rebuilt_database(place, files, dir.applied))
	if damage and idle(place) then return "damaged", damage end
	local log, why, code = wal.read(place.wal, names)
	if not log then return code and "unknown" or "damaged", why end
	dir.claim = not dir.locked and unsaved(place, files) and promised(log, last) or nil
	log.unused = log.unused or dir.claim ~= nil or only_restored(place, dir, names, log)
	local list = log.unused and founding_list(log, last) or nil
	dir.blank = not list and received_nothing(place, dir, files) or nil
	if dir.blank then -- the members that it joined take the place of the initial members
		log.unused, list = true, last and last.cluster_id == log.cluster_id and last.initial_cluster or nil
	end
	dir.cluster_id, dir.member_id = log.cluster_id, log.member_id
	dir.unused, dir.founders = list ~= nil and not dir.locked, list or log.founders
	dir.used = not log.unused or nil
	dir.incomplete = not dir.locked and incomplete(place, dir, files) or nil
	dir.applied_term = dir.incomplete and applied_term(place)
	return "member", ""
end

-- Why there is no log where etcd is told to keep it, though there is one in the usual place: a person has moved the
-- setting, and has yet to move the log -> message | nil
local function left_behind(place)
	local usual = place.path .. "/member/wal"
	if not place.wal_dir then return nil end
	local names, why, code = fs.list(usual)
	if not names then return code ~= "missing" and why or nil end
	if not wal.segments(names)[1] then return nil end
	return ("the configured WAL directory %s has no WAL, but %s has one. If that WAL is current, move its files "
		.. "to the configured directory. Otherwise mount the WAL volume"):format(place.wal, usual)
end

-- Where else an etcd of this machine has kept what clients have written to it, while this directory is empty: where
-- ETCD_DATA_DIR in the environment says, or in a directory below, as Debian's does in /var/lib/etcd/default
-- -> path | nil, the error of a read that may hide one.  A directory that this user cannot enter, such as lost+found,
-- shows no database.
local function data_elsewhere(place)
	local others, names, why, code = { os.getenv "ETCD_DATA_DIR" }, fs.list(place.path)
	local unread = code ~= "missing" and why or nil
	for _, name in ipairs(names or {}) do
		local is_own = name:find "^member" or name:find "^restoring%."
		if not is_own then table.insert(others, place.path .. "/" .. name) end
	end
	for _, other in ipairs(others) do
		local database = datadir.at(other).database
		if db.written(database) then return other end
		unread = unread or fs.stat(database) and db.read_error(database)
	end
	return nil, unread
end

-- -> state, why; what else there is goes into dir
local function look(place, dir, last)
	local stat, why, code = fs.stat(place.path, { follow = true })
	if not stat and code ~= "missing" then return "unknown", why end
	if stat and stat.type ~= "directory" then
		dir.misconfigured = true
		return "damaged", ("%s is not a directory, but the policy key `etcd.data_dir` must name one"):format(place.path)
	end
	if fs.stat(place.path .. "/proxy") and not fence.find(place) then
		dir.misconfigured = true
		return "damaged", ("%s/proxy was left by an etcd v2 proxy and must be moved away before a member can start")
			:format(place.path)
	end
	if fs.stat(place.path .. "/swap.json") then -- see installer.lua
		return "unknown", "etcd-bootstrap has not finished moving the data (swap.json exists); if no `restore` or "
			.. "`recover` is running, restart the service"
	end
	local link = dangling(place.snap) or dangling(place.wal)
	if link then
		return "unknown", ("%s is a dangling symbolic link: mount its volume, or remove the link"):format(link)
	end
	local names, is_log = datadir.segments(place)
	if not names then return "unknown", is_log end
	stat, why, code = fs.stat(place.database)
	if not stat and code ~= "missing" then return "unknown", why end
	local database = stat ~= nil
	dir.locked = database and fs.locked(place.database) == true
	dir.applied = not database and 0 or applied(place)
	if names[1] then return look_at_log(place, dir, names, last) end
	if is_log then
		return "damaged", ("%s has .wal files, but none is named like a WAL segment (SEQUENCE-INDEX.wal)"):format(place.wal)
	end
	local unmounted, unverified = volumes.missing(place)
	if unmounted then return "unknown", unmounted end
	local elsewhere = left_behind(place)
	if elsewhere then return "unknown", elsewhere end
	local written = fs.stat(place.claim)
	local used, unread = remains(place, database, written ~= nil)
	if unread then return "unknown", unread end
	if used then
		dir.misconfigured = place.wal_dir and true -- its volume may not be mounted
		return "damaged", ("%s exists, but there is no WAL in %s; check the WAL volume's mount and ETCD_WAL_DIR")
			:format(used, place.wal)
	end
	local newer
	dir.claim, why, newer = read_claim(place)
	if why then return newer and "unknown" or "damaged", why end
	dir.claimed = dir.claim and written and written.mtime or nil
	dir.staged = dir.claim and dir.claim.backup and installer.staged(place, dir.claim.cluster_id)
	-- etcd removes the claim just before it renames WAL.tmp. One that exits for lack of peers leaves only the database.
	dir.interrupted = database and not dir.claim and fs.stat(place.wal .. ".tmp") ~= nil or nil
	dir.elsewhere, dir.unverified = data_elsewhere(place)
	dir.unverified = unverified or dir.unverified
	return "empty", ""
end

local FORCE_SNAPSHOT = {
	'Before any member joins or is repaired, restart this one once with ETCD_SNAPSHOT_COUNT = "1" in the policy key '
		.. "`etcd.extra`",
	"When `diagnose` no longer reports this, restart it without that setting",
}

-- Such a member has every key, but as the leader it would send its entries in place of a snapshot.
local function unfit_to_lead(place, files)
	return wal.starting_snapshot(files, place.snap) == 0 and lost_snapshot(place, files) == "restore"
		and db.cluster_version(place.database)
		and ("%s has no usable .snap file, so a member that joins under this one may lack the restored keys. %s")
			:format(place.snap, step_list.text(FORCE_SNAPSHOT)) or nil
end

-- What is wrong with an intact log, on which not every etcd would start, or not for ever -> message | nil, and the
-- steps that the message quotes, if there are several
function datadir.doubt(place)
	local names = datadir.segments(place)
	if not names or not names[1] then return nil end
	local was_idle, known = idle(place), applied(place)
	local files, unbegun = wal.files(place.wal, names), wal.unbegun(place.wal, names)
	if unbegun and wal.missing_end(files, known) then return nil end -- no power failure did that
	if unbegun then return unbegun end
	local unfit = unfit_to_lead(place, files)
	if unfit or not was_idle then return unfit, unfit and FORCE_SNAPSHOT end
	local last = known and wal.ahead(files, place.snap, known)
	if not last or lost_database(place, files, known) then return nil end
	return ("the database %s is older than the WAL's snapshot at entry %d. etcd 3.7 cannot start on it, and older "
		.. "versions may fail too. If etcd fails and the other members have quorum, move %s/member%s away to rejoin")
		:format(place.database, last, place.path, place.wal_dir and " and " .. place.wal_dir or "")
end

-- The last entry of the log that an etcd 3.MINOR cannot read when it starts on it -> its index | nil
function datadir.unreadable(place, minor)
	local names = minor >= 6 and datadir.segments(place)
	return names and names[1] and wal.unreadable(wal.files(place.wal, names), place.snap, minor) or nil
end

-- (waits) Why etcd 3.MINOR must not start on this data, although it could read the log -> message | nil
---@param place table
---@param members Member[]
---@param minor integer
---@return string?
function datadir.unfit(place, members, minor)
	local names = minor == 6 and not datadir.unreadable(place, minor) and datadir.segments(place)
	if names and names[1] and wal.has_old_keys(wal.files(place.wal, names), place.snap) then
		return "etcd 3.6 does not start with keys written by the v2 API; delete those keys, then restart etcd 3.5 once with "
			.. "--snapshot-count=1"
	end
	return db.disowns(place.database, members, minor)
end

-- How far the log goes -> {term, index, committed} | nil, message where there is none to be read
function datadir.extent(place)
	local names, why = datadir.segments(place)
	if not names then return nil, why end
	if not names[1] then return nil, ("there is no WAL in %s"):format(place.wal or "the data directory") end
	return wal.extent(place.wal, names)
end

-- What the disk holds -> DataDir; what cannot be read is in it as unknown, with its reason.
-- last: the configuration written last, if known; it may tell what an etcd, killed before it had written
-- its first entries, was to found.
---@param place table
---@param last table?
---@return DataDir
function datadir.read(place, last)
	local dir = { state = "hidden", why = "", unused = false, locked = false, read = clock() }
	if place.path then
		dir.path = place.path
		dir.state, dir.why = look(place, dir, last)
	end
	return dir
end

return datadir

-- Builds the database of a point in the WAL archive: chooses a snapshot, and has the entries after it played back.
--
-- Invariant: the result has applied every entry up to that point, with the minor version of etcd that wrote them, and
-- has passed through the revisions that the cluster had. Otherwise it fails, and names the last point that was right.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local attribution = require "report.attribution"
local database = require "etcd.storage.database"
local decryption = require "restore.decryption"
local etcd_version = require "etcd.version"
local etcdutl = require "restore.etcdutl"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local playback = require "restore.playback"
local points = require "history.points.points"
local reader = require "backup.archive.reader"
local replay_etcd = require "restore.replay_etcd"
local restore = require "restore.restore"
local scratch_etcd = require "restore.scratch_etcd"
local source = require "restore.source"
local stored_alarms = require "restore.stored_alarms"

local replay = {}

local SCRATCH = "/restoring.replay"
local SPACE = "A replay needs free space for twice the database, plus 128 MiB, plus up to twice the writes since the "
	.. "snapshot"

---@class ReplayOptions
---@field dir string  for temporary files and the result
---@field allow_mismatch boolean?  a revision that differs from the cluster's is only a warning
---@field etcd string?  the program that replays; the default is the best that the node has
---@field cause_only boolean?  an error does not say what can be restored instead
---@field spell SpellRestore?

---@class ReplayedPoint
---@field index integer
---@field revision integer
---@field time number?  Unix time of the last mark that was passed

---@class Replay
---@field policy Policy
---@field settings BackupSettings
---@field etcd ReplayEtcd
---@field point RestorePoint
---@field options ReplayOptions
---@field base Stored
---@field strict boolean?  give up on a doubtful base
---@field doubtful boolean?  that happened
---@field scratch ScratchEtcd
---@field start integer  the snapshot's index
---@field index integer  of the last entry that was sent or skipped
---@field time number?
---@field good table?  the last position whose revision was verified
---@field mismatch boolean?  a revision differed from the cluster's
---@field warned boolean?
---@field undecryptable boolean?  the snapshot
---@field damaged boolean?  likewise
---@field message string?  why the attempt failed
---@field code Code?

---Returns whether this etcd may write a snapshot whose index does not match its contents.
---@param version string?
---@return boolean
function replay.unreliable(version)
	return version ~= nil and version:find "^3%.5%.[012]%f[%D]" ~= nil
end

local function with_fallback(options, message, backup, position)
	return options.cause_only and message or ("%s. %s"):format(message, points.fallback(backup, position, options.spell))
end

---Returns how to restore a point with another version of etcd.
---@param point RestorePoint
local function with_etcd(policy, version, point, options)
	local kind, value = next(point.target)
	local arguments = point.tip and "latest" or ("%s --to-%s %s"):format(point.backup.name, kind, value)
	return replay_etcd.advice(policy, version,
		points.command(("%s --etcd /path/to/etcd-%s"):format(arguments, version), options.spell))
end

-- Accepting a difference may drop an acknowledged write, so the snapshot's own release of etcd comes first.
---@param job Replay
local function explain_mismatch(job, message)
	local recorded, options = job.base.meta.version, job.options
	if not recorded or recorded == job.etcd.version then
		if options.cause_only then return message end
		return with_fallback(options, message .. " (--allow-mismatch accepts the difference)", job.base, job.good)
	end
	message = ("%s. The replay used etcd %s, but the snapshot is from etcd %s, which may apply some entries differently")
		:format(message, job.etcd.version, recorded)
	if options.cause_only then return message end
	return ("%s. %s. Without that etcd, a restore can stop before the difference, with --to-index %d"):format(message,
		with_etcd(job.policy, recorded, job.point, options), job.good and job.good.index or job.start)
end

-- Between two marks, a later write can make up for a lost one without any check noticing.
---@param point RestorePoint
local function ends_at_mark(point)
	return point.tip ~= nil or point.time ~= nil
end

-- Returns why a snapshot should not be replayed from, and whether it may be if there is no other.
local function objection(job, file, revision)
	local target, position = job.point.target, job.base.meta.archive
	-- The archive, or its last mark before a time, may end just before the snapshot.
	local is_newest = (job.point.tip or job.point.by_date) and job.base == job.point.backup
	if not is_newest and (job.start > (target.index or math.huge) or revision > (target.revision or math.huge)) then
		return ("it is already past the target, at index %d and revision %d"):format(job.start, revision)
	end
	if replay.unreliable(job.base.meta.version) then return "etcd 3.5.0 to 3.5.2 may record a wrong index" end
	if stored_alarms.corrupt(file) then return "it contains a CORRUPT alarm" end
	-- Before 3.6, a member that starts with an alarm checks permissions differently from one that was running.
	if (position.version == "3.4" or position.version == "3.5") and database.keys(file, "alarm")[1] then
		return "it contains an alarm", true
	end
	if position.version == "3.4" and not is_newest and (target.index or math.huge) < position.index_limit then
		return "it may be past the target", true
	end
end

---@param job Replay
---@return StagedSnapshot?, string?, Code?
local function from_base(job)
	local dir, base = job.options.dir, job.base
	local from, message, code = source.stored(job.settings, base)
	local staged
	if from then staged, message, code = restore.download(from, dir) end
	job.damaged = code == "parse"
	if not staged then return nil, message, job.damaged and "conflict" or code end
	local result
	local _ <close> = setmetatable({}, { __close = function()
		if not result then fs.remove(staged.file) end
		installer.remove_tree(dir .. SCRATCH)
	end })
	job.start = math.max(database.applied(staged.file) or 0, base.meta.archive.index)
	job.index = job.start
	local revision = database.revision(staged.file) or 1
	local reason, tolerable = objection(job, staged.file, revision)
	job.doubtful = job.strict and tolerable
	if job.doubtful or reason and not tolerable then
		return nil, ("the WAL archive cannot be replayed on backup %s: %s"):format(base.name, reason), "conflict"
	end
	if reason and not ends_at_mark(job.point) then
		log.warn(("no better backup than %s is left, although %s; check the restored data"):format(base.name, reason))
	end
	installer.remove_tree(dir .. SCRATCH)
	local scratch <close>, start_error, start_code = scratch_etcd.start(staged.file, dir .. SCRATCH, job.etcd.path,
		etcd_version.environment(job.policy))
	if not scratch then return nil, start_error, start_code end
	job.scratch = scratch
	local ok, file, reached
	ok, message, code = fs.remove(staged.file)
	if ok then ok, message, code = playback.run(job, revision) end
	if ok then reached, message, code = scratch:revision() end
	if not reached then return nil, message, code end
	file, message, code = scratch:finish()
	if not file then return nil, message, code end
	ok, message = scratch:defragment() -- the cluster's own defragmentations are not in the WAL
	if not ok then log.warn(("%s. The result is complete, but may be larger than etcd's quota"):format(message)) end
	result, message, code = fs.rename(file, staged.file)
	staged.point = { index = job.index, revision = reached, time = job.time }
	return result and staged, message, code
end

-- Returns the file beyond a hole between a base and the target, and how far the archive goes before it.
local function find_hole(point, base)
	local target, position = point.target, base.meta.archive
	local _, beyond = archive.chain(point.series.files, position.index)
	local reach = points.reach(point.series, base)
	local covered = reach or { index = position.index, revision = base.revision }
	local kind, value = next(target)
	return value > covered[kind] and beyond or nil, reach
end

---@param job Replay
---@return StagedSnapshot?
local function attempt(job)
	log.info(("replaying the WAL archive on backup %s"):format(job.base.name))
	local staged, message, code = from_base(job)
	local in_archive = job.scratch and (code == "conflict" or code == "parse" or code == "missing")
	if job.mismatch then
		message = explain_mismatch(job, message)
	elseif code == "decrypt" and not job.options.cause_only then
		job.undecryptable = not job.scratch
		message = decryption.advise(message, job.scratch and points.fallback(job.base, job.good, job.options.spell))
	elseif in_archive and not job.doubtful then
		message = with_fallback(job.options, message, job.base, job.good)
	elseif not staged and attribution.errno(tostring(message)) == "ENOSPC" then
		message = ("%s. %s"):format(message, SPACE)
	end
	job.message, job.code = message, code
	return staged
end

-- The chunks after an older snapshot may all have its key. If not, the replay finds the last that has.
---@param first Replay
---@return StagedSnapshot?, Replay
local function from_other_key(first, job_for)
	local older = {}
	for i = 2, #first.point.bases do
		older[#older + 1] = not find_hole(first.point, first.point.bases[i]) and first.point.bases[i] or nil
	end
	for _, base in ipairs(decryption.candidates(first.settings, older)) do
		log.warn(("cannot decrypt backup %s; trying the older backup %s"):format(first.base.name, base.name))
		local job = job_for(base, false)
		local staged = attempt(job)
		if staged or job.scratch then return staged, job end
	end
	return nil, first
end

-- A base that is damaged, doubtful or gives the wrong revisions gets the last intact one before it as a substitute. If
-- that fails too, a doubtful one is used after all, since its revisions are checked like any others. Still older ones
-- are downloaded, until one is not doubtful, only if that check fails or cannot cover the target.
---@return StagedSnapshot?, Replay  the attempt whose failure is to be reported
local function from_best_base(policy, point, options, etcd)
	local function job_for(base, strict)
		return { policy = policy, settings = policy.backup, etcd = etcd, point = point, options = options, base = base,
			strict = strict }
	end
	local function leads_there(i) return point.bases[i] ~= nil and not find_hole(point, point.bases[i]) end
	local first = job_for(point.bases[1], leads_there(2))
	local staged = attempt(first)
	if first.undecryptable then return from_other_key(first, job_for) end
	if staged or not leads_there(2) or first.code ~= "conflict" then return staged, first end
	local second, tried = first, 1
	repeat
		log.warn(("%s; trying the backup before it"):format(second.message))
		tried = tried + 1
		second = job_for(point.bases[tried], first.doubtful)
		staged = attempt(second)
	until not second.damaged or not leads_there(tried + 1)
	if staged or not first.doubtful then return staged, first.scratch and first or second end
	local function from_still_older()
		for i = tried + 1, second.doubtful and #point.bases or 0 do
			local job = job_for(point.bases[i], true)
			local result = leads_there(i) and attempt(job) or nil
			if not job.doubtful then return result end
		end
	end
	local last = job_for(first.base, false)
	if not ends_at_mark(point) then return from_still_older() or attempt(last), last end
	return attempt(last) or last.code == "conflict" and from_still_older() or nil, last
end

---@param binaries ReplayEtcd[]
---@return StagedSnapshot?, string?, boolean? damaged
local function with_best_etcd(policy, point, options, binaries)
	local message
	for i, etcd in ipairs(binaries) do
		log.info(("using etcd %s (%s) for the replay"):format(etcd.version, etcd.path))
		local staged, job = from_best_base(policy, point, options, etcd)
		if staged then return staged end
		message = i == 1 and job.message or message
		if not job.mismatch then return nil, message, job.damaged and job.base == point.bases[1] end
	end
	return nil, message
end

---(waits) Builds the database of a point in `options.dir`. It still has its alarms; see restore.disarm.
---@param run Run
---@param point RestorePoint
---@param options ReplayOptions
---@return StagedSnapshot?, string?, boolean? damaged  the first base is, and no other could take its place
function replay.stage(run, point, options)
	local settings, base = assert(run.policy.backup), point.bases[1]
	local beyond, reach = find_hole(point, base)
	if beyond then
		return nil, with_fallback(options, reader.hole(settings.to, (reach or base.meta.archive).index, beyond), base, reach)
	end
	local binaries, message = replay_etcd.find(run, base.meta, options.etcd)
	if not binaries and options.cause_only then return nil, message end
	if not binaries then
		return nil, ("%s. %s. Without that etcd, all that can be restored is the snapshot, which lacks the writes after "
			.. "revision %d"):format(message, with_etcd(run.policy, base.meta.archive.version, point, options),
			point.backup.revision)
	end
	local ok, staged, damaged
	ok, message = etcdutl.find(point.backup.meta.version)
	if ok then staged, message, damaged = with_best_etcd(run.policy, point, options, binaries) end
	if not staged then return nil, message, damaged end
	staged.sha256 = points.identity(point, staged.point.index, staged.point.revision)
	staged.source.name, staged.source.metadata = point.backup.name, point.backup.meta
	return staged
end

return replay

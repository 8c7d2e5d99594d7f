-- Tests that a backup can be restored. If the WAL archive leads to it from an earlier backup, it is rebuilt that way
-- and compared. Otherwise a scratch etcd is started on it.
--
-- Invariant: it only reads the store, and writes only to its own directory. A difference is excused only if entries
-- that the archive does not hold can explain it, and then the result does not claim a comparison.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local catalog = require "history.catalog"
local choice = require "history.timelines.choice"
local contents = require "etcd.storage.contents"
local database = require "etcd.storage.database"
local etcd_version = require "etcd.version"
local fs = require "core.fs"
local log = require "core.log"
local origin = require "standing.origin"
local points = require "history.points.points"
local reader = require "backup.archive.reader"
local replay = require "restore.replay"
local restore = require "restore.restore"
local scratch_etcd = require "restore.scratch_etcd"
local source = require "restore.source"
local task = require "core.task"
local test_directory = require "restore.test_directory"

local restore_test = {}

local ARCHIVE_DELAY = 10 -- seconds beyond backup.continuous after which a write should be in the store
local POLL = 1 -- seconds

---@class RestoreTest
---@field run Run
---@field settings BackupSettings
---@field history History  read again while the archive catches up
---@field backup Stored
---@field dir string
---@field cache table  see CatalogOptions
---@field deadline number?  for the archive to reach the backup, on the monotonic clock
---@field waited boolean?
---@field index integer?  of the snapshot
---@field summary ContentsSummary?  of the snapshot

---Returns the series of the backup, and the bases before it, newest first.
---@param test RestoreTest
---@return Series?, Stored[]
local function series_of(test)
	for _, series in ipairs(archive.series(test.history, test.backup.cluster_id)) do
		local earlier = {}
		for _, base in ipairs(series.bases) do
			if base.name == test.backup.name then return series, earlier end
			table.insert(earlier, 1, base)
		end
	end
	return nil, {}
end

---(waits) Reads the store until the end of the archive satisfies a condition, or is overdue. Returns whether it does.
---@param test RestoreTest
---@param condition fun(tip: ArchiveFile): boolean
local function await_archive(test, condition)
	while true do
		local series = series_of(test)
		if series and series.tip and condition(series.tip) then return true end
		if task.now() >= test.deadline then return false end
		if not test.waited then log.info "waiting for the WAL archive to reach the backup" end
		test.waited = true
		task.sleep(POLL)
		local history = catalog.read(test.settings.to, { records = origin.records(test.run.state), cache = test.cache })
		test.history = history and not history.unreadable and history or test.history
	end
end

---Returns the bases that lead to an index. Those whose entries have expired are left out; see window.plan.
---@param test RestoreTest
local function bases_before(test, index)
	local series, earlier = series_of(test)
	---@cast series -nil
	local bases, count = {}, #series.bases
	for _, base in ipairs(earlier) do
		local retained = base.at >= test.history.now - test.settings.window
			or base == series.bases[count - 1] and series == archive.current(test.history, series.cluster_id)
		local listed = series.files[1].first <= base.meta.archive.index + 1
		if base.meta.archive.index_limit <= index and (listed or retained and not bases[1]) then table.insert(bases, base) end
	end
	return bases
end

---(waits) Returns the summary of a rebuilt database.
---@param test RestoreTest
---@param point RestorePoint
---@return ContentsSummary?, string?
local function rebuild(test, point)
	local staged <close>, message = replay.stage(test.run, point, { dir = test.dir .. "/rebuilt", cause_only = true })
	if staged then return contents.summarize(staged.file) end
	return nil, ("cannot rebuild it from backup %s: %s"):format(point.bases[1].name, message)
end

local function same_keys(a, b)
	return a.revision == b.revision and a.keys.count == b.keys.count and a.keys.sum == b.keys.sum
end

---(waits) Rebuilds the snapshot and compares it. Returns what was done, or false and why that is not possible.
---
---Trailing entries that change nothing are not stored, so the archive may end before the snapshot's index for good. If
---it has the snapshot's revision, only leases, users and roles can still be missing.
---@param test RestoreTest
---@return string|false|nil, string?
local function compare(test)
	local series, earlier = series_of(test)
	if not series then return false, "it is not part of a WAL archive" end
	if not earlier[1] then return false, "the WAL archive has no earlier backup to rebuild it from" end
	local function complete(tip) return tip.last >= test.index end
	if not await_archive(test, function(tip) return complete(tip) or tip.revision >= test.summary.revision end) then
		return false, "the WAL archive does not reach it"
	end
	series = assert(series_of(test))
	local index = math.min(test.index, series.tip.last)
	local bases = bases_before(test, index)
	if not bases[1] then return false, "the WAL archive has no entries between an earlier backup and this one" end
	local point = { backup = test.backup, series = series, bases = bases, target = { index = index } }
	local rebuilt, message = rebuild(test, point)
	if not rebuilt then return nil, message end
	local difference = contents.difference(test.summary, rebuilt)
	if not difference then return "rebuilt from an earlier backup and the WAL archive, with equal contents" end
	if index == test.index or not same_keys(test.summary, rebuilt) then
		return nil, ("it is not equal to its rebuild from an earlier backup and the WAL archive, so one of them is wrong: %s")
			:format(difference)
	end
	if await_archive(test, complete) then return compare(test) end
	return false, "the WAL archive does not reach its last changes of leases, users or roles"
end

---(waits) Starts etcd on the snapshot.
---@param test RestoreTest
---@return true?, string?
local function start_etcd(test, file, binary)
	local scratch <close>, message = scratch_etcd.start(file, test.dir .. "/etcd", binary,
		etcd_version.environment(test.run.policy))
	local revision
	if scratch then revision, message = scratch:revision() end
	if not scratch or not revision then return nil, message end
	if revision ~= test.summary.revision then
		return nil, ("etcd starts on it at revision %d instead of %d"):format(revision, test.summary.revision)
	end
	local finished
	finished, message = scratch:finish()
	return finished and true, message
end

---(waits) Downloads the snapshot, checks its integrity, and notes what it holds. Returns the file.
---@param test RestoreTest
---@return string?, string?
local function inspect(test, version)
	local backup, live = test.backup, test.run.place.database and fs.stat(test.run.place.database)
	local from, message = source.stored(test.settings, backup)
	if not from then return nil, message end
	if from.encrypted and not from.decrypt then
		return nil, "it is encrypted; set the policy key backup.decrypt to the command that decrypts it"
	end
	local ok, staged
	ok, message = test_directory.check_space(test.dir, math.max(from.size, live and live.size or 0))
	if ok then ok, message = restore.check_versions(from.metadata.version, version) end
	if ok then staged, message = restore.stage(from, test.dir) end
	if not staged then return nil, message end
	if staged.corrupt then return nil, "it contains a CORRUPT alarm" end
	local size = assert(fs.stat(staged.file)).size
	ok, message = test_directory.check_space(test.dir, size, size)
	if ok then ok, message = scratch_etcd.verify(staged.file) end
	if ok then test.summary, message = contents.summarize(staged.file) end
	if not test.summary then return nil, message end
	if test.summary.revision < backup.revision then
		return nil, ("it has revision %d, but was taken at revision %d"):format(test.summary.revision, backup.revision)
	end
	test.index = math.max(database.applied(staged.file) or 0, backup.meta.archive and backup.meta.archive.index or 0)
	return staged.file
end

---(waits) Reads the entries that `restore latest` would replay. Returns the last index, or false if there are none.
---@param test RestoreTest
---@return integer|false|nil, string?
local function read_later_entries(test)
	local newest = choice.last_good(test.history, test.backup.cluster_id)
	if not newest or newest.name ~= test.backup.name then return false end
	local point, message = points.latest(test.settings.to, test.history, newest)
	if not point then return point, message end
	local chunks = reader.new(test.settings, point.series, point.bases[1].meta.archive.index)
	while chunks.index < point.target.index do
		local batch, problem = chunks:next()
		if not batch then return nil, "`restore latest` would fail after it: " .. problem end
		task.sleep(0)
	end
	return point.target.index
end

---@param test RestoreTest
---@return string?, string?
local function perform(test)
	local version, binary = etcd_version.find(test.run)
	if not binary then return nil, "there is no working etcd in PATH, or where the policy key `exec` points" end
	local file, message = inspect(test, version)
	if not file then return nil, message end
	local done, reason = compare(test)
	if done == nil then return nil, reason end
	if not done then
		local ok, problem = start_etcd(test, file, binary)
		if not ok then return nil, problem end
		done = ("restored into a scratch etcd at revision %d; not compared, because %s"):format(test.summary.revision, reason)
	end
	local last, problem = read_later_entries(test)
	if last == nil then return nil, problem end
	return last and ("%s; the archive after it is intact up to index %d"):format(done, last) or done
end

---(waits) Returns a phrase that says which test the backup has passed.
---@param run Run
---@param history History
---@param backup Stored  a complete one
---@return string?, string?, Code?  "conflict" if another test is running on this node
function restore_test.run(run, history, backup)
	local settings = assert(run.policy.backup)
	local delay = settings.continuous and settings.continuous + ARCHIVE_DELAY or 0
	local test = { run = run, settings = settings, history = history, backup = backup, cache = {},
		deadline = task.now() + math.min(delay, backup.at + delay - task.time()) }
	local done, message, code = test_directory.use(run.policy, function(dir)
		if history.unreadable then return nil, history.unreadable end
		log.info(("testing a restore of backup %s"):format(backup.name))
		test.dir = dir
		return perform(test)
	end)
	if done then return done end
	return nil, ("the restore test of backup %s failed: %s"):format(backup.name, message), code
end

return restore_test

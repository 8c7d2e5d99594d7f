-- The archive runs through store outages and wrong clocks. Every time that etcd-bootstrap then lists or restores is
-- compared with the writer's own log.
--
-- Invariant: `--to-time` gives no later write. It lacks no earlier one, except for a time during a fault, and then it
-- warns. It refuses only such a time, and never a listed one.
--
-- A coordinator's clock is wrong by more than a run lasts: nothing in the store could reveal a small, steady error.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local base64 = require "core.crypto".base64
local database = require "etcd.storage.database"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local session = require "tools.chaos.archive.session"
local task = require "core.task"
local world = require "spec.integration.world"
local writer_log = require "tools.chaos.archive.writer_log"

local times = {}

local NODES, OPERATOR = "n1 n2 n3", "operator" -- the operator's clock is right, and its store is up
local ACCURACY = 5 -- seconds of writes that may be missing: 3 s without a mark, and the time of a request
local FAULT_LENGTH = ACCURACY + 3
local BALLAST, BALLAST_COUNT = base64(("x"):rep(1 << 20)), 20 -- more than the archiver holds in memory
local ETCD_SETTINGS = '{ ETCD_HEARTBEAT_INTERVAL = "50", ETCD_ELECTION_TIMEOUT = "500", ETCD_LOG_LEVEL = "error" }'
local BACKUP = '{ to = directory { path = %q }, continuous = 1, compress = "zstd" }'

---@class TimesTrial
---@field site ChaosSite
---@field world table
---@field root ArchiveSession
---@field log WriterLog
---@field samples {time: number, during: string, promised: boolean?}[]

local function pick(list) return list[math.random(#list)] end

local function set_clock(w, name, offset)
	world.write(w:machine(name).dir .. "/clock", offset .. "\n")
end

local function start(trial, name)
	kept.keep(trial.world, name, { backup = BACKUP:format(trial.site.share:path(name)) })
end

local function coordinator(trial)
	return kept.keeper(trial.world, NODES)
end

-- Lets the writer work, and picks a time of that period for a restore.
local function work(trial, seconds, during, promised)
	local began = task.time()
	trial.log:work(seconds)
	local time = began + seconds * (0.7 + 0.3 * math.random())
	table.insert(trial.samples, { time = time, during = during, promised = promised })
end

local function catch_up(trial)
	archived.await(trial.world, nil, trial.log:acknowledged(task.time()))
end

local function outage(trial, state, backlog)
	for name in NODES:gmatch "%S+" do trial.site.share:set(name, state) end
	for _ = 1, backlog and BALLAST_COUNT or 0 do trial.root:must("kv/put", { key = base64 "ballast", value = BALLAST }) end
	work(trial, FAULT_LENGTH, ("the store was %s%s"):format(state, backlog and ", with a backlog" or ""))
	for _ = 1, backlog and BALLAST_COUNT or 0 do trial.root:must("kv/put", { key = base64 "ballast", value = BALLAST }) end
	trial.site.share:heal()
end

local function snapshot(trial, offset)
	local w, name = trial.world, pick(kept.others(NODES, coordinator(trial)))
	work(trial, 3, "a snapshot was about to be dated " .. offset)
	set_clock(w, name, offset)
	world.wait(function()
		local run = w:beside(name, "backup")
		return run:exit() == 0, run:log()
	end, 20, "a backup succeeds")
	set_clock(w, name, "+0")
end

local function clock_step(trial, offset, reboot)
	local w, name = trial.world, coordinator(trial)
	if reboot then trial.site:kill(NODES) end
	for node in (reboot and NODES or name):gmatch "%S+" do
		set_clock(w, node, offset)
		if reboot then start(trial, node) end
	end
	if reboot then coordinator(trial) end
	work(trial, FAULT_LENGTH, ("the coordinator's clock was at %s%s"):format(offset, reboot and " after a reboot" or ""))
	for node in NODES:gmatch "%S+" do set_clock(w, node, "+0") end
end

-- A short seed has the first three.
local FAULTS = {
	function(trial) outage(trial, "down", true) end,
	function(trial) snapshot(trial, pick { "-20", "-2h" }) end,
	function(trial) clock_step(trial, pick { "+2d", "-2d" }, true) end,
	function(trial) outage(trial, "hung", math.random(2) == 1) end,
	function(trial) clock_step(trial, pick { "+2h", "-2h" }) end,
	function(trial) snapshot(trial, pick { "+20", "+2d" }) end,
	function(trial)
		if not trial.site.network.private then return outage(trial, "down") end
		trial.site:partition(coordinator(trial))
		work(trial, FAULT_LENGTH, "the coordinator was cut off")
		trial.site:heal()
	end,
	function(trial)
		local name = coordinator(trial)
		trial.site:kill(name)
		work(trial, FAULT_LENGTH, "the coordinator was down")
		start(trial, name)
	end,
}

---Returns a time as --to-time takes it.
---@param time number
---@return string
function times.format(time)
	return os.date("!%Y-%m-%dT%H:%M:%S", math.floor(time)) .. (".%06dZ"):format(math.floor(time % 1 * 1e6))
end

local function is_listed(ranges, time)
	for _, range in ipairs(ranges) do
		if range.from.time <= time and time <= range.to.time then return true end
	end
	return false
end

---Returns "exact", "warned" or "refused", and what is wrong with that.
---@param trial TimesTrial
---@return string, string?
local function export(trial, sample, ranges)
	local path = trial.world.root .. "/export.db"
	local run = trial.world:beside(OPERATOR, "backup", { "--export", path, "--to-time", times.format(sample.time) })
	if run:exit() ~= 0 then
		local due = sample.promised or is_listed(ranges, sample.time)
		return "refused", due and "is refused, although it is listed or nothing was failing: " .. run:log() or nil
	end
	local revision, later = assert(database.revision(path)), trial.log:first_after(sample.time)
	local least, warned = trial.log:acknowledged(sample.time - ACCURACY), run:log():find ": warn: "
	assert(fs.remove(path))
	local wrong = later and revision >= later.revision and ("revision %d was written later"):format(later.revision)
		or revision < least and (sample.promised or not warned)
			and ("revision %d was acknowledged %d s earlier"):format(least, ACCURACY)
	return warned and "warned" or "exact",
		wrong and ("gives revision %d, but %s: %s"):format(revision, wrong, run:log()) or nil
end

-- Without its newest files, the archive is as an earlier disaster would have left it.
local function check_listed_ends(trial, violations)
	local files, last = archived.files(trial.world), trial.log.writes[#trial.log.writes]
	for i = #files, 2, -1 do
		assert(fs.remove(trial.site.share.directory .. "/" .. files[i].name))
		for _, range in ipairs(archived.ranges(trial.world, OPERATOR)) do
			local least = range.to.time <= last.sent + ACCURACY and trial.log:acknowledged(range.to.time - ACCURACY) or 0
			if range.to.revision < least then
				return table.insert(violations, ("--list ends a range at %s with revision %d, but %d was acknowledged %d s earlier")
					:format(times.format(range.to.time), range.to.revision, least, ACCURACY))
			end
		end
	end
end

---@param trial TimesTrial
local function check(trial)
	local ranges, violations, counts = archived.ranges(trial.world, OPERATOR), {}, { exact = 0, warned = 0, refused = 0 }
	for _, sample in ipairs(trial.samples) do
		local outcome, violation = export(trial, sample, ranges)
		counts[outcome] = counts[outcome] + 1
		violations[#violations + 1] = violation
			and ("--to-time %s, when %s, %s"):format(times.format(sample.time), sample.during, violation)
	end
	check_listed_ends(trial, violations)
	assert(not violations[1], table.concat(violations, "\n"))
	print(("  of %d times, %d were restored exactly, %d with a warning, and %d were refused"):format(#trial.samples,
		counts.exact, counts.warned, counts.refused))
end

local function boot(site)
	local w, urls = site.world, {}
	w.etcd, w.policy.backup = { probe_timeout = "1", extra = ETCD_SETTINGS }, BACKUP:format(site.share.directory)
	world.succeed("ln", "-s", site.share.directory, w.root .. "/store")
	w:list { "n1", "n2", "n3" }
	local trial = { site = site, world = w, root = session.new(urls), samples = {} }
	for name in NODES:gmatch "%S+" do
		set_clock(w, name, "+0")
		w:machine(name).env = { LD_PRELOAD = "/usr/$LIB/faketime/libfaketime.so.1", NO_FAKE_STAT = "1",
			FAKETIME_TIMESTAMP_FILE = w:machine(name).dir .. "/clock", FAKETIME_NO_CACHE = "1",
			FAKETIME_DONT_FAKE_MONOTONIC = "1" }
		table.insert(urls, w:client(name))
		start(trial, name)
	end
	w:converge(NODES)
	archived.await_base(w, coordinator(trial))
	return trial
end

-- libfaketime leaves these behind if a process is killed.
local function remove_shared_memory(w)
	for _, run in ipairs(w.runs) do
		fs.remove("/dev/shm/faketime_shm_" .. run.pid)
		fs.remove("/dev/shm/sem.faketime_sem_" .. run.pid)
	end
end

---(waits) Raises an error if the invariant is violated.
---@param site ChaosSite
---@param steps integer  the number of faults
function times.play(site, steps)
	local _ <close> = setmetatable({}, { __close = function() remove_shared_memory(site.world) end })
	local trial, faults = boot(site), {}
	for i = 1, steps do table.insert(faults, math.random(i), FAULTS[(i - 1) % #FAULTS + 1]) end
	do
		local log <close> = writer_log.start(trial.root)
		trial.log = log
		work(trial, 4, "nothing had failed yet", true)
		log:work(1)
		catch_up(trial)
		for _, fault in ipairs(faults) do
			fault(trial)
			catch_up(trial)
			work(trial, 3, "a fault had just ended", true)
		end
		log:work(2)
		catch_up(trial)
	end
	site:kill(NODES)
	check(trial)
end

return times

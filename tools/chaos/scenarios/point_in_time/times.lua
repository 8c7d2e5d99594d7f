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
local lists = require "tools.chaos.lists"
local session = require "tools.chaos.archive.session"
local source = require "tools.chaos.scenarios.point_in_time.source"
local task = require "core.task"
local world = require "spec.integration.world"

local times = {}

local NODES, OPERATOR = "n1 n2 n3", "operator" -- the operator's clock is right, and its store is up
local ACCURACY = 5 -- seconds of writes that may be missing: 3 s without a mark, and the time of a request
local WRITE_PAUSE = 0.1 -- seconds
local FAULT_LENGTH = ACCURACY + 3
local BALLAST, BALLAST_COUNT = base64(("x"):rep(1 << 20)), 20 -- more than the archiver holds in memory
local ETCD_SETTINGS = '{ ETCD_HEARTBEAT_INTERVAL = "50", ETCD_ELECTION_TIMEOUT = "500", ETCD_LOG_LEVEL = "error" }'
local BACKUP = '{ to = directory { path = %q }, continuous = 1, compress = "zstd" }'

---@class TimesTrial: ChaosTrial
---@field root ArchiveSession
---@field faults table[]
---@field samples {time: number, during: string, promised: boolean?}[]

local pick = lists.pick

local function coordinator(trial)
	return kept.keeper(trial.world, NODES)
end

-- Returns the acknowledged writes so far, with the true times at which they were sent and acknowledged.
local function writes(trial)
	local list, offset = {}, task.time() - task.now()
	for _, write in pairs(trial.writer.acked) do
		table.insert(list, { sent = write.begun + offset, acknowledged = write.at + offset, revision = write.revision })
	end
	table.sort(list, function(a, b) return a.revision < b.revision end)
	return list
end

-- Returns the first write that was sent after a time.
local function first_after(trial, time)
	return lists.filter(writes(trial), function(write) return write.sent > time end)[1]
end

-- Returns the highest revision that was acknowledged by a time.
local function acknowledged(trial, time)
	local last = table.remove(lists.filter(writes(trial), function(write) return write.acknowledged <= time end))
	return last and last.revision or 0
end

local function write_for(trial, seconds)
	local target = task.time() + seconds
	world.wait(function() return first_after(trial, target) end, 30, "writes go on", 0.1)
end

-- Lets the writer work, and picks a time of that period for a restore.
local function work(trial, seconds, during, promised)
	local began = task.time()
	write_for(trial, seconds)
	local time = began + seconds * (0.7 + 0.3 * math.random())
	table.insert(trial.samples, { time = time, during = during, promised = promised })
end

local function catch_up(trial)
	archived.await(trial.world, nil, acknowledged(trial, task.time()))
end

local function outage(trial, state, backlog)
	trial.fleet:set_store(NODES, state)
	for _ = 1, backlog and BALLAST_COUNT or 0 do trial.root:must("kv/put", { key = base64 "ballast", value = BALLAST }) end
	work(trial, FAULT_LENGTH, ("the store was %s%s"):format(state, backlog and ", with a backlog" or ""))
	for _ = 1, backlog and BALLAST_COUNT or 0 do trial.root:must("kv/put", { key = base64 "ballast", value = BALLAST }) end
	trial.fleet:set_store(NODES, "up")
end

local function snapshot(trial, offset)
	local name = pick(kept.others(NODES, coordinator(trial)))
	work(trial, 3, "a snapshot was about to be dated " .. offset)
	trial.fleet:set_clock(name, offset)
	source.back_up(trial.world, name)
	trial.fleet:set_clock(name, nil)
end

local function clock_step(trial, offset, reboot)
	local name = coordinator(trial)
	if reboot then trial.fleet:power_off(NODES) end
	trial.fleet:set_clock(reboot and NODES or name, offset)
	if reboot then trial.fleet:start(NODES) end
	if reboot then coordinator(trial) end
	work(trial, FAULT_LENGTH, ("the coordinator's clock was at %s%s"):format(offset, reboot and " after a reboot" or ""))
	trial.fleet:set_clock(NODES, nil)
end

local function cut_off(trial)
	if not trial.fleet.network.private then return outage(trial, "down") end
	trial.fleet:partition(coordinator(trial))
	work(trial, FAULT_LENGTH, "the coordinator was cut off")
	trial.fleet:heal()
end

local function power_off(trial)
	local name = coordinator(trial)
	trial.fleet:power_off(name)
	work(trial, FAULT_LENGTH, "the coordinator was down")
	trial.fleet:start(name)
end

-- A short seed has the first three.
local FAULTS = {
	{ "the store is down", function(trial) outage(trial, "down", true) end },
	{ "a backdated snapshot", function(trial) snapshot(trial, pick { "-20", "-2h" }) end },
	{ "a reboot with wrong clocks", function(trial) clock_step(trial, pick { "+2d", "-2d" }, true) end },
	{ "the store hangs", function(trial) outage(trial, "hung", math.random(2) == 1) end },
	{ "the coordinator's clock jumps", function(trial) clock_step(trial, pick { "+2h", "-2h" }) end },
	{ "a postdated snapshot", function(trial) snapshot(trial, pick { "+20", "+2d" }) end },
	{ "the coordinator is cut off", cut_off },
	{ "the coordinator is down", power_off },
}

---Returns a time as --to-time takes it.
---@param time number
---@return string
function times.format(time)
	return os.date("!%Y-%m-%dT%H:%M:%S", math.floor(time)) .. (".%06dZ"):format(math.floor(time % 1 * 1e6))
end

local function is_listed(ranges, time)
	return lists.any(ranges, function(range) return range.from.time <= time and time <= range.to.time end)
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
	local revision, later = assert(database.revision(path)), first_after(trial, sample.time)
	local least, warned = acknowledged(trial, sample.time - ACCURACY), run:log():find ": warn: "
	assert(fs.remove(path))
	local wrong = later and revision >= later.revision and ("revision %d was written later"):format(later.revision)
		or revision < least and (sample.promised or not warned)
			and ("revision %d was acknowledged %d s earlier"):format(least, ACCURACY)
	return warned and "warned" or "exact",
		wrong and ("gives revision %d, but %s: %s"):format(revision, wrong, run:log()) or nil
end

-- Without its newest files, the archive is as an earlier disaster would have left it.
local function check_listed_ends(trial, violations)
	local files, last = archived.files(trial.world), table.remove(writes(trial))
	for i = #files, 2, -1 do
		assert(fs.remove(trial.fleet.share.directory .. "/" .. files[i].name))
		for _, range in ipairs(archived.ranges(trial.world, OPERATOR)) do
			local least = range.to.time <= last.sent + ACCURACY and acknowledged(trial, range.to.time - ACCURACY) or 0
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
	for outcome, count in pairs(counts) do trial:count("restores to a time", outcome, count) end
end

---(waits) Bootstraps the cluster and starts the writer.
---@param trial TimesTrial
function times.start(trial)
	local w, store, urls = trial.world, trial.fleet.share.directory, trial.fleet:clients(NODES)
	w.etcd, w.policy.backup = { probe_timeout = "1", extra = ETCD_SETTINGS }, BACKUP:format(store)
	world.succeed("ln", "-s", store, w.root .. "/store")
	w:list { "n1", "n2", "n3" }
	for name in NODES:gmatch "%S+" do
		trial.fleet:make_clock_adjustable(trial.fleet:node(name))
		source.supervise(trial.fleet, name, { backup = BACKUP:format(trial.fleet.share:path(name)) })
	end
	w:converge(NODES)
	archived.await_base(w, coordinator(trial))
	trial.faults, trial.root, trial.samples = lists.shuffled(FAULTS, trial.steps), session.new(urls), {}
	trial:start_writer(function() return urls end, WRITE_PAUSE)
	work(trial, 4, "nothing had failed yet", true)
	write_for(trial, 1)
	catch_up(trial)
end

---@param trial TimesTrial
---@param fault fun(trial: TimesTrial)
function times.play(trial, fault)
	fault(trial)
	catch_up(trial)
	work(trial, 3, "a fault had just ended", true)
end

---(waits) Raises an error if the invariant is violated.
---@param trial TimesTrial
function times.finish(trial)
	write_for(trial, 2)
	catch_up(trial)
	trial.writer:stop()
	trial.fleet:power_off(NODES)
	check(trial)
end

return times

-- restore_test.lua - backup.test_restore: the coordinator tests the newest backup, and every node reports the result.
--
-- The schedule and the result are in a key in etcd, so they outlast restarts and changes of coordinator. A test is
-- recorded before it starts, and continues if its node stops being the coordinator.
-- SPDX-License-Identifier: MIT
local catalog = require "history.catalog"
local choice = require "history.timelines.choice"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local json = require "core.json"
local lease = require "etcd.lease"
local log = require "core.log"
local origin = require "standing.origin"
local selection = require "history.points.selection"
local standing = require "standing.standing"
local task = require "util.task"
local test_directory = require "restore.test_directory"
local tester = require "restore.restore_test"
local worker = require "supervisor.worker"

---@class RestoreTestRecord  The value of the key. Times are Unix times.
---@field cluster_id string  a restored cluster inherits the key of another
---@field started integer?  of a test that has not finished
---@field finished integer?  of the last test that has, like the following fields
---@field ok boolean?
---@field message string?

---@class RestoreTestJob : Job
---@field private testing Worker  outlives a reload, or frequent reloads would never let it finish
---@field private record RestoreTestRecord?  nil until the key has been read, and if no tests are wanted
---@field private unsaved RestoreTestRecord?  a result that is not in etcd yet
---@field private tested boolean?  this node has started a test with its present policy
---@field private error string?  why the key cannot be read or written
local restore_test = job.class(function()
	return { testing = worker.new "restore test" }
end)
function restore_test.needs_policy(policy) return policy.backup and policy.backup.test_restore end

local KEY = "restore-test" -- below keep.prefix
local RETRY = 3600 -- seconds after a test that failed or was interrupted
local TIMEOUT = 6 * 3600 -- seconds
local CLOCK_SKEW = 300 -- seconds tolerated between nodes
local MESSAGE_LIMIT = 2000 -- bytes

-- A date in the future would postpone the next test, and hide that it is overdue.
local function past(time)
	return math.type(time) == "integer" and time >= 0 and time <= task.time() + CLOCK_SKEW and time or nil
end

-- Any etcd client can write the key, and its text reaches the status page.
local function parse(value, cluster_id)
	local record = { cluster_id = cluster_id }
	if not value or value.cluster_id ~= cluster_id then return record end
	record.started = past(value.started)
	if past(value.finished) and type(value.message) == "string" then
		record.finished, record.ok = value.finished, value.ok == true
		record.message = value.message:sub(1, MESSAGE_LIMIT):gsub("[^ -~]", "?")
	end
	return record
end

-- A new policy may have removed the cause of a failure.
local function is_due(record, interval, tested)
	if record.ok == false and not record.started and not tested then return true end
	local last = record.started or record.finished
	return not last or task.time() >= last + (record.ok and not record.started and interval or math.min(interval, RETRY))
end

---@return boolean? ok, string message  ok is nil if the test could not start
local function test_latest(run, cluster_id)
	local store, failed, problem = run.policy.backup.to, nil, nil
	for _ = 1, 2 do -- a new backup may expire the files of a test that is running
		local history, message = catalog.read(store, { records = origin.records(run.state) })
		local backup
		if history then backup, message = selection.latest(store, history, { clusters = { cluster_id } }) end
		if not history or not backup then return false, "`restore latest` would fail: " .. message end
		local newest = choice.last_good(history, cluster_id) or backup
		if newest.name == failed then break end
		local done, code
		done, problem, code = tester.run(run, history, backup)
		if done then return true, ("backup %s: %s"):format(backup.name, done) end
		if code == "conflict" then return nil, tostring(problem) end
		failed = newest.name
	end
	return false, tostring(problem)
end

---@private
function restore_test:test(cluster_id)
	local ok, message, code = task.within(TIMEOUT, test_latest, self.services.run, cluster_id)
	if code then ok, message = false, "the restore test failed: " .. message end
	if ok == nil then return log.info "the restore test is postponed, because another one is running on this node" end
	if ok then log.info("the restore test passed for " .. message) else log.warn(message) end
	self.unsaved = parse({ cluster_id = cluster_id, finished = math.floor(task.time()), ok = ok, message = message },
		cluster_id)
	self.record = self.unsaved
end

---(waits) Records a test and starts it. The worker does both: a reload cancels the step, and a test that was recorded
---but not started would wait for RETRY.
---@private
---@param via Via
---@param key string
---@param record RestoreTestRecord
---@return boolean, string?  false if the write failed
function restore_test:begin(via, key, record)
	local written, held, problem = task.event(), false, nil ---@type Event, boolean?, string?
	self.testing:start(function()
		do
			local _ <close> = setmetatable({}, { __close = function() written:set() end })
			held, problem = lease.write(self.services.coordinator.seat, via, key, record)
		end
		if not held then return end
		self.tested = true
		self:test(record.cluster_id)
	end)
	written:wait()
	return held ~= nil, problem
end

---Saves this node's result, reads the key, and starts a test if one is due.
---@private
---@return any, string?
function restore_test:advance(f, interval)
	local services, id = self.services, etcd.hex(f.cluster.id)
	local via, key = gateway.via(services.run, f.cluster), lease.key(services.policy.keep, KEY)
	local unsaved, seat = self.unsaved, services.coordinator.seat
	if unsaved then
		local ok, message = gateway.call(via, "/kv/put", { key = key, value = crypto.base64(json.encode(unsaved)) })
		if not ok then return nil, message end
		self.unsaved = nil
	end
	local value, message = lease.read(via, key)
	if value == nil then return nil, message end
	if self.unsaved then return true end -- the test has just finished
	local record = parse(value, id)
	self.record = record
	local may_test = not self.testing.task and seat.backup and services.coordinator:held()
	if not may_test or not is_due(record, interval, self.tested) then return true end
	record.started = math.floor(task.time())
	return self:begin(via, key, record)
end

function restore_test:step(f)
	local services = self.services
	test_directory.sweep(services.policy.state_dir)
	local interval = services.policy.backup and services.policy.backup.test_restore
	if not interval or not f.cluster or standing.current().read_only then return end
	local ok, message = self:advance(f, interval)
	self.error = not ok and message or nil
	if self.once("key", self.error) then log.warn("cannot schedule the restore test through etcd: " .. message) end
end

function restore_test:stop()
	self.testing:cancel()
end

function restore_test:reload(previous)
	local old, new = previous.backup, self.services.policy.backup
	self.tested = false
	if old and new and new.test_restore and old.to.what == new.to.what then return end
	self.testing:cancel()
	self.record, self.unsaved, self.error = nil, nil, nil
end

function restore_test:report()
	local record, settings, running = self.record or {}, self.services.policy.backup, self.testing.task ~= nil
	local message = record.ok == false and record.message or self.testing.error
	return {
		condition = message and "failed" or running and "running" or self.error and "waiting" or "ok", error = message,
		detail = running and "testing a restore of the newest backup" or self.error,
		since = running and record.started or nil,
		advice = message and "fix that, then check with `etcd-bootstrap backup --verify latest --replay`. A reload of the "
			.. "coordinator repeats the test",
		summary = self.record and "Last restore test: " .. (not record.finished and "none" or ("%s, %s"):format(
			os.date("!%Y-%m-%d %H:%M:%S UTC", record.finished), record.ok and record.message or "failed")),
		metrics = {
			{ "restore_test_success", "gauge", "1 if the cluster's last restore test passed, 0 if it failed.",
				record.finished and (record.ok and 1 or 0) },
			{ "restore_test_timestamp_seconds", "gauge", "Unix time at which the last restore test ended; 0 before the first.",
				self.record and (record.finished or 0) },
			{ "restore_test_interval_seconds", "gauge", "The policy key backup.test_restore.",
				self.record and settings and settings.test_restore },
		},
	}
end

return restore_test

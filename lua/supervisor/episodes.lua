-- Records what counts towards the alerts of examples/alerts.yaml, and may be no listed problem: recent events, and
-- since when a condition has held. diagnose/checks/alerts.lua judges the record. It is saved with the supervisor's
-- report, because an alert outlasts a restart of the supervisor. Pure.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local clean = require "report.plan".clean
local tables = require "util.tables"

---@class Episode  One event, a run of repeated events, or a condition. Times are Unix times.
---@field alert string  the name of the alert to which it counts
---@field subject string?  of a run of events
---@field since integer
---@field last integer  when it was last seen, to within RESOLUTION
---@field detail string
---@field ongoing boolean?  it is a condition that held in the last report

---@class Episodes
---@field private list Episode[]  oldest first
local episodes = {}
episodes.__index = episodes

episodes.LIMIT = 10 -- entries for each alert
episodes.RESOLUTION = 60 -- seconds; each change of the record costs an fsync
episodes.RUN_GAP = 1800 -- seconds without a repetition that end a run of events: the window of EtcdChangeRefused
local KEPT = 3600 + episodes.RESOLUTION -- seconds: the longest window of an alert
local UNKNOWN_GAP = 300 -- seconds for which a condition survives being unknown, as during a restart
local ARCHIVE_MARGIN = 60 -- seconds, as in EtcdArchiveBehind
local MAX_LENGTH = 500 -- bytes

---@return number?
local function gauge(r, job, name)
	for _, metric in ipairs(assert(tables.find(r.jobs, "name", job)).metrics or {}) do
		if metric[1] == name then return metric[4] or nil end
	end
end

---Each returns a description if the alert's expression holds on this node, false if not, and nil if that is unknown.
---@type table<string, fun(r: SupervisorReport, now: integer): string|false|nil>
local CONDITIONS = {
	EtcdNotServing = function(r)
		if r.state ~= "boot" or r.unready then return r.state ~= "run" and "the supervisor's etcd is not a healthy voter" end
		return r.history.turn.plan.action ~= "standby"
			and "an etcd that the supervisor did not start is using this node's data directory or ports"
	end,
	EtcdHouseNotKept = function(r)
		if not r.running_since then return nil end
		return not (r.coordinator.held or r.coordinator.holder)
			and "no supervisor is known to be the coordinator, so failed members are not removed"
			.. (r.policy.keep.house and "" or ". This node's policy sets keep.house = false")
	end,
	EtcdNotRegistered = function(r)
		local job = assert(tables.find(r.jobs, "name", "registration"))
		local failure = tables.filter(job.status or {}, function(result) return not result.ok end)[1]
		if not failure then return false end
		return (job.condition == "ok" and "this node no longer updates the registrations, and its last update failed: "
			or "this node cannot update a registration: ") .. ("%s: %s"):format(failure.what, failure.why)
	end,
	EtcdCertificateNotRenewed = function(r)
		local reason = r.operations.certificate.waiting
		return reason and "this node's certificate is due for renewal, but that waits: " .. reason or false
	end,
	EtcdArchiveBehind = function(r)
		local lag, interval = gauge(r, "archive", "archive_lag_seconds"), gauge(r, "archive", "archive_interval_seconds")
		return lag and interval and lag > interval + ARCHIVE_MARGIN
			and "the WAL archive is more than a minute behind its schedule, so a restore would lose the newest writes"
	end,
	EtcdArchiveStopped = function(r)
		if not gauge(r, "archive", "archive_interval_seconds") then return nil end
		local no_other = r.coordinator.held or not r.coordinator.holder
		local alarm = r.history.facts.cluster and r.history.facts.cluster.alarms[1] -- a node may archive without the lease
		return no_other and not alarm and not gauge(r, "archive", "archive_lag_seconds")
			and "backup.continuous is set, but no node is known to archive the WAL"
	end,
	EtcdRestoreTestOverdue = function(r, now)
		local finished = gauge(r, "restore_test", "restore_test_timestamp_seconds")
		local interval = gauge(r, "restore_test", "restore_test_interval_seconds")
		return finished and interval and now - finished > interval
			and "no restore test has finished within backup.test_restore"
	end,
}

---Returns whether a decoded value is a Unix time that can be formatted.
---@param value any
---@return boolean
function episodes.is_time(value)
	return math.type(value) == "integer" and value >> 37 == 0
end

---Returns the valid entries of a decoded list, which any release may have written.
---@param list any
---@return Episode[]
function episodes.parse(list)
	local valid = json.list {} --[[@as Episode[] ]]
	for _, one in ipairs(type(list) == "table" and list or {}) do
		if type(one) == "table" and type(one.alert) == "string" and type(one.detail) == "string"
			and episodes.is_time(one.since) and episodes.is_time(one.last) then
			table.insert(valid, { alert = one.alert, subject = type(one.subject) == "string" and one.subject or nil,
				since = one.since, last = one.last, detail = one.detail, ongoing = one.ongoing == true or nil })
		end
	end
	return valid
end

---@param saved any  the report that an earlier supervisor has saved
---@return Episodes
function episodes.new(saved)
	local list = episodes.parse(type(saved) == "table" and saved.episodes)
	for _, episode in ipairs(list) do episode.ongoing = nil end
	return setmetatable({ list = list }, episodes)
end

local function touch(episode, detail, now)
	episode.detail = clean(clean(detail):sub(1, MAX_LENGTH)) -- the cut may split a character
	if now >= episode.last + episodes.RESOLUTION then episode.last = now end
end

---@private
function episodes:remove(episode)
	self.list = tables.filter(self.list, function(other) return other ~= episode end)
end

---@private
function episodes:begin(alert, subject, now)
	local same = tables.filter(self.list, function(other) return other.alert == alert end)
	if #same >= episodes.LIMIT then self:remove(same[1]) end
	table.insert(self.list, { alert = alert, subject = subject, since = now, last = now })
	return self.list[#self.list]
end

---Records an event. One with a subject continues that subject's run.
---@param event {alert: string, subject: string?, detail: string}
---@param time number  Unix time
function episodes:add(event, time)
	local now = math.floor(time)
	local run = event.subject and tables.filter(self.list, function(other)
		return other.alert == event.alert and other.subject == event.subject
			and now <= other.last + episodes.RUN_GAP + episodes.RESOLUTION
	end)[1]
	touch(run or self:begin(event.alert, event.subject, now), event.detail, now)
end

---@private
function episodes:track(alert, detail, now)
	local episode = tables.find(self.list, "alert", alert)
	if episode and (detail == false or not episode.ongoing and now > episode.last + UNKNOWN_GAP) then
		self:remove(episode)
		episode = nil
	end
	if detail then
		episode = episode or self:begin(alert, nil, now)
		touch(episode, detail, now)
	end
	if episode then episode.ongoing = detail and true end
end

---Updates the conditions from a report, forgets what has expired, and returns a copy of the record.
---@param r SupervisorReport
---@param time number  Unix time
---@return Episode[]
function episodes:review(r, time)
	local now = math.floor(time)
	self.list = tables.filter(self.list, function(episode) -- a clock that was set back leaves dates in the future
		return episode.last <= now + episodes.RESOLUTION and (episode.ongoing or now <= episode.last + KEPT)
	end)
	for _, alert in ipairs(tables.sorted(CONDITIONS)) do self:track(alert, CONDITIONS[alert](r, now), now) end
	return episodes.parse(self.list)
end

return episodes

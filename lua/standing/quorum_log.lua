-- When this node's cluster had quorum, in STATE_DIR/quorum.json. That tells a cluster that served on beside its
-- successor from one that returns with old data, also after a reboot.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local cluster_file = require "standing.cluster_file"
local private = require "util.private"
local task = require "core.task"

local quorum_log = {}

---@class QuorumPeriod  Unix times between which the cluster had quorum, apart from leader elections.
---@field from integer
---@field to integer
---@field whole boolean?  every voter was seen in it, so none was recovered before it

local FILE = "quorum.json"
local KEPT = 16 -- periods
local ELECTION = 15 -- seconds without quorum that do not end a period; less than a takeover waits for an answer
local SAVE_INTERVAL = 2 -- seconds
local CLOCK_SKEW = 60 -- seconds by which a recorded time may lie in the future

local seen_by = private() -- by State, so that it outlasts a run

---@return QuorumPeriod[]
local function read(state, cluster_id)
	local document, periods = cluster_file.read(state, FILE, cluster_id), {}
	for _, period in ipairs(type(document.periods) == "table" and document.periods or {}) do
		local valid = type(period) == "table" and math.type(period.from) and math.type(period.to)
		periods[#periods + 1] = valid and period or nil
	end
	return periods
end

local function is_whole(f)
	for _, cluster in ipairs(f.clusters) do
		for _, member in ipairs(cluster.id == f.data_dir.cluster_id and clusters.voters(cluster) or {}) do
			if clusters.silent(member, f.probes) then return nil end
		end
	end
	return true
end

---Sets `f.quorum_at` and `f.quorum_lost`.
---@param run Run
---@param f Facts
function quorum_log.recall(run, f)
	local seen, periods = seen_by(run.state), read(run.state, (f.damaged or f.data_dir).cluster_id)
	local last = periods[#periods]
	f.quorum_at = last and last.to <= f.now + CLOCK_SKEW and last.to or nil
	if seen.cluster_id == f.data_dir.cluster_id then
		f.quorum_lost = task.now() - (seen.lost or task.now())
	else
		f.quorum_lost = f.quorum_at and math.max(0, f.now - f.quorum_at)
	end
end

---Records whether this node's cluster has quorum in these facts.
---@param run Run
---@param f Facts
function quorum_log.note(run, f)
	local seen, id = seen_by(run.state), f.data_dir.cluster_id
	if not id or not clusters.works(f, id) then
		seen.lost = seen.lost or task.now()
		return
	end
	local continues = seen.cluster_id == id and task.now() - seen.at <= ELECTION + 2 * run.policy.keep.interval
	seen.cluster_id, seen.at, seen.lost = id, task.now(), nil
	if continues and task.now() < seen.due then return end
	local periods = read(run.state, id)
	local last = periods[#periods]
	if not continues or not last or last.to > f.now then
		-- The pass may have begun before this node was paused, and its time must not bridge that pause.
		last = { from = f.now + math.floor(task.now() - f.clock), to = f.now }
		table.insert(periods, last)
	end
	last.to, last.whole, seen.due = f.now, last.whole or is_whole(f), task.now() + SAVE_INTERVAL
	cluster_file.write(run, FILE, id, { periods = { table.unpack(periods, math.max(1, #periods - KEPT + 1)) } })
end

---Returns whether a cluster had quorum when a successor began.
---@param run Run
---@param cluster_id Id  this node's, which has quorum now
---@param began number?  Unix time; nil for a recovery that left no record
---@return boolean
function quorum_log.held_at(run, cluster_id, began)
	local periods = read(run.state, cluster_id)
	if not began then return periods[1] ~= nil and periods[#periods].whole == true end
	for i, period in ipairs(periods) do
		local current = i == #periods and seen_by(run.state).cluster_id == cluster_id and not seen_by(run.state).lost
		if period.from <= began and began < period.to + (current and SAVE_INTERVAL + 1 or 0) then return true end
	end
	return false
end

return quorum_log

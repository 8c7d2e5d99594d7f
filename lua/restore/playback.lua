-- Feeds archived entries to a scratch etcd, and stops at an index or a revision.
--
-- Invariant: no entry beyond the target is sent, and the revision is checked at a mark in every chunk that has one.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local raft_requests = require "etcd.raft_requests"
local reader = require "backup.archive.reader"

local playback = {}

local WRITES = { put = true, delete = true, txn = true, lease_revoke = true, unknown = true } -- may add one revision

---@param job Replay
local function check_mark(job, mark)
	local revision, message, code = job.scratch:revision()
	if not revision then return nil, message, code end
	if revision == mark.revision then
		job.good = { index = mark.index, revision = revision, time = mark.time / 1000 }
		return true
	end
	message = ("replaying the WAL archive on backup %s gives revision %d at index %d, where the cluster had revision %d")
		:format(job.base.name, revision, mark.index, mark.revision)
	job.mismatch = not job.options.allow_mismatch
	if job.mismatch then return nil, message, "conflict" end
	if not job.warned then log.warn(message) end
	job.warned = true
	return true
end

---Sends the entries up to an index.
---@param job Replay
local function send(job, entries, last)
	local requests = {}
	for _, entry in ipairs(entries) do
		if entry.index > job.index and entry.index <= last then requests[#requests + 1] = entry.data end
	end
	job.index = math.max(job.index, last)
	return job.scratch:send(requests)
end

---An entry adds at most one revision, so sending as many writes as revisions are missing never goes too far.
---@param job Replay
---@param limit integer  the last index to send
---@return boolean? reached, string?, Code?
local function approach(job, batch, wanted, limit)
	local position = 1
	while true do
		local revision, message, code = job.scratch:revision()
		if not revision then return nil, message, code end
		if revision >= wanted or job.index >= limit then return revision >= wanted end
		local missing, last = wanted - revision, limit
		while missing > 0 and batch.entries[position] and batch.entries[position].index <= limit do
			local entry = batch.entries[position]
			if entry.index > job.index and WRITES[raft_requests.kind(entry.data)] then missing = missing - 1 end
			position, last = position + 1, missing == 0 and entry.index or last
		end
		local ok
		ok, message, code = send(job, batch.entries, last)
		if not ok then return nil, message, code end
	end
end

---A replay that falls short of the revision must not make up for it with writes that came after it.
---@param job Replay
---@return boolean? reached, string?, Code?
local function reach_revision(job, batch, wanted)
	for _, mark in ipairs(batch.header.marks) do
		if mark.index >= job.index and (mark.revision or 0) >= wanted then
			local reached, message, code = approach(job, batch, wanted, mark.index)
			if reached ~= false then return reached, message, code end
			reached, message, code = check_mark(job, mark)
			if not reached then return nil, message, code end
		end
	end
	return approach(job, batch, wanted, batch.header.last)
end

local function is_before(mark, target)
	if target.revision then return mark.revision ~= nil and mark.revision < target.revision end
	return mark.index <= target.index
end

---Applies a chunk as far as the target allows.
---@param job Replay
---@param batch ArchiveBatch
---@return boolean? reached, string?, Code?
local function apply(job, batch)
	local header, target, last, exact = batch.header, job.point.target, nil, nil
	for _, mark in ipairs(header.marks) do
		if mark.index >= job.index and is_before(mark, target) then last, exact = mark, mark.revision and mark or exact end
	end
	local ok, message, code = true, nil, nil ---@type any, string?, Code?
	if exact then ok, message, code = send(job, batch.entries, exact.index) end
	if exact and ok then ok, message, code = check_mark(job, exact) end
	if not ok then return nil, message, code end
	job.time = last and last.time / 1000 or job.time
	if target.revision then return reach_revision(job, batch, target.revision) end
	ok, message, code = send(job, batch.entries, math.min(target.index, header.last))
	if not ok then return nil, message, code end
	return job.index >= target.index
end

-- etcd 3.4 does not record lease, alarm and failed entries in a snapshot's index, so these may be applied twice. That
-- matters only around an alarm.
local function repeats_alarm(job, batch)
	local position = job.base.meta.archive
	for _, entry in ipairs(position.version == "3.4" and batch.entries or {}) do
		if entry.index > position.index_limit then break end
		if raft_requests.kind(entry.data) == "alarm" then return true end
	end
	return false
end

---(waits) Sends the entries from `job.start` to the target.
---@param job Replay
---@param revision integer  of the snapshot
---@return true?, string?, Code?  "conflict" if another base may do better
function playback.run(job, revision)
	local target, chunks = job.point.target, reader.new(job.settings, job.point.series, job.start)
	local reached = (target.index or math.huge) <= job.start or target.revision == revision ---@type boolean?
	while not reached do
		local batch, message, code = chunks:next()
		if not batch then
			job.good = job.index > job.start and { index = job.index, revision = job.good and job.good.index == job.index
				and job.good.revision or nil, time = job.time } or nil
			return nil, message, code ~= "conflict" and code or "parse"
		end
		job.doubtful = job.strict and repeats_alarm(job, batch)
		if job.doubtful then return nil, ("an alarm changed while backup %s was taken"):format(job.base.name), "conflict" end
		if batch.header.version ~= job.base.meta.archive.version then
			return nil, ("the WAL archive changes to etcd %s at index %d"):format(batch.header.version, batch.header.first),
				"conflict"
		end
		reached, message, code = apply(job, batch)
		if reached == nil then return nil, message, code end
	end
	return true
end

return playback

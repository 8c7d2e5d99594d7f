-- quota_change.lua - keeps a space quota that is too small out of the cluster, and clears NOSPACE once it is corrected.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backend = require "etcd.backend"
local clusters = require "facts.clusters"
local gateway = require "etcd.gateway"
local overrides = require "etcd.overrides"

local quota_change = {}

local STATE_KEY = "exceeded_quota"
local DEFAULT, EMPTY = 2 << 30, 20480 -- bytes: etcd's quota, and its smallest database
local IN_FILE = '\n"?quota%-backend%-bytes"?: *(%-?%d+)'
local FULL = 0.9 -- of the quota

local function limit(bytes)
	return (not bytes or bytes == 0) and DEFAULT or bytes < 0 and math.huge or bytes
end

-- With a configuration file, etcd ignores its flags and variables.
local function quota_of(launch)
	if launch.file then return limit(tonumber(("\n" .. launch.file.text):match(IN_FILE))) end
	return limit(tonumber(overrides.flag(launch.argv, "quota-backend-bytes") or launch.env.ETCD_QUOTA_BACKEND_BYTES or ""))
end

---Returns why a restart would raise NOSPACE, if it lowers the quota to the size of the database.
---@param running Launch
---@param wanted Launch
---@param db_size integer?
---@return string?
function quota_change.refusal(running, wanted, db_size)
	local quota = quota_of(wanted)
	if quota >= quota_of(running) or (db_size or EMPTY) < FULL * quota then return nil end
	return ("the new space quota of %d bytes is too small for the database, so etcd would raise NOSPACE; "
		.. "quota-backend-bytes is in bytes"):format(quota)
end

---(waits) Under NOSPACE, notes a quota that the local member has exceeded. Clears the alarm once that member runs with
---a larger quota and every member has room.
---@param run Run
---@param f Facts
---@param id Id
function quota_change.follow(run, f, id)
	if not f.cluster then return end
	local exceeded = tonumber(run.state:recall(STATE_KEY))
	if not clusters.out_of_space(f.cluster) then
		if exceeded then run.state:remember(STATE_KEY, nil) end
		return
	end
	local via, raised, room = gateway.via(run, f.cluster), false, true
	local metrics = backend.metrics(via)
	for _, member in ipairs(clusters.voters(f.cluster)) do
		local probe = clusters.answered(member, f.probes, "quorum")
		local quota = probe and probe.db_size and (metrics[probe.client_url] or {}).quota
		local full = probe and quota and probe.db_size >= FULL * limit(quota)
		if member.id == id and full then run.state:remember(STATE_KEY, quota) end
		if member.id == id then raised = quota and exceeded and limit(quota) > exceeded or false end
		room = room and not full
	end
	if raised and room and backend.clear_nospace(via) then
		log.info "cleared alarm NOSPACE, because the quota that was exceeded has been raised"
	end
end

return quota_change

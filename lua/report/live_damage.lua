-- Damage to the data of a running etcd, which would show only at its next start: its inspection and its detector.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local clusters = require "facts.clusters"
local etcdctl = require "etcd.etcdctl"
local missing_files = require "etcd.storage.missing_files"
local tables = require "util.tables"

---@class LiveDamage
---@field why string
---@field database_only boolean?  the WAL is complete

local live_damage = {}

-- etcd removes the claim from its WAL directory, and soon exits without that directory. Only the supervisor is sure to
-- share etcd's ETCD_WAL_DIR.
local function may_log_elsewhere(place, f)
	return fs.stat(place.claim) or not f.supervised and not fs.stat(place.wal)
end

---Returns why the running etcd could not start again on its data, or nil. A hung etcd does not respond, and a deleted
---database shows no lock, so any one sign that etcd runs is enough.
---@param place table
---@param f Facts
---@return LiveDamage?
function live_damage.find(place, f)
	local data, why, database_only = f.data_dir, nil, nil
	if not place.path or not (f.supervised or f.me.running or data.locked) then return nil end
	if data.state == "damaged" then
		why = not may_log_elsewhere(place, f) and data.why or nil
	elseif data.state == "member" then
		why, database_only = missing_files.find(place, (clusters.probe_at(f, f.me.peer_urls[1]) or {}).version)
	end
	return why and { why = why, database_only = database_only }
end

local function remedy(damage, f, access)
	if damage.database_only then
		return ("Run `%s`, which writes the database again")
			:format(etcdctl.command(access, { f.me.client_urls[1] }, "defrag"))
	elseif f.data_dir.misconfigured or #clusters.voters(clusters.own(f) or { members = {} }) < 3 then
		return 'Follow "A running member could not restart" in docs/runbooks/damaged-data.md'
	elseif f.cluster and tables.find(f.cluster.alarms, "alarm", "CORRUPT") then
		return "Run `etcd-bootstrap repair` on one node at a time, and first on the node whose data caused the alarm"
	end
	return "Take a backup, then run `etcd-bootstrap repair`, on one node at a time"
end

---@type Detector
function live_damage.detect(s, add)
	local damage, f = s.host.damage, s.facts
	if not damage or not f or s.stale then return end
	if f.supervised and (s.supervisor or {}).state == "boot" then return end -- the facts are those of the last etcd
	add("cannot-restart", "etcd is running, but could not start again: " .. damage.why,
		"do not restart etcd. " .. remedy(damage, f, s.etcdctl))
end

return live_damage

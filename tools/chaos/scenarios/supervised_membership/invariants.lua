-- Beyond the invariants of the membership scenario: only a leaving node retires, every backup that was taken during the
-- faults is intact, and a restored one has all writes that were acknowledged before it.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local faults = require "tools.chaos.scenarios.supervised_membership.faults"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local world = require "spec.integration.world"

local invariants = {}

local TRAILER = 32 -- bytes: etcd ends a snapshot with the SHA-256 of the rest

local function flaw(bytes, metadata)
	if not bytes then return "there is no database" end
	if #bytes ~= metadata.size or crypto.hex(crypto.sha256(bytes)) ~= metadata.sha256 then
		return "it does not match its metadata"
	end
	return crypto.sha256(bytes:sub(1, -TRAILER - 1)) ~= bytes:sub(-TRAILER) and "its own checksum is wrong"
end

local function check_restore(trial, backup)
	local url = trial.fleet:serve_snapshot("restored", backup.path)
	world.wait(function()
		fleet.disarm({}, function(path, body) return cluster.call(url, "/v3/" .. path, body) end) -- a backup keeps alarms
		return cluster.healthy(url)
	end, 30, "the restored etcd is healthy")
	local lost, message = trial.writer:missing(url, backup.revision)
	if not lost then trial:fail("lost", "the restored %s cannot be read: %s", backup.path, message) end
	if lost[1] then trial:fail("lost", "%s lacks %d writes; the first is %s", backup.path, #lost, lost[1]) end
end

local function check_backups(trial)
	local directory, backups = trial.fleet.share.directory .. "/backups/", {}
	for _, file in ipairs(lists.filter(fs.list(directory) or {}, function(name) return name:find "%.json$" end)) do
		local path, metadata = directory .. file:gsub("json$", "db"), json.decode(world.read(directory .. file))
		local problem = flaw(world.read(path), metadata)
		if problem then trial:fail("lost", "the backup %s cannot be restored: %s", path, problem) end
		table.insert(backups, { path = path, revision = metadata.revision })
	end
	trial:count("operations", "backup", #backups)
	if not backups[1] or not proc.run { "etcdutl", "version", timeout = 20 } then return end
	table.sort(backups, function(a, b) return a.revision < b.revision end)
	check_restore(trial, backups[(#backups + 1) // 2])
end

---(waits) Call it when the cluster has converged for the last time.
---@param trial MembershipTrial
function invariants.check(trial)
	for _, node in ipairs(trial.fleet.nodes) do
		if not node.leaving and faults.has_retired(trial, node) then
			trial:fail("ousted", "%s retired although it was not leaving", node.name)
		end
	end
	check_backups(trial)
end

return invariants

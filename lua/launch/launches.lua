-- launches.lua - the record of etcd's launches. Only this file reads and writes its keys in the state directory.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local privilege = require "core.privilege"
local redaction = require "launch.redaction"
local tables = require "util.tables"

---@class Launches
---@field running Launch?  of the last start
---@field exec string[]?  the policy's command line at that start, before a job or a rollback replaced it
---@field exec_author User?  as for a launch
---@field last_good LastGood?  etcd was last healthy with it, on this member's data
---@field confirmed {launch: Launch, version: string?}?  the target of a rollback, if rollbacks are enabled. It follows
---`last_good` only once a restart has passed its checks, and remains when the member is removed for a repair.
---@field rejected {launch: Launch, reason: string}?  etcd does not work with it, so `confirmed` replaces it

local launches = {}

launches.BINARY = "/etcd.previous" -- the copy of a replaced binary, in root_state.directory

local function has_tables(value, ...)
	for _, key in ipairs { ... } do
		if type(value) ~= "table" or type(value[key]) ~= "table" then return false end
	end
	return true
end

-- Returns a valid launch with its author, which stays with it if root stores it under another key.
local function valid(state, launch, author)
	if not has_tables(launch, "env", "programs", "ca") or check.argv(launch.argv) then return nil end
	local binary = state.dir and state.dir .. launches.BINARY
	launch.author = author or launch.author or tables.contains(launch.argv, binary) and privilege.writer(binary) or nil
	return launch
end

---Returns the record, without the parts that are damaged.
---@param state State
---@return Launches
function launches.read(state)
	local record = { running = valid(state, state:recall "launch") }
	record.exec, record.exec_author = state:recall "exec"
	local good, good_author = state:recall "last_good"
	record.last_good = has_tables(good, "instances", "settings", "outputs", "jobs")
		and valid(state, good.launch, good_author) and good or nil
	local fallback, author = state:recall "fallback"
	local outranked = author and record.last_good and not good_author -- by root's own record
	if has_tables(fallback, "good") and not outranked and valid(state, fallback.good, author) then
		record.confirmed = { launch = fallback.good, version = fallback.version }
		record.rejected = valid(state, fallback.rejected, author)
			and { launch = fallback.rejected, reason = tostring(fallback.reason) }
	end
	return record
end

-- Returns a launch with its secrets masked, or nil if JSON cannot hold it.
local function storable(launch)
	return launch and utf8.len(table.concat(launch.argv, " ")) and redaction.launch(launch) or nil
end

---Changes parts of the record, and leaves out their secrets. The caller saves the state.
---@param state State
---@param changes table  fields of Launches; false removes one. `rejected` is always replaced together with `confirmed`.
function launches.update(state, changes)
	local exec, good = storable(changes.exec and { argv = changes.exec, env = {} }), changes.last_good
	if exec then state:remember("exec", not exec.secret and exec.argv or nil) end
	if changes.running ~= nil then state:remember("launch", storable(changes.running)) end
	if good then good.launch = storable(good.launch) end
	if good == false or good and good.launch then state:remember("last_good", good or nil) end
	if changes.confirmed == nil then return end
	local confirmed, rejected = changes.confirmed, changes.rejected or {}
	state:remember("fallback", confirmed and {
		good = redaction.launch(confirmed.launch), version = confirmed.version,
		rejected = rejected.launch and redaction.launch(rejected.launch), reason = rejected.reason,
	} or nil)
end

return launches

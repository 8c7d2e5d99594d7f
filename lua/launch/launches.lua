-- launches.lua - the record of etcd's launches. Only this file reads and writes its keys in the state directory.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local redaction = require "launch.redaction"

---@class Launches
---@field running Launch?  of the last start
---@field exec string[]?  the policy's command line at that start, before a job or a rollback replaced it
---@field last_good LastGood?  etcd was last healthy with it, on this member's data
---@field confirmed {launch: Launch, version: string?}?  the target of a rollback, if rollbacks are enabled. It follows
---`last_good` only once a restart has passed its checks, and remains when the member is removed for a repair.
---@field rejected {launch: Launch, reason: string}?  etcd does not work with it, so `confirmed` replaces it

local launches = {}

local function has_tables(value, ...)
	for _, key in ipairs { ... } do
		if type(value) ~= "table" or type(value[key]) ~= "table" then return false end
	end
	return true
end

local function valid(launch)
	return has_tables(launch, "env", "programs", "ca") and not check.argv(launch.argv) and launch or nil
end

---Returns the record, without the parts that are damaged.
---@param state State
---@return Launches
function launches.read(state)
	local record = { running = valid(state:recall "launch"), exec = state:recall "exec" }
	local good, fallback = state:recall "last_good", state:recall "fallback"
	record.last_good = has_tables(good, "instances", "settings", "outputs", "jobs") and valid(good.launch) and good or nil
	if has_tables(fallback, "good") and valid(fallback.good) then
		record.confirmed = { launch = fallback.good, version = fallback.version }
		record.rejected = valid(fallback.rejected) and { launch = fallback.rejected, reason = tostring(fallback.reason) }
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

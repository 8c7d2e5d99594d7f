-- chooser.lua - chooses between the policy's command for etcd and an earlier one from the record of launches. No I/O.
--
-- Invariant: the policy's command is chosen unless it cannot be executed, has been rejected, or has a binary that
-- cannot use the data. An earlier command never bootstraps a cluster: without data it only joins, with the current
-- member list. A rollback keeps the member's name, URLs and directories. Neither a rollback nor the return to a
-- previous binary goes below the cluster's minor version.
-- SPDX-License-Identifier: MIT
local launched = require "launch.launched"
local minor = require "etcd.version".minor
local pending = require "launch.pending"
local redaction = require "launch.redaction"

---@class LaunchInputs
---@field wanted Launch?  the policy's; nil before the safety gate has permitted a start, and with `exec_failed`
---@field exec_failed {last_usable: boolean, owns_data: boolean}?  set if the policy's command cannot be executed.
---`last_usable`: the record's `exec` can be executed. `owns_data`: the data directory is this user's alone.
---@field previous string[]?  the last good command line, if its binary still exists
---@field installed string?  the version of the policy's etcd, if it is to be checked against the data
---@field refused string?  the version of an etcd that has exited because it cannot use the data

---@class LaunchChoice
---@field kind "policy"|"rollback"|"previous binary"|"previous command line"|"PATH"|"none"
---@field argv string[]?  replaces the policy's; a rollback also replaces `env` and the configuration `file`
---@field env table<string, string|false>?
---@field file {path: string, text: string}?
---@field author User?  whom root must become first
---@field reason string?  why the policy's command was not chosen

local chooser = {}

local OLDEST = 4 -- the oldest supported minor version; a young cluster reports 3.0

---Returns whether the invariant allows a rollback from a launch to the confirmed one.
---@param record Launches
---@param f Facts
---@param wanted Launch
---@return boolean
function chooser.may_roll_back(record, f, wanted)
	local confirmed, version = record.confirmed, f.cluster and minor(f.cluster.version)
	if not confirmed or pending.changes(confirmed.launch, wanted).identity then return false end
	if version and version > (minor(confirmed.version) or 0) then return false end
	return f.data_dir.state ~= "empty" or wanted.env.ETCD_INITIAL_CLUSTER_STATE == "existing"
		and select(2, pending.with_membership(confirmed.launch, wanted))
end

local function after_rejection(record, f, wanted)
	local rejected = wanted and record.rejected and not pending.changes(record.rejected.launch, wanted).list[1]
	local good = rejected and chooser.may_roll_back(record, f, wanted)
		and redaction.restore(record.confirmed.launch, wanted)
	return good and { kind = "rollback", argv = good.argv, env = pending.with_membership(good, wanted), file = good.file,
		reason = record.rejected.reason, author = record.confirmed.launch.author }
end

local function author_of(good)
	return good and good.launch and good.launch.author
end

local function minor_in_use(good, f)
	for _, version in ipairs { f.cluster and f.cluster.version or "", good.cluster_version or "" } do
		if (minor(version) or 0) >= OLDEST then return minor(version) end
	end
	return minor(good.version)
end

local function after_version_conflict(good, f, inputs)
	local installed = minor(inputs.installed)
	local in_use = installed and good and launched.matches(good, f.data_dir) and minor_in_use(good, f)
	if not in_use then return nil end
	-- etcd 3.4 does not refuse the data of etcd 3.7, and lowers the cluster's version for good.
	local skips = math.abs(installed - in_use) > 1
	if not skips and inputs.refused ~= inputs.installed and not (f.cluster and installed < in_use) then return nil end
	local reason = ("etcd %s is installed, but this node's cluster runs version 3.%d; install etcd 3.%d or the next minor "
		.. "version"):format(inputs.installed, in_use, in_use)
	if inputs.previous and (minor(good.version) or 0) >= in_use then
		return { kind = "previous binary", argv = inputs.previous, reason = reason, author = author_of(good) }
	end
	return skips and not f.cluster and { kind = "none", reason = reason } -- if a cluster responds, the gate refuses
end

local function after_exec_failure(record, f, inputs)
	if f.data_dir.state ~= "member" then return nil end
	local argv, author = inputs.previous, author_of(record.last_good)
	if inputs.exec_failed.last_usable and record.exec then argv, author = record.exec, record.exec_author end
	if argv then return { kind = "previous command line", argv = argv, author = author } end
	return not record.exec and inputs.exec_failed.owns_data and { kind = "PATH", argv = { "etcd" } }
end

---Returns what to start.
---@param record Launches
---@param f Facts
---@param inputs LaunchInputs
---@return LaunchChoice
function chooser.choose(record, f, inputs)
	if inputs.exec_failed then return after_exec_failure(record, f, inputs) or { kind = "none" } end
	return after_rejection(record, f, inputs.wanted) or after_version_conflict(record.last_good, f, inputs)
		or { kind = "policy" }
end

return chooser

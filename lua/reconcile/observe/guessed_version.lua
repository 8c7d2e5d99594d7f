-- Without `exec`, the etcd on PATH need not be the one that will run. Its version is a guess, which refuses nothing.
-- SPDX-License-Identifier: MIT
local etcd_version = require "etcd.version"
local log = require "core.log"
local once = require "util.once"
local variables = require "launch.variables"

local guessed_version = {}

-- Returns why the safety rule `version` would refuse this etcd. A young cluster reports version 3.0.
local function mismatch(f)
	local own = etcd_version.minor(f.me.etcd_version)
	for _, probe in pairs(own and f.cluster and f.probes or {}) do
		local theirs = probe.verdict == "quorum" and etcd_version.minor(probe.cluster_version)
		if theirs == 0 then theirs = etcd_version.minor(probe.version) end
		if theirs and own ~= theirs and own ~= theirs + 1 then return ("the cluster runs version 3.%d"):format(theirs) end
	end
end

---Removes from the facts what would refuse a start because of the guess, and logs it instead.
---@param run Run
---@param f Facts
---@param path string  of the etcd on PATH
function guessed_version.relax(run, f, path)
	local version = f.me.etcd_version
	local unfit = mismatch(f) or variables.unsplit(run.policy, version)
	local problem = unfit or f.data_dir.unready
	if unfit then f.me.etcd_version = nil end
	f.data_dir.unready = nil
	if problem and once.per_policy(run, "guessed version", problem) then
		log.warn(("%s is etcd %s, but %s. Continuing, because the policy has no `exec` and another etcd may be started; "
			.. "set the policy key `etcd.version` to that one's version to enforce this check"):format(path, version, problem))
	end
end

return guessed_version

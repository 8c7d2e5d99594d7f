-- A random workload runs through crashes, member replacement and NOSPACE. invariants.lua then checks the archive.
-- SPDX-License-Identifier: MIT
local invariants = require "tools.chaos.scenarios.point_in_time.invariants"
local lists = require "tools.chaos.lists"
local sources = require "tools.chaos.scenarios.point_in_time.source"
local world = require "spec.integration.world"

local exports = {}

---@class ExportsTrial: ChaosTrial
---@field source ArchiveSource
---@field faults table[]
---@field decrypt string[]?
---@field refuses boolean?  the supervisor must refuse to archive

-- A short seed has the first three.
local FAULTS = {
	{ "the leader crashes", function(source) source:crash(source:leader()) end },
	{ "NOSPACE", function(source) source:fill() end },
	{ "the coordinator is replaced", function(source) source:replace(source:coordinator()) end },
	{ "the coordinator crashes", function(source) source:crash(source:coordinator()) end },
	{ "the leader is replaced", function(source) source:replace(source:leader()) end },
	{ "all services restart", function(source) source:restart() end },
	{ "all leases are revoked", function(source) source:revoke_leases() end },
}

-- Returns the fields of the policy key `backup`, and the command that decrypts.
local function encryption(w)
	local key = w.root .. "/age.key"
	world.succeed("age-keygen", "-o", key)
	return ('encrypt = { "age", "-e", "-i", %q }, decrypt = { "age", "-d", "-i", %q }'):format(key, key),
		{ "age", "-d", "-i", key }
end

---(waits) Bootstraps the cluster and starts the clients.
---@param trial ExportsTrial
function exports.start(trial)
	local setup, fields = trial.setup, ""
	local plain_passwords = world.etcd_version():find "^3%.4" and not setup.encrypt
	if setup.encrypt then fields, trial.decrypt = encryption(trial.world) end
	local source = sources.start(trial.fleet, (setup.compress and 'compress = "zstd", ' or "") .. fields,
		{ users = setup.auth or not plain_passwords })
	trial:defer(function()
		source:pause()
		for outcome, requests in pairs(source.requests) do trial:count("requests", outcome, requests) end
	end)
	source:work(60)
	trial.source, trial.refuses = source, setup.auth and plain_passwords
	if setup.auth and not trial.refuses then source:enable_auth() end
	trial.faults = lists.shuffled(FAULTS, trial.refuses and 0 or trial.steps)
end

---@param trial ExportsTrial
---@param fault fun(source: ArchiveSource)
function exports.play(trial, fault)
	fault(trial.source)
	trial.source:work(60)
	trial.source:rest()
end

---@param trial ExportsTrial
function exports.finish(trial)
	if not trial.refuses then return invariants.check_archive(trial) end
	invariants.check_refusal(trial.source)
	trial:note "the archive was refused, and the store has no password"
end

return exports

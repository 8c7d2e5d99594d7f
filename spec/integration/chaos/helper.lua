-- Runs one fixed seed or sequence through tools/chaos/run.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local proc = require "core.proc"

local helper = {}

local TIMEOUT = 900 -- seconds
local NOT_INHERITED = { "GOMAXPROCS", "KEEP", "SEED", "JOBS", "STEPS", "SIZE", "SEQUENCE", "BINARY", "BREAK", "LOSE" }

---(waits) Raises an error with the run's output if it fails.
---@param settings table<string, string|integer>  those of tools/chaos/run, with SEED or SEQUENCE
---@param needs {etcd: string, skip: fun(reason: string)}?  skips the spec without that etcd or necessary namespaces
function helper.run(settings, needs)
	assert(settings.SEED or settings.SEQUENCE, "a spec must not take its seed from the clock")
	local missing = needs and select(2, cluster.binary(needs.etcd))
	if missing then return needs.skip(missing) end
	local env = { RUNS = "1", SHRINK = "0" }
	for _, key in ipairs(NOT_INHERITED) do env[key] = false end
	for key, value in pairs(settings) do env[key] = tostring(value) end
	local result = assert(proc.run { "tools/chaos/run", timeout = TIMEOUT, env = env })
	if needs and result.stderr:find "needs private namespaces" then return needs.skip(result.stderr) end
	assert(result.status == 0, result.stdout .. result.stderr)
end

return helper

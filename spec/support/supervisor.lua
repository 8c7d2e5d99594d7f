-- supervisor.lua - the services of a supervisor for unit specs. The operation lock and the etcd process are models.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local coordinator = require "supervisor.coordinator"
local fallback = require "supervisor.fallback"
local fresh = require "spec.support.fresh"
local history = require "supervisor.history"
local jobs = require "supervisor.jobs"
local rolling = require "operations.rolling"
local schema = require "config.schema"
local states = require "etcd.storage.state"
local task = require "core.task"

local supervisor = {}

-- Returns the schema's defaults of a table, overlaid with this helper's values and then with the spec's.
local function settings(path, own, given)
	return build.with(build.with(schema.defaults(path), own), given)
end

---Returns the services, and the lock: `held` says whether this node has it; set `busy` to a reason, or `expired`.
function supervisor.services(policy)
	local lock = { held = false }
	local operations = fresh("operations.operations", { ["operations.operation_lock"] = {
		none = require "operations.operation_lock".none,
		acquire = function()
			if lock.busy then return nil, lock.busy end
			lock.held = true
			local function valid() return not lock.expired end
			local function release() lock.held = false end
			return { held = valid, may_start = valid, release = release, yield = release, relax = function() end }
		end,
	} })
	policy = settings("", { state_dir = "/nonexistent" }, policy)
	policy.etcd = settings("etcd", { data_dir = "/nonexistent", extra = {} }, policy.etcd)
	policy.etcd.tls = settings("etcd.tls", {}, policy.etcd.tls)
	policy.keep = settings("keep", { prefix = "/" }, policy.keep)
	if policy.backup then build.with(policy.backup, settings("backup", {}, policy.backup)) end -- specs keep changing their table
	local store = assert(states.open("/nonexistent", { readonly = true }))
	local services = {
		policy = policy, history = history.new(), progress = task.event(), state_dir = { store = store },
		run = { policy = policy, state = store, overrides = {}, memory = {}, place = {} },
		etcd = { child = {}, ready = true, exits = {}, restarts = {}, is_suspended = function(self) return self.suspended end,
			is_crash_looping = function() return false end,
			restart = function(self, hang) table.insert(self.restarts, hang or true) end },
	}
	services.operations, services.coordinator = operations.new(services), coordinator.new(services)
	services.fallback, services.rolling = fallback.new(services), rolling.new(services)
	return services, lock
end

---Returns a supervisor in the state "run" whose last pass saw `f`, if given.
function supervisor.node(f, policy)
	local services = supervisor.services(policy)
	services.history.facts = f
	services.history.turn = f and { facts = f, action = "start", plan = { action = "start", reason = "all is well" } }
	return { services = services, jobs = jobs.new(services), state = "run", since = 1e9 }
end

return supervisor

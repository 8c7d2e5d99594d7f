-- boot.lua - the steps before and after the reconcile loop that the commands and the supervisor share.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local exit = require "reconcile.exit"
local fence = require "etcd.storage.fence"
local fs = require "core.fs"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local once = require "util.once"
local runs = require "reconcile.runs"
local states = require "etcd.storage.state"
local lazy = require "util.lazy"
local claims = lazy "etcd.storage.claims"
local handover = lazy "reconcile.handover"
local history = lazy "reconcile.apply.history"
local installer = lazy "etcd.storage.installer"
local program = lazy "launch.program"
local registration = lazy "reconcile.registration"
local witnesses = require "reconcile.observe.witnesses"

local boot = {}

---Returns whether unusable TLS files stop this node. They stop only an empty one: intact data always starts.
---@param run Run
---@param broken? string  the TLS error that the run's constructor returned
function boot.blocked_by_tls(run, broken)
	return broken and datadir.read(run.place).state == "empty"
end

---Opens and locks the state directory. If it is unusable, a node with intact data gets a read-only state and the error.
---@param policy Policy
---@return State?, string?, Code?
function boot.memory_for(policy)
	local state, why, code = states.open(policy.state_dir, { policy = policy })
	if state or code == "conflict" then return state, why, code end
	if datadir.read(datadir.of(policy)).state ~= "member" then return nil, why end
	state = assert(states.open(policy.state_dir, { readonly = true }))
	state.unusable = why
	return state, why
end

-- Logs the failure of a step that must not keep etcd from starting. The format takes the path and the error.
local function attempt(step, place, format)
	local ok, why = step(place)
	if not ok then log.warn(format:format(place.path, why)) end
end

-- Cleans up after an earlier version or a power failure. An ordinary start does not load the installer.
local function repair_data_dir(place)
	if place.path and (fs.stat(place.path .. "/swap.json") or fs.stat(place.path .. "/member.staged")) then
		attempt(installer.repair, place,
			"cannot repair %s after an interrupted move of its data: %s. Restart the service once that is fixed")
	end
	local moved, why = claims.move_claim(place)
	if not moved then
		log.warn(("cannot migrate an older etcd-bootstrap's file in the data directory: %s. The next "
			.. "start tries again"):format(why))
	end
end

---Creates a run that may make this node a member, after checking that etcd could be started.
---@param policy Policy
---@param options table  the parsed command line
---@param state State
---@param extension Extension?
---@param supervisor Launcher?
---@return Run?, integer? status, string? tls_error
function boot.enter(policy, options, state, extension, supervisor)
	handover.resume(policy, state)
	if not supervisor then witnesses.forget(state) end
	local run, broken = runs.booting(policy, options, state, extension, supervisor)
	repair_data_dir(run.place)
	if boot.blocked_by_tls(run, broken) then return nil, exit.FAILED, broken end
	local wrong = not options.no_exec and program.unfit(policy)
	if wrong and datadir.read(run.place).state ~= "member" then return nil, exit.failed(wrong) end
	return run
end

---Writes the configuration, calls the policy's `on` hook and starts etcd. Does not return after a successful exec.
---@param run Run
---@param turn Turn
---@return true?, string?, Code?  the code "missing" means that a retry may succeed
function boot.hand_over(run, turn)
	observe.stop(run)
	if run.place.path and fs.stat(run.place.path .. "/member.staged") then
		attempt(installer.discard, run.place,
			"the temporary restore files in %s/member.staged could not be deleted: %s. This does not affect etcd")
	end
	if turn.action ~= "standby" and not (turn.facts.successor and turn.facts.me.running) then
		attempt(fence.remove, run.place, "cannot delete %s/proxy, which keeps etcd from starting: %s")
	end
	local doubt = datadir.doubt(run.place) -- only now is the data known to be the node's own
	if once.per_policy(run, "doubtful data", doubt) then log.warn(doubt) end
	local made, why, code = handover.write(run, turn)
	if not made then return nil, why, code end
	if run.policy.register then registration.remind(run.policy) end
	history.event(run, "output", turn.plan, { register = function() return registration.now(run) end })
	return handover.become(run, turn, made)
end

return boot

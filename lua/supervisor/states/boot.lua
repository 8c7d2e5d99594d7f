-- boot.lua - the state "boot": does what `run` does, without a deadline, and starts etcd as a child process.
-- SPDX-License-Identifier: MIT
local auto_restore = require "restore.auto.extension"
local log = require "core.log"
local task = require "core.task"
local certificates = require "etcd.certificates"
local discovery = require "reconcile.observe.discovery"
local exit = require "reconcile.exit"
local facts = require "facts.clusters"
local follower = require "restore.order.follower"
local incomplete_report = require "supervisor.incomplete_report"
local intervention = require "supervisor.states.intervention"
local last_good = require "supervisor.last_good"
local lost_access = require "report.lost_access"
local machine = require "supervisor.machine"
local once = require "util.once"
local plan = require "sdk.plan"
local policies = require "config.load"
local reconcile = require "reconcile.reconcile"
local rollcall = require "reconcile.observe.rollcall"
local runs = require "reconcile.runs"
local startup = require "reconcile.boot"

local boot = {}

local ABSENCE_GRACE = 60 -- seconds; long, because nothing restarts a supervisor that exited with status 0

local function start_etcd(node, argv, env)
	local services = node.services
	local turn = assert(services.history.turn)
	local command = services.fallback:prepare(node.jobs:launch({ argv = argv, env = env }, turn), turn.facts)
	lost_access.record(services.policy)
	local ok, message = services.etcd:start(command, services.policy.etcd.data_dir)
	if ok then
		services.fallback:started(services.etcd.command)
		services.history:event "etcd started"
	end
	node.killed = false
	return ok, message
end

-- Returns why a node whose member was removed should not rejoin, or nil.
local function retirement_reason(node, f)
	if f.data_dir.state == "member" then return nil end
	local reason, own = node.jobs:call "retirement", facts.myself(f.inventory)
	if reason then return reason end
	if own and own.state == "dead" then return "the provider reports the instance as terminated" end
	if own and own.state == "leaving" then return "the provider reports that the instance is being terminated" end
	-- If no cluster is reachable, a network failure may be why this node cannot find itself in the list.
	local absent = f.cluster and discovery.absent_for(node.services.run, ABSENCE_GRACE)
	return absent and "the provider no longer lists the instance" or nil
end

-- With data_dir = false, a removed member's data cannot be moved aside. Every restart on it would add a member entry
-- that never starts. Returns the message for the operator, or nil.
local function stale_hidden_data(node, f)
	local id, cluster = node.left, f.cluster
	if f.data_dir.state ~= "hidden" or not id or not cluster or not cluster.strong then return nil end
	if facts.listed(cluster, id) then return nil end
	return ("local member %s was removed from the cluster. To rejoin, move `member/` out of etcd's data directory "
		.. "and run `etcd-bootstrap reload`"):format(plan.hex(id))
end

local function port_conflict(run, turn)
	return turn.facts.me.running and turn.plan.action == "fail" and turn.plan.reason or rollcall.port_conflict(run)
end

-- Changes whenever a standby's outputs or command may. The endpoints' order only follows the leader.
local function standby_key(turn)
	local cluster = turn.facts.cluster
	local endpoints = { table.unpack(cluster and cluster.endpoints or {}) }
	table.sort(endpoints)
	return ("%s %s"):format(turn.plan.reason, table.concat(endpoints, ","))
end

-- Carries out a final plan. Returns an event, or nil to keep reconciling.
local function launch(node, turn)
	local run = node.services.run
	if turn.plan.action == "fail" then return "failed", turn.plan.reason end
	if turn.facts.me.running then
		if not turn.facts.unproven and run.once("occupied", true) then -- or the plan has said whose it may be
			log.warn("an unsupervised etcd is using this node's data directory or ports; stop that process, and "
				.. "etcd-bootstrap will start its own etcd")
		end
		return nil
	end
	local stands_by = turn.plan.action == "standby"
	if stands_by and not run.once("standby", standby_key(turn)) then return nil end
	if not (stands_by and turn.plan.exec) then node.standby:stop() end
	local ok, message, code = startup.hand_over(run, turn)
	if not ok and code ~= "missing" then return "broken", message end
	if not ok and once.per_policy(run, "missing", message) then log.warn(tostring(message)) end
	return node.services.etcd.child and "started" or nil
end

local function step(node, turn)
	local intercepted = node.jobs:call("intercept", turn)
	if intercepted then return intercepted() end
	return reconcile.step(node.services.run, turn)
end

-- Returns the event that ends this state after a reconcile pass, or nil.
local function outcome(node, turn)
	local obsolete, removed = last_good.obsolete(node.services.policy.last_good, turn.facts)
	if removed then node.services.fallback:forget() end
	if obsolete then return "obsolete", obsolete end
	local stale = stale_hidden_data(node, turn.facts)
	local surplus = (facts.myself(turn.facts.inventory) or {}).surplus -- it retires as usual, with its data moved aside
	if node.leave_requested and not surplus and (stale or turn.action == "aside") then
		return "retired", "an operator requested that with `etcd-bootstrap leave`"
	end
	local retired = (stale or node.removed) and retirement_reason(node, turn.facts)
	if retired and node.jobs:call("await_return", turn.facts) then
		node.removed = nil -- the provider's list may lag behind its notice
		return "retry"
	end
	if retired then return "retired", retired end
	if stale then return "stale_data", stale end
	local conflict = port_conflict(node.services.run, turn)
	if conflict then return "port_in_use", conflict end
	if turn.final then return launch(node, turn) end
end

local function propose(node, f)
	local services = node.services
	local obstacle = not (node.options.overrides or {}).version and services.fallback:review_version(f)
	local wanted, message, code = policies.decide(services.policy, f)
	if obstacle and (not wanted or wanted.action == "start") then return plan.wait(obstacle, { warn = true }) end
	return wanted, message, code
end

local function reacquire(state_dir)
	local ok, message = state_dir:reacquire()
	return ok and "retry" or "broken", message
end

---@param node Supervisor
---@return string event, any detail
function boot.work(node)
	local services, jobs = node.services, node.jobs
	local run, _, tls_error = startup.enter(services.policy, node.options, services.state_dir.store, auto_restore, {
		start = function(...) return start_etcd(node, ...) end,
		stand_by = function(...) return node.standby:run(...) end,
		falls_back = function(...) return services.fallback:can_replace(...) end,
		previous = function() return services.fallback:previous_program() end,
		propose = function(f) return propose(node, f) end,
		observers = services.history:observers(node.options.observers),
		renewed = function(result) jobs:call("renewed", result) end,
	})
	if tls_error then return "bad_tls", tls_error end
	if not run then
		return "broken", ("exiting because etcd cannot start with the policy file %s; fix the error logged above, "
			.. "then start the service again"):format(services.policy.path)
	end
	services.run = run
	while true do
		local began = task.now()
		run.deadline = began + runs.LONG_PASS_TIMEOUT
		incomplete_report.refresh(node)
		local turn, message, code = reconcile.next(run)
		if code == "usage" and services.policy.plaintext then return "plaintext", message end
		if code == "displaced" then return reacquire(services.state_dir) end
		if not turn then return "failed", message end
		services.history:pass(turn, began)
		incomplete_report.update(node, turn.facts.data_dir)
		if services.state_dir:check() then return "retry" end
		node.endpoints:publish(node)
		if follower.must_stop(run, turn.facts) then return "order" end
		local prepared = jobs:call("prepare", turn.facts)
		if prepared then return prepared.obstacle and "unprepared" or "retry", prepared end
		local event, detail = outcome(node, turn)
		if event then return event, detail end
		local stepped = not turn.final and step(node, turn)
		if stepped and turn.action == "aside" then node.removed = true end
		if not stepped then reconcile.pause(run, turn) end
	end
end

---@param node Supervisor
---@param message string
function boot.on_failed(node, message)
	local run = assert(node.services.run)
	intervention.request(node, message, function()
		run.deadline = task.now() + runs.LONG_PASS_TIMEOUT
		local turn, _, code = reconcile.next(run)
		if turn and turn.plan.action == "fail" then node.person = turn.plan.reason end
		return turn and turn.plan.action ~= "fail" or code == "displaced"
	end)
end

---@param node Supervisor
---@param prepared Preparation
function boot.on_unprepared(node, prepared)
	local edited = node.services.etcd.command and intervention.watch_inputs(node)
	intervention.request(node, prepared.obstacle, function() return edited and edited() or prepared.gone() end)
end

---@param node Supervisor
---@param message string
function boot.on_bad_tls(node, message)
	intervention.request(node, message, function()
		return not certificates.tell(node.services.policy.etcd, task.time())
	end)
end

---Waits for a reload, since only the operator knows when hidden data is gone.
---@param node Supervisor
---@param message string
function boot.on_stale_data(node, message)
	node.left = nil
	intervention.request(node, message)
end

---@param node Supervisor
---@param reason string
function boot.on_retired(node, reason)
	node.jobs:call "release"
	log.info(("the local member was removed and %s; exiting instead of rejoining the cluster"):format(reason))
	machine.exit(node, exit.OK)
end

---@param node Supervisor
---@param message string
function boot.on_broken(node, message)
	log.error(message)
	node.person = message
	machine.exit(node, exit.FAILED)
end

---The last good launch must not be repeated. The next start of the service has only the policy to go by.
---@param node Supervisor
---@param reason string
function boot.on_obsolete(node, reason)
	local message = ("cannot start etcd as it last ran, because %s. %s"):format(reason, node.policy_error)
	local policy = node.load(node.options)
	machine.exit(node, policy and exit.failed(message .. ". Start the service again") or exit.usage(message))
end

---The policy would bootstrap a cluster that ignores its TLS settings.
---@param node Supervisor
---@param message string
function boot.on_plaintext(node, message)
	machine.exit(node, exit.usage(message))
end

return boot

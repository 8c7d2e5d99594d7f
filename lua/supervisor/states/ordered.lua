-- The state in which etcd is stopped for an order. The node serves that order on its peer port, until it is cancelled
-- or the successor has quorum. It then moves its data aside, and joins like an empty node.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local datadir = require "etcd.storage.datadir"
local exchange = require "restore.order.exchange"
local follower = require "restore.order.follower"
local gate = require "core.gate"
local join_check = require "restore.order.join_check"
local log = require "core.log"
local machine = require "supervisor.machine"
local observe = require "reconcile.observe.observe"
local order_file = require "standing.order_file"
local plan = require "sdk.plan"
local rebuild = require "restore.recovery.rebuild"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local stop = require "supervisor.states.stop"
local stopped_member = require "restore.order.stopped_member"
local task = require "core.task"

local ordered = {}

local RELAY_TIMEOUT = 10 -- seconds

local function respond(run, f, server, obstacle)
	local response = order_file.read(run.state) --[[@as OrderResponse]]
	response.stopped = order_file.binding(run.state, f.data_dir) and stopped_member(run.place) or nil
	response.obstacle = obstacle
	local serving, message = exchange.serve(run, f, response, server)
	if run.once("order port", message) then
		log.warn(("%s. The other nodes cannot see that this one has stopped"):format(message))
	end
	return serving
end

local function propose(node, f)
	if not f.order then return plan.wait "telling the other nodes that the restore was cancelled" end
	if not clusters.works(f, f.order.successor) then return plan.replaced(f) end
	if node.services.policy.last_good then
		return plan.wait("this node's cluster was replaced, and joining the new one needs a valid policy",
			{ warn = true, advice = { "correct the policy" } })
	end
	local rejoin = plan.of("rejoin", ("moving the old data aside to join cluster %s, as ordered by node %s")
		:format(plan.hex(f.order.successor), f.order.node), { ordered = true })
	local _, message = gate.check(f, rejoin, node.options.overrides)
	message = message or join_check.room(datadir.of(node.services.policy), f)
	return message and plan.wait(message, { warn = true, advice = { message } }) or rejoin
end

local function move_aside(node, run, turn)
	local id, message = rebuild.rejoin(run, turn.facts, turn.permit)
	if id then node.services.fallback:forget() end
	if run.once("rejoin", message) then log.error(("cannot move the old data aside: %s"):format(message)) end
	return id
end

---@param node Supervisor
---@return string event
function ordered.work(node)
	local services = node.services
	local run <close> = runs.observing(services.policy, services.state_dir.store,
		{ overrides = node.options.overrides, propose = function(f) return propose(node, f) end })
	local server, last = nil, services.history.facts
	local _ <close> = setmetatable({}, { __close = function()
		if server then server:close() end
	end })
	local order = order_file.read(run.state).order -- one that Raft has committed was preceded by this report
	local obstacle = order and not order.committed and not order.complete and join_check.obstacle(services) or nil
	if last and last.me.peer_urls[1] then server = respond(run, last, nil, obstacle) end -- the issuing node is waiting
	local held_at = task.now()
	while true do
		local began = task.now()
		run.deadline = began + run.timeout
		local turn = assert(reconcile.take(run))
		services.history:pass(turn, began)
		reconcile.tell(run, turn)
		node.endpoints:publish(node)
		if turn.permit and turn.action == "rejoin" and move_aside(node, run, turn) then return "retry" end
		local held, relay = follower.learn(run, turn.facts)
		held_at = held and task.now() or held_at
		if not held and (not relay or task.now() > held_at + RELAY_TIMEOUT) then return "retry" end
		if turn.facts.me.peer_urls[1] then server = respond(run, turn.facts, server, obstacle) end
		reconcile.pause(run)
	end
end

---Handles an order, or a cancellation that a peer has yet to hear of.
---@param node Supervisor
function ordered.begin(node)
	local function enter() machine.enter(node, "ordered") end
	if node.services.etcd.child then stop.quickly(node, enter) else enter() end
end

---(waits) Returns once an order, or a cancellation to pass on, concerns a node that makes no passes of its own.
---@param node Supervisor
---@return string event
function ordered.await(node)
	local services = node.services
	local run <close> = runs.observing(services.policy, services.state_dir.store, { overrides = node.options.overrides })
	repeat
		task.sleep(math.max(services.policy.keep.interval, services.policy.interval))
		run.deadline = task.now() + run.timeout
	until order_file.cluster(run.state, observe.disk(run)) and follower.must_stop(run, observe.look(run))
	return "order"
end

return ordered

-- `leave --if-surplus`, a pod's preStop hook: keeps a surplus instance running until its member has been removed.
-- reconcile/surplus.lua decides the steps.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local discovery = require "reconcile.observe.discovery"
local exit = require "reconcile.exit"
local fs = require "core.fs"
local log = require "core.log"
local lookup = require "cloud.dns.lookup"
local net = require "core.net"
local plans = require "sdk.plan"
local reconcile = require "reconcile.reconcile"
local runs = require "reconcile.runs"
local surplus = require "reconcile.surplus"
local tables = require "util.tables"
local takeover = require "operations.takeover"
local task = require "util.task"

local surplus_hook = {}

local LAST_ATTEMPT = 30 -- seconds before the timeout at which the hook stops waiting for the supervisor
local EXIT_TIMEOUT, POLL_INTERVAL = 20, 0.1 -- seconds
local NO_RESPONSE = tables.set "timeout refused unreachable dns throttled http"
local NO_LIST = "the member is kept, because discovery failed: "
local NO_DATA = "the data directory shows no member that must keep running"
local DNS_TIMEOUT, CONNECT_TIMEOUT = 2, 1 -- seconds
local DNS_CACHE_TIME = 60 -- seconds: 30 in CoreDNS, and 30 more in a node's cache

-- For how many seconds a rejection does not show that this node stays. An API server that has just started responds
-- with 401, and then briefly with 403. A pod that is deleted by force is unlisted at once and soon gets 401, but DNS
-- may keep its name for a while.
local REJECTIONS = { auth = 90, conflict = 90, denied = 15 }

-- Returns the list, without the delay of probing etcd. A provider that does not respond has not said that this node
-- stays, so it is tried again.
local function read_list(run)
	return task.retry({ deadline = run.deadline, cap = 2, when = function(code) return NO_RESPONSE[code] end }, function()
		local _ <close> = setmetatable({}, { __close = function() discovery.stop(run) end })
		return task.within(discovery.PATIENCE, function() return discovery.ask(run):join() end)
	end)
end

-- (waits) Returns whether this node is surplus, or nil if the provider does not say.
local function confirm(run, f)
	if f.inventory then return surplus.is(f.inventory, f.desired) end
	return f.data_dir.state == "member" and discovery.is_scaled_away(run, f)
end

-- (waits) Asks DNS itself, because a pod has its own name in /etc/hosts, and a failure must not pass for an answer.
local function is_gone(host)
	local found = lookup.addresses(host, { timeout = DNS_TIMEOUT })
	return found and not found.records[1]
end

-- (waits) Returns this node's host name if DNS gives it to another pod, which may be waiting for the volume. A cached
-- record may name a predecessor, so this pod must be older than such a record, and the address must respond.
local function name_taken_over(me)
	local hosts = fs.stat "/etc/hosts" -- the kubelet writes it for each new container
	if not hosts or task.time() - hosts.mtime < DNS_CACHE_TIME then return nil end
	local peer, client = net.url(me.peer_urls[1] or ""), net.url(me.client_urls[1] or "")
	if not (peer and client) or net.address(peer.host) then return nil end
	local found, resolved = lookup.addresses(peer.host, { timeout = DNS_TIMEOUT }), net.resolve(peer.host)
	if not (found and found.records[1] and resolved) then return nil end
	for _, record in ipairs(found.records) do
		local address = net.address(record.value)
		if tables.contains(resolved, address) or tables.contains(me.addresses, address) then return nil end
	end
	-- The client port, because a NetworkPolicy closes the peer port to a deleted pod.
	local seconds, _, code = net.handshake(found.records[1].value, client.port, CONNECT_TIMEOUT)
	return (seconds or code == "refused") and peer.host or nil
end

-- Returns a function of the facts, which returns why a node that its provider has rejected can stop, or nil.
local function watch_rejection(run, seconds)
	local deadline, is_surplus = task.now() + seconds, nil
	return function(f)
		if is_surplus == nil then is_surplus = confirm(run, f) end
		if is_surplus then return nil end
		if is_surplus == false then return f.data_dir.state == "member" and surplus.STAYS or NO_DATA end
		return not surplus.may_be_needed(f, is_gone, task.now() >= deadline) and NO_LIST .. f.inventory_why or nil
	end
end

-- Returns the exit status, or nil if this command must remove the member itself.
local function await_retirement(policy, options, decide)
	local run <close> = runs.command(policy, options)
	local list, why, code = read_list(run)
	if not list and NO_RESPONSE[code] then return exit.failed(NO_LIST .. why) end
	local reason_to_stop = not list and REJECTIONS[code] and watch_rejection(run, REJECTIONS[code])
	if not reason_to_stop and not (list and surplus.is(list, policy.size or list.desired)) then
		log.info(list and surplus.STAYS or NO_LIST .. why)
		return exit.OK
	end
	run.deadline = run.deadline - math.min(LAST_ATTEMPT, run.timeout / 2)
	local done = false
	function run.propose(f)
		local plan = decide(f)
		local reason = plan.action ~= "standby" and reason_to_stop and reason_to_stop(f)
		if reason then plan = plans.of("standby", reason) end
		done = plan.action == "standby"
		if done or plan.action == "wait" then return plan end
		local only_by_hook = f.paused and run.overrides.paused
		if f.resize and f.me.running and not only_by_hook and takeover.offered(policy.state_dir) then
			return plans.wait "waiting for the supervisor to retire the local member"
		end
		-- Hooks share no lock, so each may count on the others' votes. Only among healthy voters is every order safe.
		if f.me.running and f.cluster and #clusters.working_voters(f) < #clusters.voters(f.cluster) then
			return plans.wait "waiting for all voters to be healthy, because other members may be leaving too"
		end
		return plans.of("standby", "no supervisor can retire the local member, so this command removes it")
	end
	reconcile.settle(run)
	return done and exit.OK or nil
end

-- A supervisor moves a removed member's data aside, and then exits. Left in place, that data would keep the node from
-- joining a cluster that has been restored since.
local function await_supervisor(policy, deadline)
	deadline = math.min(deadline, task.now() + EXIT_TIMEOUT)
	while takeover.offered(policy.state_dir) and task.now() < deadline do task.sleep(POLL_INTERVAL) end
end

-- A surplus leader cannot stay, so it does not wait for a better successor. The supervisor then retires by itself.
local function remove_member(policy, options, decide)
	local node <close>, lock_error = takeover.begin(policy, "leave")
	if not node then return exit.failed(lock_error) end
	local run <close> = runs.command(policy, options, { state = node.state })
	run.propose = decide
	local turn, why, code = reconcile.settle(run)
	if not turn then return exit.failed(why, code) end
	return turn.final and turn.plan.action == "standby" and exit.OK or exit.give_up(run, turn)
end

---The instance stops after this in any case. A member that it leaves behind would count against quorum.
---@param policy Policy
---@param options cli.Options
---@return integer status
function surplus_hook.run(policy, options)
	local deadline, removed = task.now() + (options.timeout or policy.timeout), false
	local function decide(f)
		removed = surplus.is_removed(f)
		local plan = surplus.decide(f)
		local host = plan.action ~= "standby" and not f.inventory and name_taken_over(f.me)
		return host and plans.of("standby", "the member is kept, because another pod has taken over the host name " .. host)
			or plan
	end
	local status = await_retirement(policy, options, decide)
	if not status then
		options.timeout = math.max(0, deadline - task.now())
		status = remove_member(policy, options, decide)
	end
	if removed then await_supervisor(policy, deadline) end
	return status
end

return surplus_hook

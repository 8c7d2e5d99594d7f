-- Detects unhealthy and missing members of a cluster that has quorum. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local attribution = require "report.attribution"
local clusters = require "facts.clusters"
local health = require "report.health"
local liveness = require "facts.liveness"
local members = require "report.members"
local missing_instances = require "report.missing_instances"
local net = require "core.net"
local own_member = require "report.own_member"
local pause = require "report.detectors.pause"
local plan = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tls = require "report.tls"

local voters = {}

local function responds(status)
	return advice.state_of_probe(status.probe) == "running"
end

-- Such a member may be starting or cut off, but it may also be voting.
local function ignores_clients(status)
	local probe = status.probe
	return probe.verdict == "no-quorum" and probe.client_url and not (probe.serving or probe.passed_over)
end

-- A host that is not listed cannot tell a failed member from one that a firewall hides from this host alone.
local function advise_access(f, down)
	for _, status in ipairs(f.unlisted_host and down or {}) do
		local probe = status.probe
		local url = (probe.verdict == "refused" or probe.client_connect_error) and net.url(probe.client_url or "")
		if url then return ("If etcd is healthy there, allow this host to connect to TCP port %d"):format(url.port) end
	end
end

-- Returns the steps for several independent faults.
local function combine(parts)
	local steps = {}
	for i, part in ipairs(parts) do steps = step_list.of(steps, step_list.prefix(i > 1 and "Also, " or "", part)) end
	return steps
end

local function advise_repair(s, down)
	local f, unresolved, stopped, others = s.facts, {}, {}, {}
	for _, status in ipairs(down) do
		local state, instance = advice.state_of_probe(status.probe), clusters.instance(f.inventory, status.member.instance)
		table.insert(state == "unresolved" and unresolved or others, plan.who(status.member))
		if state == "stopped" and instance and instance.state == "live" then table.insert(stopped, instance.id) end
	end
	local may_be_lost = #tables.filter(down, responds) < #down
	local parts = { unresolved[1] and advice.resolve(f, unresolved) }
	if others[1] then
		local start = stopped[1] and ("start the service on %s if it is stopped, or read its log if it keeps exiting")
			:format(advice.names(stopped))
		local text = others[2] and "%sfind out why %s are unhealthy: run `etcd-bootstrap diagnose` on their nodes"
			or "%sfind out why %s is unhealthy: run `etcd-bootstrap diagnose` on its node"
		local unknown = s.diagnosing and not may_be_lost and "the cause is unknown here, so "
		table.insert(parts, step_list.of(start, text:format(start and "Otherwise " or unknown or "", advice.names(others))))
	end
	return step_list.of(combine(parts), advise_access(f, down), may_be_lost and members.REPLACE)
end

-- Advises on the voters that are down for no known reason. What the coordinator waits for belongs to the same fault.
local function voter_advice(s, cluster, down)
	local f, dead, surplus, missing, others = s.facts, {}, {}, {}, {}
	for _, status in ipairs(down) do
		local member = status.member
		local group = members.is_gone(f, member) and dead
			or missing_instances.is_surplus(f, member) and clusters.silent(member, f.probes) and surplus
			or missing_instances.includes(f, member) and missing
		table.insert(group or others, group and member or status)
	end
	local parts = { others[1] and advise_repair(s, others) } ---@type Advice[]
	parts[#parts + 1] = missing[1] and missing_instances.advise(f, cluster, missing)
	parts[#parts + 1] = surplus[1] and missing_instances.advise_surplus(f, cluster, surplus)
	parts[#parts + 1] = dead[1] and members.advise_eviction(f, dead)
	local job = tables.find(s.jobs, "name", "membership") or {}
	local waits = job.condition == "waiting" and job.detail and not pause.holds_back(s, job)
	if not waits then return combine(parts) end
	local waiting = job.advice and step_list.prefix(job.detail .. "; ", attribution.steps_of(job)) or job.detail
	return step_list.of(combine(parts), step_list.prefix("This node is waiting: ", waiting))
end

local function margin(state)
	if state.healthy ~= clusters.majority(state.voters) then return "" end
	local may_vote = tables.any(state.down, ignores_clients) or tables.find(state.down, "health", "unknown")
	return may_vote and ". One more failure may lose quorum" or ". One more failure loses quorum"
end

local function name_of(member)
	return member.name ~= "" and member.name or plan.hex(member.id)
end

local function is_disputed(probe)
	return probe.disputed and probe.verdict == "quorum"
end

local function describe_voters(state)
	local down = {}
	for i, status in ipairs(tables.filter(state.down, function(one) return not is_disputed(one.probe) end)) do
		local name, why = name_of(status.member), status.health == "unknown" and status.probe.why or ""
		down[i] = why ~= "" and ("%s cannot be probed (%s)"):format(name, why)
			or status.member.started and ignores_clients(status) and name .. " responds only on its peer port"
			or ("%s is %s"):format(name, status.health)
	end
	local disputed = #down < #state.down and (", and the data of %d is disputed"):format(#state.down - #down) or ""
	return ("only %d of %d voters %s healthy: %s%s%s"):format(state.healthy, state.voters,
		state.healthy == 1 and "is" or "are", advice.names(down), disputed, margin(state))
end

-- Returns false for a voter that may still be starting, or whose instance is being replaced.
local function has_failed(f, status)
	local member = status.member
	local state = (clusters.instance(f.inventory, member.instance) or {}).state
	local replaced = state == "leaving" or f.cluster and liveness.dead(member, f.inventory, f.cluster)
	return member.started and not clusters.is_etcd(status.probe) and not replaced
end

-- A voter with quorum is unhealthy because of an alarm or its data.
local function has_listed_cause(s, probe)
	return probe.verdict == "quorum" or tls.failure(probe)
		or tables.any(s.found, function(problem) -- the node at the new address may be a replacement
			return problem.peers and problem.peers[probe.peer_url] and problem.code ~= "peer-url-stale/listed"
		end)
end

local function add_local(s, add, code, detail)
	local started = s.facts.me.running or s.facts.data_dir.locked or (s.supervisor or {}).running
	local problem = add(code, detail, started and advice.READ_LOG or advice.start_here(s))
	problem.symptom = started and true or nil
	return problem
end

local function of_voters(s, state, add)
	local f = s.facts
	local unexplained = tables.filter(state.down, function(status) return not has_listed_cause(s, status.probe) end)
	if not unexplained[1] then return end
	local others = tables.filter(unexplained, function(status) return not own_member.is(f, status.member) end)
	local problem = others[1] and add("member-down", describe_voters(state), voter_advice(s, state.cluster, others))
		or add_local(s, add, "member-down/local", describe_voters(state))
	problem.key = ""
	for _, status in ipairs(state.down) do problem.key = ("%s %s"):format(problem.key, status.member.id) end
	-- During a bootstrap, a voter may start between its own probe and the reading of the member list.
	local bootstrapping = tables.any(state.down, function(status) return not status.member.started end)
	problem.expected = bootstrapping or f.maintenance and not state.down[2]
		or not tables.any(state.down, function(status) return has_failed(f, status) end)
end

local function of_learner(s, add)
	local detail, step, member = members.stuck_learner(s.facts)
	if not detail or not member then return end
	if own_member.is(s.facts, member) then
		add_local(s, add, "learner-stuck/local", detail)
	else
		add("learner-stuck", detail, step)
	end
end

local IDLE = { stopped = "down", unreachable = "down", unresolved = "unresolved",
	empty = "running", incomplete = "running", running = "running" }

-- Returns the listed nodes that have no member, in those groups. This node is in the group `here`.
local function idle_nodes(s)
	local f, idle = s.facts, {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local probe = f.probes[instance.id]
		local state = instance.id == f.inventory.self and "here" or advice.answers_without_etcd(probe) and "running"
			or IDLE[advice.state_of_probe(probe)]
		if clusters.counts_in(instance) and not instance.member then
			idle[state] = idle[state] or {}
			table.insert(idle[state], instance.id)
		end
	end
	return idle
end

local function advise_growth(s, idle)
	if idle.here then
		return advice.start_here(s)
	elseif idle.unresolved then
		return advice.resolve(s.facts, idle.unresolved)
	elseif idle.down then
		return { ("start the service on %s if it is stopped"):format(advice.names(idle.down)),
			"Otherwise run `etcd-bootstrap diagnose` on " .. idle.down[1] }
	elseif idle.running then
		return { ("wait for %s to join"):format(advice.names(idle.running)),
			"If that lasts, run `etcd-bootstrap diagnose` on " .. idle.running[1] }
	end
	return s.facts.inventory and "start a new node"
		or "without an instance list, it is unknown whether a node is about to join; fix the discovery first"
end

local function advise_promotion(f, learner)
	if own_member.is(f, learner) then
		return { "this node has yet to be promoted", "If that lasts, read the service's log" }
	end
	return { "a learner has yet to be promoted",
		"If that lasts, run `etcd-bootstrap diagnose` on " .. (learner.instance or name_of(learner)) }
end

local function of_size(s, state, add)
	local f = s.facts
	if state.down[1] or state.voters >= (f.desired or 0) then return end
	local idle, learner = idle_nodes(s), tables.find(state.cluster.members, "learner", true)
	local here = idle.here or learner and own_member.is(f, learner)
	local problem = add(here and "too-few-voters/local" or "too-few-voters",
		("the cluster has only %d of %d desired voters%s"):format(state.voters, f.desired, margin(state)),
		learner and advise_promotion(f, learner) or advise_growth(s, idle))
	problem.expected = learner ~= nil or next(idle) ~= nil
end

---@type Detector
function voters.detect(s, add)
	local f = s.probed
	if not f or not health.is_own_quorum(f) then return end
	local state = health.of(f)
	of_voters(s, state, add)
	of_learner(s, add)
	of_size(s, state, add)
end

return voters

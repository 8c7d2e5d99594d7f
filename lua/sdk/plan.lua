-- sdk.plan: builds plans, their messages, and policies from lists of rules.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local clusters = require "facts.clusters"
local data_sets = require "facts.data_sets"
local duration = require "util.duration"
local etcd = require "core.etcd"
local liveness = require "facts.liveness"
local rule = require "script.rule"
local standby = require "script.standby"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tokens = require "etcd.tokens"

---@alias WaitingFor {instance: string, why: string}

---@class sdk.plan
local plan = {}

---Sets a plan's `advice` to the steps, joined with ". ", and returns the plan. `diagnose` numbers these steps for as
---long as that text is unchanged.
---@param made Plan
---@param steps string[]
---@return Plan
function plan.advise(made, steps)
	return step_list.attach_hidden(made, steps)
end

---Returns the `advice` of a plan or a fact as a list of steps. A text that was not given as a list is one step.
---@param holder {advice: string?}
---@return string[]
function plan.steps(holder)
	return step_list.from(holder)
end

---Returns a plan. An `advice` that is a list is passed to `advise`.
---@param action string
---@param reason string  one sentence for the log
---@param fields table?  further fields, such as `member` or `advice`
---@return Plan
function plan.of(action, reason, fields)
	local made = fields or {}
	made.action, made.reason = action, reason
	local steps = made.advice
	local is_list = type(steps) == "table" and (type(steps[1]) == "string" or next(steps) == nil)
	return is_list and plan.advise(made, steps) or made
end

---Returns a `wait` plan.
---@param reason string
---@param fields table?  further fields, such as `waiting_for` or `advice`
---@return Plan
function plan.wait(reason, fields)
	return plan.of("wait", reason, fields)
end

local function replaces(f, cluster_id, old)
	return tables.contains(f.ancestry and f.ancestry[cluster_id], old)
end

-- Returns the listed nodes at which a cluster responds, or else the peer URLs.
local function nodes_of(f, cluster)
	local ids = {}
	for _, key in ipairs(cluster.witnesses) do ids[#ids + 1] = clusters.instance(f.inventory, key) and key or nil end
	return table.concat(ids[1] and ids or cluster.witnesses, ", ")
end

local function separate_data(f, id)
	local places = {}
	for _, cluster in ipairs(f.clusters) do places[#places + 1] = cluster.id == id and nodes_of(f, cluster) or nil end
	local advice = data_sets.ADVICE
	local fault = ("split brain: %d separate clusters have the same ID, %s (on %s), as when etcd starts with its "
		.. "default peer URL or on a copied disk"):format(#places, etcd.hex(id), table.concat(places, "; on "))
	return plan.of("fail", ("%s. %s"):format(fault, advice), { exit = 5, fault = fault, advice = { advice } })
end

-- Returns advice if the instance list has all the nodes of one cluster, but only some of the other's.
local function wrong_entry(f, first, second, otherwise)
	local function is_partial(cluster)
		local listed = tables.filter(cluster.witnesses, function(key) return clusters.instance(f.inventory, key) end)
		return listed[1] ~= nil and clusters.unlisted_voters(f, cluster)[1] ~= nil
	end
	if is_partial(first) == is_partial(second) then return nil end
	local partial = is_partial(first) and first or second
	return {
		("discovery finds only a part of cluster %s, so first check the policy key `discover`"):format(etcd.hex(partial.id)),
		("If that cluster is a neighbour's, take %s out of the list"):format(nodes_of(f, partial)),
		"Otherwise " .. otherwise,
	}
end

---Returns a `fail` plan with exit status 5 if two clusters have quorum, or if the marker names another cluster.
---A marker of a related cluster does not count: that may be a test restore, a recovery that was never completed, or the
---cluster that the working one replaced.
---@param f Facts
---@return Plan?
function plan.split_brain(f)
	local stop_one = "find out which cluster the clients use, stop the other one and keep its data"
	if clusters.two_with_quorum(f) then
		local first, second = f.clusters[1], f.clusters[2]
		if first.id == second.id then return separate_data(f, first.id) end
		local fault = ("split brain: two clusters have quorum, %s (on %s) and %s (on %s)"):format(
			etcd.hex(first.id), table.concat(first.witnesses, ", "), etcd.hex(second.id), table.concat(second.witnesses, ", "))
		return plan.of("fail", fault .. ". Stop the cluster that the clients do not use, and keep its data", { exit = 5,
			fault = fault, advice = f.fork and { f.fork.advice } or wrong_entry(f, first, second, stop_one) or { stop_one } })
	end
	local marker, cluster = f.marker, f.cluster
	if not cluster or not marker or not marker.confirmed then return nil end
	local related = tokens.parent(marker.token or "") == etcd.hex(cluster.id) or replaces(f, marker.cluster_id, cluster.id)
		or replaces(f, cluster.id, marker.cluster_id)
	if marker.cluster_id ~= cluster.id and not related then
		return plan.of("fail", ("possible split brain: cluster %s has quorum, but the bootstrap marker names cluster %s. "
			.. "Make sure that %s is gone for good, then remove the marker (see the policy key `marker`)")
			:format(etcd.hex(cluster.id), etcd.hex(marker.cluster_id), etcd.hex(marker.cluster_id)),
			{ exit = 5, advice = { "if the cluster was restored, remove the bootstrap marker; otherwise " .. stop_one } })
	end
end

local function order_advice(f, order)
	if liveness.dead({ name = order.node, peer_urls = {} }, f.inventory) then
		return { ("node %s is gone, so repeat its `%s --cluster` on this node"):format(order.node, order.command),
			("Only if the new cluster has never started, `%s` returns to the old one"):format(order.cancel) }
	end
	return { ("if `%s --cluster` on node %s was interrupted, run that again there"):format(order.command, order.node),
		("To return to the old cluster, run `%s` there"):format(order.cancel) }
end

---Returns a `fail` plan if a restore or a recovery has replaced the cluster of this node's data, or a `wait` plan while
---its running etcd may still be electing a leader.
---@param f Facts
---@return Plan?
function plan.replaced(f)
	if f.order and not clusters.works(f, f.order.successor) then
		local advice = order_advice(f, f.order)
		if f.successor and f.cluster and replaces(f, f.cluster.id, f.data_dir.cluster_id) then
			advice = { ("cluster %s has quorum instead. To move this node's old data aside and join it, run `%s`")
				:format(etcd.hex(f.cluster.id), f.successor.command) }
		elseif f.cluster and f.cluster.id == f.data_dir.cluster_id and (f.cluster.alarms or {})[1] then
			advice = step_list.suffix(advice, ". A cluster with an alarm cannot record a cancellation: if that command finds "
				.. "nothing to cancel, start this node's service once with `--override superseded`")
		end
		return plan.wait(("etcd is stopped, because `%s --cluster` on node %s is replacing its cluster with cluster %s")
			:format(f.order.command, f.order.node, etcd.hex(f.order.successor)), { warn = true, advice = advice })
	end
	if not f.successor then return nil end
	local id, responds = etcd.hex(f.successor.id), false
	for _, probe in pairs(f.probes) do responds = responds or probe.cluster_id == f.successor.id end
	local advice = { ("to move this node's old data aside and join, run `%s`"):format(f.successor.command) }
	if f.successor.pending then
		return plan.wait(("cluster %s has no quorum, and cluster %s was created from it in a restore or recovery. etcd is "
			.. "stopped unless it regains quorum within 30 s"):format(etcd.hex(f.data_dir.cluster_id), id),
			{ warn = true, advice = advice })
	elseif not responds then
		advice = step_list.prefix(("start cluster %s. Then, "):format(id), advice)
		table.insert(advice, "If that cluster is permanently lost, restore its backup, or start the service once with "
			.. "`--override superseded` to use this node's older data")
	elseif not clusters.works(f, f.successor.id) then
		advice = step_list.prefix(("first bring back the quorum of cluster %s, on its own nodes. Then, "):format(id), advice)
	end
	local fault = ("cluster %s was replaced by cluster %s in a restore or recovery"):format(
		etcd.hex(f.data_dir.cluster_id), id)
	return plan.of("fail", ("%s; %s"):format(fault, step_list.text(advice)), { fault = fault, advice = advice })
end

---Returns the plan of the first rule that applies.
---@param rules DecisionRule[]
---@param f Facts
---@param options table?  passed to each rule
---@return Plan?
function plan.first(rules, f, options)
	for _, row in ipairs(rules) do
		local found = rule.evaluate(row, f, options or {})
		if found then return found end
	end
end

---Returns a policy constructor like `steady`: calling it with options returns a decide function, and its field `decide`
---is that function with the defaults.
---@param name string
---@param schema table  as for options.read
---@param make fun(options: table): (fun(f: Facts): Plan?)
---@return table
function plan.policy(name, schema, make)
	local function construct(_, options)
		if type(options) == "table" and options.data_dir and options.probes then
			error(("%s { ... } takes options, but was given the facts; in a decide function, call `%s.decide(facts)`")
				:format(name, name), 2)
		end
		return make(check.read(name, options == nil and {} or options, schema))
	end
	return setmetatable({ decide = construct(nil, nil) }, { __call = construct })
end

---Declares that a decide function never joins a cluster, so that its node need not be in the instance list.
---@type fun(decide: function): function
plan.never_joins = standby.mark

---Formats a cluster or member ID as etcd does.
---@type fun(id: Id): string
plan.hex = etcd.hex

---Formats a number of seconds: "45s", "3h20m".
---@type fun(seconds: integer): string
plan.age = duration.format

---Formats a member as "NAME (ID)".
---@param member Member
---@return string
function plan.who(member)
	local unnamed = "an unnamed member" .. (member.peer_urls[1] and " at " .. member.peer_urls[1] or "")
	return ("%s (%s)"):format(member.name ~= "" and member.name or unnamed, etcd.hex(member.id))
end

---Formats a count: "1 voter", "2 voters".
---@param n integer
---@param noun string
---@return string
function plan.count(n, noun)
	return ("%d %s%s"):format(n, noun, n == 1 and "" or "s")
end

---Joins the instances of a `waiting_for` list with commas.
---@param list WaitingFor[]
---@return string
function plan.names(list)
	local names = {}
	for i, entry in ipairs(list) do names[i] = entry.instance end
	return table.concat(names, ", ")
end

local VERDICTS <const> = {
	refused = "connection refused on the client and peer ports",
	waiting = "etcd-bootstrap is waiting with an empty data directory",
	quorum = "etcd is healthy", learner = "etcd is a learner that is not yet promoted to a voter",
	["no-quorum"] = "etcd has no quorum",
	founding = "etcd is waiting for its first quorum",
}

---Describes the result of a probe.
---@param probe Probe?
---@return string
function plan.describe(probe)
	if probe and probe.incomplete then return probe.why end
	return probe and (VERDICTS[probe.verdict] or probe.why) or "not probed yet"
end

---Explains why `f.cluster` is nil: either no cluster has quorum, or this node cannot tell.
---@param f Facts
---@return string
function plan.no_cluster(f)
	local obstacle = clusters.obstacle(f)
	return obstacle and "cannot tell whether a cluster has quorum: " .. obstacle
		or "no cluster with quorum is reachable; run etcd-bootstrap diagnose"
end

---Explains why `f.paused` is true.
---@param f Facts
---@return string
function plan.paused(f)
	return f.pause_unknown or "this node is paused; run etcd-bootstrap resume"
end

---Returns a `waiting_for` list.
---@param f Facts
---@param instances Instance[]?  default: the other instances that are not dead and where no etcd responds
---@return WaitingFor[]
function plan.waiting_for(f, instances)
	local list = {}
	for _, instance in ipairs(instances or f.inventory and f.inventory.instances or {}) do
		local probe = f.probes[instance.id]
		local down = instance.state ~= "dead" and probe and not clusters.is_etcd(probe)
		if instances or down and instance.id ~= f.inventory.self then
			table.insert(list, { instance = instance.id, why = plan.describe(probe) })
		end
	end
	return list
end

---Returns the advice for a node whose data belongs to another cluster than the one with quorum.
---@param data DataDir
---@param cluster_id Id  of the cluster with quorum
---@param f Facts?  tell whether this node's cluster was meant to replace that one
---@return string
function plan.rejoin_advice(data, cluster_id, f)
	if f and replaces(f, data.cluster_id, cluster_id) then
		return ("this node's data is from a restore or recovery of cluster %s, which has regained quorum and may have writes "
			.. "that this node lacks. Decide which to keep. To keep the restore or recovery, stop the service on that "
			.. "cluster's nodes, and restart it on the others. On each node of the cluster that you give up, stop the "
			.. "service, run `etcd-bootstrap recover --rejoin --yes`, and start the service again")
			:format(etcd.hex(cluster_id))
	end
	return ("if cluster %s is the right one, and this node was not just restored, stop etcd on this node, move %s/member "
		.. "away and restart the service"):format(etcd.hex(cluster_id), data.path or "DATA_DIR")
end

---With etcd.data_dir = false, returns how this node rejoins a cluster with quorum if its member's data is lost. An etcd
---that had peers has created a new WAL for that member by then, which must go too.
---@param f Facts
---@param member Member?  this node's
---@return string?
function plan.hidden_data_advice(f, member)
	if f.data_dir.state ~= "hidden" or not (f.cluster and member and member.started) then return nil end
	return ("If etcd keeps exiting because its data is lost or damaged, stop the service on this node, run "
		.. "`etcd-bootstrap evict --member %s --override not-proven-dead%s` on a healthy voter, move `member` out of etcd's "
		.. "data directory on this node, and start the service again"):format(etcd.hex(member.id),
		f.inventory and not f.inventory.complete and " --override incomplete-list" or "")
end

return plan

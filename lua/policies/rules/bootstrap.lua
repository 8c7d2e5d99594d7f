-- Rules for a node without data that finds no cluster with quorum.  Each returns a plan, or nil if it does not apply.
-- Most of them wait because a cluster may exist.  The last one bootstraps: `claim` once every node has confirmed an
-- empty data directory, then `new` once every node has written its claim.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local options = require "sdk.options"
local plan = require "sdk.plan"

local bootstrap = {}

local function capitalized(text)
	return (text:gsub("^%l", string.upper))
end

local function sentences(steps)
	return capitalized(table.concat(steps, ". "))
end

local function discovery_failed(f)
	return plan.wait("discovery failed: " .. (f.inventory_why or "the provider gave no reason"),
		{ cause = "discovery-failed" })
end

-- Returns whether a probed etcd is still waiting for the claim's member to start for the first time.
local function expects(probe, claim)
	local down = probe.verdict == "founding" or probe.verdict == "no-quorum"
	if not down or probe.cluster_id ~= claim.cluster_id or not probe.members then return false end
	-- An etcd that was killed right after creating its WAL lists no members.
	if #probe.members == 0 then return probe.verdict == "founding" end
	local member = facts.find(probe.members, claim.member_id)
	return member ~= nil and not member.started
end

---Follows another initial member that has already started etcd, whatever the inventory says now.
---@param f Facts
---@return Plan?
function bootstrap.resume(f)
	local claim = f.data_dir.claim
	if not claim or claim.kind ~= "founding" or f.cluster then return nil end
	for _, key in ipairs(options.sorted(f.probes)) do
		local probe = f.probes[key]
		if expects(probe, claim) then
			if not f.me.peer_urls[1] then return discovery_failed(f) end
			return plan.of("new", ("continuing the bootstrap of cluster %s; etcd has already started on %s"):format(
				plan.hex(claim.cluster_id), probe.name or probe.key), { members = claim.list })
		end
	end
end

-- With found = "refused", later nodes find the first node's etcd running, and join its bootstrap.
local function may_follow(f, cluster)
	if f.found ~= "refused" then return false end
	for _, probe in pairs(f.probes) do
		if facts.is_etcd(probe) and probe.cluster_id == cluster.id and not facts.same_bootstrap(f, probe) then
			return false
		end
	end
	return true
end

local function was_member(f)
	for _, member in ipairs(f.marker and f.marker.confirmed and f.marker.list or {}) do
		if facts.is_own(f, member) then return true end
	end
	return f.journal.clusters[1] ~= nil
end

-- Returns whether this node has a record of a cluster, and is not awaited there for its first start.
local function is_former_cluster(f, cluster)
	if may_follow(f, cluster) and not (f.marker and f.marker.confirmed) then return false end
	for _, member in ipairs(cluster.members) do
		if not member.started and facts.is_own(f, member) then return false end
	end
	for _, id in ipairs(f.journal.clusters) do
		if id == cluster.id then return true end
	end
	return f.marker ~= nil and f.marker.cluster_id == cluster.id
end

-- With etcd.data_dir = false, a former member is started as an existing one, and etcd exits if its data is gone.
-- A peer without quorum may be too far behind to list it.
local function may_restart_unchecked(f)
	if f.data_dir.state ~= "hidden" or f.rebootstrap and f.found == "refused" then return false end
	for _, cluster in ipairs(f.clusters) do
		if cluster.quorum or not is_former_cluster(f, cluster) then return false end
	end
	return was_member(f)
end

---Waits for the voters of a cluster whose learner responds.
---@param f Facts
---@return Plan?
function bootstrap.only_learners(f)
	if may_restart_unchecked(f) then return nil end
	for _, probe in pairs(f.probes) do
		if probe.verdict == "learner" then
			local id = plan.hex(probe.cluster_id)
			return plan.wait(("a learner of cluster %s responds, but no voter does, so this node cannot join; start etcd on "
				.. "the voting members"):format(id), { advice = { ("start etcd on the voters of cluster %s"):format(id) } })
		end
	end
end

-- Unlike a timeout, these error codes show that something is listening.
local TLS = { cause = "a TLS error", check = "the certificates, the CA and the URL scheme (http or https)" }
local AUTH = { cause = "an authentication error", check = "the etcd credentials and the client certificate" }
local HTTP = { cause = "an unexpected response", check = "the etcd ports and the URL scheme (http or https)" }
local PROTOCOL_ERRORS = { tls = TLS, auth = AUTH, denied = AUTH, http = HTTP, missing = HTTP, parse = HTTP }

-- Returns a `waiting_for` list of the probes with such an error, and the kind of error by instance.
local function failed_probes(f, cluster_id)
	local list, kinds = {}, {}
	for _, probe in pairs(f.probes) do
		local failed = probe.verdict == "unknown" and PROTOCOL_ERRORS[probe.code]
		if failed and (not cluster_id or probe.cluster_id == cluster_id) then
			table.insert(list, { instance = probe.name or probe.key, why = probe.why })
			kinds[probe.name or probe.key] = failed
		end
	end
	table.sort(list, function(a, b) return a.instance < b.instance end)
	return list, kinds
end

-- Returns the reason and the advice for a cluster without quorum.
local function describe_outage(f, cluster)
	local id, count = plan.hex(cluster.id), #facts.voters(cluster)
	if count == 0 then
		return ("cluster %s is being bootstrapped on %s; this node waits until that cluster has quorum"):format(id,
			table.concat(cluster.witnesses, ", "))
	end
	local needed = count == 1 and "its only voter" or ("%d of its %d voters"):format(facts.majority(count), count)
	if f.electing then
		return ("cluster %s shows no quorum at the moment (%s must run) and may be electing a leader; checking again")
			:format(id, needed), "retry in a few seconds: the cluster may be electing a leader"
	end
	local left = 0
	for _, member in ipairs(facts.voters(cluster)) do
		if facts.responds(f, member) or facts.dead(f, member) ~= "terminated" then left = left + 1 end
	end
	if left < facts.majority(count) then
		local advice = "run `etcd-bootstrap recover` on a survivor, or restore a backup"
		return ("cluster %s has no quorum: %s must run, but too many instances are terminated. %s"):format(id, needed,
			capitalized(advice)), advice
	end
	local remedy = count == 1 and "Start etcd on that node. If its data is lost, restore a backup"
		or "Start the stopped members. If their data is lost, run `etcd-bootstrap recover` on a survivor"
	return ("cluster %s has no quorum: %s must run. %s"):format(id, needed, remedy),
		("start the voters of cluster %s; if it is being restored from a backup, restore this node too"):format(id)
end

---Waits for a cluster without quorum.  One whose probes failed may well have quorum, and is left to the next rule.
---@param f Facts
---@return Plan?
function bootstrap.no_quorum(f)
	if may_restart_unchecked(f) then return nil end
	for _, cluster in ipairs(f.clusters) do
		if not cluster.quorum and not failed_probes(f, cluster.id)[1] and not may_follow(f, cluster) then
			local reason, advice = describe_outage(f, cluster)
			return plan.wait(reason, { waiting_for = plan.waiting_for(f), advice = { advice }, cause = "no-quorum" })
		end
	end
end

---Waits while a TLS, authentication or HTTP error may be hiding a cluster.
---@param f Facts
---@return Plan?
function bootstrap.probe_errors(f)
	local failed, kinds = failed_probes(f)
	if not failed[1] or may_restart_unchecked(f) then return nil end
	local name = failed[1].instance
	local kind = kinds[name]
	return plan.wait(("cannot tell whether a cluster exists: probing etcd on %s failed with %s; check %s"):format(name,
		kind.cause, kind.check), { waiting_for = failed, exit = 4,
			advice = { ("check %s used to reach %s"):format(kind.check, name) } })
end

---Waits if etcd.data_dir seems to name the wrong directory.
---@param f Facts
---@return Plan?
function bootstrap.data_elsewhere(f)
	local other = f.data_dir.elsewhere
	if not other then return nil end
	local advice = ("set the policy key etcd.data_dir to %s, or move that data away"):format(other)
	return plan.wait(("cannot bootstrap: the data directory %s is empty, but %s holds etcd data; %s"):format(
		f.data_dir.path, other, advice), { advice = { advice } })
end

---Waits if the marker records a cluster that had quorum, or cannot be read.
---@param f Facts
---@return Plan?
function bootstrap.marker(f)
	local restarts = may_restart_unchecked(f)
	if f.marker_unknown and not restarts then
		-- The error of a custom store may not say what failed.
		local prefix = f.marker_named and "not bootstrapping: " or "cannot read the bootstrap marker: "
		return plan.wait(prefix .. f.marker_unknown,
			{ advice = { "check that this node can read the bootstrap marker, at the location in the policy key marker" } })
	end
	if not f.marker or not f.marker.confirmed or restarts and not f.journal.clusters[1] then return nil end
	for _, id in ipairs(restarts and f.journal.clusters or {}) do
		if id == f.marker.cluster_id then return nil end
	end
	local names = {}
	for i, member in ipairs(f.marker.list) do names[i] = member.name end
	local advice = { "start the cluster's members or restore a backup",
		"To discard that cluster instead, remove the marker (see the policy key `marker`)" }
	if restarts then
		advice = { "this node has no record of that cluster, and cannot check its data (etcd.data_dir = false). Start that "
			.. "cluster's members, or restore a backup if their data is lost",
			"If this node is one of them, as when a template omits the cluster token, remove the marker; this node then "
				.. "restarts its member" }
	elseif f.data_dir.state == "hidden" then
		advice = { "if a member's data volume has moved to this node, set the policy key etcd.data_dir to that directory for "
			.. "one start", "Otherwise " .. advice[1], advice[2] }
	elseif f.previous_cluster and not f.rebootstrap then
		advice = plan.steps(f.previous_cluster)
		advice[1] = ("other signs of earlier data: %s. %s"):format(f.previous_cluster.evidence, capitalized(advice[1]))
		advice[#advice] = advice[#advice] .. ". An empty cluster also requires removing the bootstrap marker"
	end
	return plan.wait(("the bootstrap marker records that cluster %s previously ran on %s. %s"):format(
		plan.hex(f.marker.cluster_id), table.concat(names, ", "), sentences(advice)), { advice = advice })
end

-- Returns a `wait` plan if an instance's state or address keeps it from being an initial member.
local function wait_for_instances(f)
	local unstable, unaddressed = {}, {}
	for _, instance in ipairs(f.inventory.instances) do
		if instance.state == "leaving" or instance.state == "unknown" then
			table.insert(unstable, { instance = instance.id,
				why = instance.why and "the instance " .. instance.why
					or ("the provider reports the instance's state as %s"):format(instance.state) })
		elseif instance.state ~= "dead" and not instance.peer_url then
			local kinds = table.concat(options.sorted(instance.addresses or {}), ", ")
			table.insert(unaddressed, { instance = instance.id,
				why = kinds == "" and "the instance has no address yet"
					or ("the instance has no address of the type that the policy key etcd.address selects; "
						.. "its address types are: %s"):format(kinds) })
		end
	end
	if unstable[1] then
		return plan.wait("cannot bootstrap while an instance is leaving service or in an unknown state; waiting until that "
			.. "instance is in service or terminated", { waiting_for = unstable,
				advice = { ("check the state of %s at the provider"):format(plan.names(unstable)) } })
	elseif f.founding then
		return nil
	elseif unaddressed[1] then
		return plan.wait("waiting to bootstrap: an instance has no address yet, and every initial member needs one",
			{ waiting_for = unaddressed, advice = { ("check the addresses of %s at the provider, and the policy key "
				.. "etcd.address"):format(plan.names(unaddressed)) } })
	end
	local own = facts.instance(f, f.inventory.self)
	local state = own and (own.state == "dead" and "terminated" or own.state) or "missing"
	local advice = ("check instance %s at the provider"):format(f.inventory.self)
	return plan.wait(("cannot bootstrap: the provider reports this instance as %s, but an initial member must be running; "
		.. "%s"):format(state, advice), { advice = { advice } })
end

-- The members that a scale-down has left behind could still form the old cluster.
local function wait_for_volumes(f)
	local volumes = f.inventory.former_volumes
	if not volumes or not volumes[1] or f.rebootstrap then return nil end
	local advice = { ("raise %s until their instances run again"):format(f.inventory.size_setting or "the desired size"),
		"If their data is not needed, delete those volumes instead" }
	return plan.wait(("not bootstrapping, because volumes of instances that were scaled away may hold a cluster's data: "
		.. "%s; %s"):format(table.concat(volumes, ", "), table.concat(advice, ". ")), { advice = advice, warn = true })
end

-- Returns a `wait` plan unless the inventory is complete, has the desired size and has settled.
local function wait_for_inventory(f)
	local inventory = f.inventory
	if not inventory then return discovery_failed(f) end
	if not inventory.complete then
		return plan.wait(("cannot bootstrap until the provider's instance list is known to be complete: %s"):format(
			inventory.why or "the policy's discover function did not return `complete = true`"),
			{ advice = { "if this persists, fix what keeps the provider from listing every instance" } })
	end
	if not f.desired then
		return plan.wait "cannot bootstrap: the desired cluster size is unknown; set the policy key size"
	end
	local wait = wait_for_instances(f) or wait_for_volumes(f)
	if wait then return wait end
	if #f.founding.list ~= f.desired then
		return plan.wait(("waiting to bootstrap: found %s, but the desired size is %d; the provider must list exactly "
			.. "that many"):format(plan.count(#f.founding.list, "instance"), f.desired))
	end
	if not facts.settled(f) then
		return plan.wait(("waiting to bootstrap: the instance list must stay unchanged for %g s"):format(inventory.lag),
			{ advice = { "start etcd-bootstrap on every node, if it is not running; it retries until the provider's instance "
				.. "list stops changing" } })
	end
end

local function claim(f, grounds)
	return plan.of("claim", ("%s; preparing to bootstrap cluster %s"):format(
		#f.founding.list == 1 and "the only node has no data" or grounds, plan.hex(f.founding.cluster_id)),
		{ members = f.founding.list })
end

local function new(f, grounds)
	local id, members = plan.hex(f.founding.cluster_id), f.founding.list
	if #members > 1 then
		return plan.of("new", ("%s; bootstrapping cluster %s"):format(grounds, id), { members = members })
	end
	local reason = (f.marker_configured or f.backups) and "bootstrapping single-node cluster %s"
		or "bootstrapping single-node cluster %s. If its disk is lost, an empty cluster would replace it unnoticed. To "
			.. "prevent that, set the policy key `backup`"
	return plan.of("new", reason:format(id), { members = members, warn = true })
end

-- found = "refused": nodes cannot reach each other before etcd runs, so refused connections replace the roll call.
local function without_roll_call(f, claimed)
	local seconds = facts.limits.refusing
	if not f.refused_since or f.clock - f.refused_since < seconds then
		return plan.wait(("waiting to bootstrap: all other nodes must refuse connections for %d s, to show that none of "
			.. 'them runs etcd (found = "refused" in the policy)'):format(seconds), { waiting_for = plan.waiting_for(f) })
	end
	local grounds = ("every other node has refused connections for %d s or is part of this bootstrap"):format(seconds)
	return (claimed or f.data_dir.state == "hidden") and new(f, grounds) or claim(f, grounds)
end

-- Returns a `wait` plan while another node may still start etcd on the strength of this node's outdated claim.
local function wait_for_release(f)
	local waiting = facts.roll_call(f, "released")
	if not waiting[1] then return nil end
	local listed = {}
	for _, instance in ipairs(f.inventory.instances) do listed[instance.etcd_name or instance.id] = true end
	local stuck = not f.journal.clusters[1]
	for _, node in ipairs(waiting) do stuck = stuck and not listed[node.instance] end
	local advice = stuck and ("if %s will never run again, remove claim.json from the WAL directory (by default "
		.. "%s/member/wal) on each node that logs this"):format(plan.names(waiting), f.data_dir.path) or nil
	local reason = advice and ("the instance list changed during the bootstrap and no longer includes %s. %s"):format(
		plan.names(waiting), capitalized(advice))
		or "the instance list changed during the bootstrap; waiting until no other node can still bootstrap with the "
			.. "previous list"
	return plan.wait(reason, { waiting_for = waiting, advice = { advice } })
end

-- Returns a `wait` plan until every node has reached a stage of the roll call.
local function wait_for_stage(f, stage, reason)
	local waiting, size = facts.roll_call(f, stage), #f.founding.list
	return waiting[1] and plan.wait(reason:format(size - #waiting, size), { waiting_for = waiting })
end

local function next_step(f)
	local held, size = f.data_dir.claim, #f.founding.list
	local has_claim = held ~= nil and held.kind == "founding"
	local current = has_claim and held.cluster_id == f.founding.cluster_id
	if f.found == "refused" then return without_roll_call(f, current) end
	if f.data_dir.state == "hidden" then
		local advice = { "set the policy key `etcd.data_dir` to etcd's data directory", "If etcd-bootstrap cannot see that "
			.. 'directory, set `found = "refused"` and a `marker` store, which records the bootstrap on shared storage. '
			.. "Do not set `found` if the cluster already exists: start etcd by hand on one member, and the others follow" }
		return plan.wait("cannot bootstrap: with etcd.data_dir = false, this node cannot confirm that it has no data. "
			.. sentences(advice), { advice = advice })
	end
	if current then
		return wait_for_stage(f, "ready", "waiting to bootstrap: %d of %d nodes ready to start etcd")
			or new(f, ("all %d nodes are ready"):format(size))
	end
	return has_claim and wait_for_release(f)
		or wait_for_stage(f, "empty", "waiting to bootstrap: %d of %d nodes confirmed an empty data directory")
		or claim(f, ("all %d nodes have an empty data directory"):format(size))
end

local function probe_named(f, name)
	for key, probe in pairs(f.probes) do
		if key == name or probe.name == name then return probe end
	end
	return {}
end

local function default_advice(f, waiting)
	if not waiting or not waiting[1] then
		local too_few = f.founding and #f.founding.list < (f.desired or 0)
		return f.inventory and "compare the instances that etcd-bootstrap status lists with the desired size (the policy key "
			.. "size, or the provider's capacity)" .. (too_few and ", and start a new node for each missing one" or "") or nil
	end
	local stopped, responding, refused = {}, {}, false
	for _, node in ipairs(waiting) do
		local probe = probe_named(f, node.instance)
		refused = refused or probe.verdict == "refused" and not probe.incomplete
		if probe.verdict == "waiting" then
			table.insert(responding, node)
		elseif probe.code == "dns" then
			return ("the host name of %s does not resolve; correct it, or its DNS record"):format(node.instance)
		elseif probe.code ~= "timeout" and probe.code ~= "unreachable" then -- that is the network, or a node that is down
			table.insert(stopped, node)
		end
	end
	if stopped[1] then
		return ("check that etcd-bootstrap is running, with the same instance list, on %s%s"):format(plan.names(stopped),
			refused and "; if etcd already runs there, check the policy keys etcd.client_port and etcd.peer_port" or "")
	end
	return responding[1] and ("if this persists, run `etcd-bootstrap diagnose` on %s: it may have another instance list, "
		.. "or a firewall may keep it from reaching this node at %s"):format(plan.names(responding), f.me.peer_urls[1]) or nil
end

---Takes the next step towards a new cluster.  As the last rule, it always returns a plan.
---@param f Facts
---@return Plan
function bootstrap.new_cluster(f)
	if may_restart_unchecked(f) and f.me.peer_urls[1] then
		return plan.of("start", "restarting this node's member without checking its data (etcd.data_dir = false). If the "
			.. "data is gone, etcd exits. To bootstrap an empty cluster instead, "
			.. (f.marker and "remove the marker and " or "") .. "rerun with `--override previous-cluster`"
			.. (f.found == "refused" and "" or ' and `found = "refused"`'), { warn = true })
	end
	local step = wait_for_inventory(f) or next_step(f)
	if step.action ~= "wait" then return step end
	-- The safety gate will refuse this bootstrap.  Say so now, rather than once every node is up.
	local previous = not f.rebootstrap and not f.restore and f.previous_cluster
	if previous then
		local remedy = plan.steps(previous)
		plan.advise(step, { "start any member that still has its data", capitalized(remedy[1]), table.unpack(remedy, 2) })
		step.reason = ("%s. Signs of an earlier cluster also block the bootstrap: %s. %s"):format(step.reason,
			previous.evidence, capitalized(step.advice))
	end
	return step.advice and step or plan.advise(step, { default_advice(f, step.waiting_for) })
end

return bootstrap

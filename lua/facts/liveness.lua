-- liveness.lua - which machine a member or a founder has, and whether that one is there or gone, by the provider's
-- list. Pure.  What proves that it is gone is decided in src/gate/liveness.c.
-- SPDX-License-Identifier: MIT
local facts = require "facts.clusters"
local gate = require "core.gate"
local tables = require "util.tables"

local alive = {}

-- The machines that a member may run on -> list, whether they were found by name.  The name counts where the member
-- has one, else the address.
function alive.instances_of(member, inventory)
	local found = {}
	for _, instance in ipairs(inventory.instances) do
		if member.name ~= "" and instance.etcd_name == member.name then table.insert(found, instance) end
	end
	if found[1] then return found, true end
	for _, instance in ipairs(inventory.instances) do
		if facts.at_address(instance, member, inventory.resolved) then table.insert(found, instance) end
	end
	return found, false
end

-- The machines that are surely the member's own.  One that has only its address may be its successor: clouds give the
-- address of a terminated machine to the next.
function alive.own_instances(member, inventory)
	local instances, by_name = alive.instances_of(member, inventory)
	return (by_name or member.name == "") and instances or {}
end

-- Writes into each member of the cluster its machine, and into each machine its member.  A machine that is not dead
-- counts before a dead one.
function alive.match(inventory, cluster)
	if not inventory or not cluster then return end
	for _, member in ipairs(cluster.members) do
		local candidates = alive.instances_of(member, inventory)
		for _, instance in ipairs(candidates) do
			if not member.instance or instance.state ~= "dead" then member.instance = instance.id end
			if not instance.member or instance.state ~= "dead" then instance.member = member.id end
		end
	end
end

-- Whether the member's machine, or one at its address, is listed and not dead.
function alive.may_live(member, inventory)
	return tables.any(alive.instances_of(member, inventory), function(instance) return instance.state ~= "dead" end)
end

-- Whether it proves that a machine is gone when no machine of this name is listed.
function alive.absence_counts(name, inventory, cluster)
	return gate.liveness({ inventory = inventory, cluster = cluster }, { name = name }).exhaustive
end

-- Whether the member's machine is dead: "word" (the provider said so), "absence" (from a list that
-- is exhaustive and settled, nobody else having its address), or nil. For a voter that was added and has never
-- started, the list need not be exhaustive. Such a learner has its own timeout instead.
function alive.dead(member, inventory, cluster)
	if not inventory or alive.may_live(member, inventory) then return nil end
	if alive.own_instances(member, inventory)[1] then return "word" end -- a listed machine's state needs no proof
	local verdict = gate.liveness({ inventory = inventory, cluster = cluster }, member)
	return verdict.gone and (verdict.exhaustive or not member.learner) and "absence" or nil
end

---Returns whether this node has started without peers for a member, and nothing shows that its etcd has run. An etcd
---that runs with quorum gives its member the node's name.
---@param f Facts
---@param member Member|Founder
---@return boolean
function alive.on_trial(f, member)
	local trial = f.data_dir.trial or {}
	return trial.member_id == member.id and trial.name == member.name and (trial.instance or f.me.id) == f.me.id
end

-- Returns whether another instance's data volume may have moved here. Only a start that has failed in spite of quorum
-- shows that it has not. Facts without `trial`, as in specs and older recordings, stand for the time after that start.
local function may_have_data(f, member)
	local trial = f.data_dir.trial
	if not trial then return f.journal.clusters[1] ~= nil end
	return not (f.cluster and trial.quorum and member.name ~= f.me.name and alive.on_trial(f, member))
end

---With hidden data, returns the ID of the other instance that the provider knows by a member's name, unless this node
---may have that member's data.
---@param f Facts
---@param member Member|Founder
---@return string?
function alive.other_owner(f, member)
	local hidden = f.data_dir and f.data_dir.state == "hidden"
	if not hidden or not f.inventory or f.me.running or member.started == false then return nil end
	if may_have_data(f, member) then return nil end
	local own_name = member.name == f.me.name
	for _, instance in ipairs(f.inventory.instances) do
		if instance.etcd_name == member.name and instance.id ~= f.inventory.self then return instance.id end
	end
	return not own_name and tables.contains(f.inventory.forgotten, member.name) and member.name or nil
end

-- The listed machines that may be this member, where the only sign that the member is gone is that it is not listed:
-- all that are not dead, are not this machine or another member's, and do not answer as another member or as an empty
-- machine.  An empty machine with a claim for this cluster may be a member that has never started.
alive.strangers = gate.unmatched

-- Since when the provider has called the member's machine dead, as Unix time; 0 where it does not say.
function alive.dead_since(member, inventory)
	local since = 0
	for _, instance in ipairs((alive.instances_of(member, inventory))) do
		since = math.max(since, instance.since or 0)
	end
	return since
end

-- The members for whose machines a provider may ask by id, since they are not listed as booting or live: the members
-- of the cluster, or those that this disk's unfinished founding and the marker name.  A machine that is listed as
-- dead stays among them: it may be listed only because it was asked for.
function alive.missing(f)
	local list = {}
	local function add(members)
		for _, member in ipairs(members) do
			local instances = f.inventory and alive.own_instances(member, f.inventory) or {}
			if not tables.any(instances, facts.counts_in) then table.insert(list, member) end
		end
	end
	if f.cluster then add(f.cluster.members) return list end
	local claim = f.data_dir.claim
	add(f.data_dir.unused and f.data_dir.founders or claim and claim.list or {})
	add(f.marker and f.marker.list or {})
	for _, probe in pairs(f.data_dir.state == "hidden" and f.probes or {}) do -- for alive.other_owner
		add(tables.filter(probe.members or {}, function(member) return not tables.find(list, "name", member.name) end))
	end
	return list
end

-- The name of the machine that answers for a founder: the founder's own, or, where the list proves that no machine
-- has that name any more, the name of the machine at its address.  That is the same machine under a new name, or its
-- successor.
function alive.asked_as(founder, inventory, cluster)
	return inventory and gate.liveness({ inventory = inventory, cluster = cluster }, founder).renamed or founder.name
end

-- Whether a founder (or member) of the founding `cluster_id` will never take part in it: its machine
-- is dead, or its disk is empty and not promised to it.
function alive.gave_up(f, founder, cluster_id)
	if alive.dead(founder, f.inventory, f.cluster) then return true end
	local name = alive.asked_as(founder, f.inventory, f.cluster)
	for _, probe in pairs(f.probes) do
		local answer = probe.verdict == "waiting" and probe.answer
		if answer and answer.name == name then return answer.claim ~= cluster_id end
	end
	return false
end

-- How many of these founders (or members), not counting this machine, will never take part in the founding, and
-- whether these are so many that it can never finish.
function alive.lost(f, founders, cluster_id)
	local gone, n = 0, #founders
	for _, founder in ipairs(founders) do
		if not facts.is_mine(founder, f.me) and alive.gave_up(f, founder, cluster_id) then gone = gone + 1 end
	end
	return gone, n > 0 and gone > n - facts.majority(n)
end

return alive

-- Finds out which address the member of an instance uses, if the instance has several. The evidence is the member
-- lists of running etcds, or else this node's data, the marker, the roll call, or the backup that is being restored.
--
-- A node without data ignores its own past unless a cluster responds, because the nodes of a bootstrap must all
-- arrive at the same addresses.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local clusters = require "facts.clusters"
local hostnames = require "reconcile.observe.hostnames"
local identity = require "facts.identity"
local lazy = require "util.lazy"
local bootstrap_addresses = lazy "reconcile.observe.bootstrap_addresses"
local database = lazy "etcd.storage.database"
local known_members = lazy "reconcile.observe.known_members"
local log = require "core.log"
local member_addresses = lazy "facts.member_addresses"
local net = require "core.net"
local private = require "util.private"
local probing = require "standing.probing"
local secondary = lazy "reconcile.observe.secondary"
local tables = require "util.tables"
local tentative = require "reconcile.observe.tentative"

local multihomed = {}

-- By state directory, which outlasts a supervisor's runs. `listed` has the members in the last pass's responses,
-- `marked`, `initial` and `restored` those of the marker, the roll call and the backup, and `own` this node's, even
-- once it is removed. `rejected` and `undecided` are the last results of secondary.reject, for the clusters `weighed`.
local state_of = private(function() return { listed = {}, restored = {}, own = {}, rejected = {} } end)

---Returns whether any instance has other addresses.
---@param inventory Inventory?
---@return boolean
function multihomed.any(inventory)
	return inventory ~= nil and tables.any(inventory.instances, function(instance) return instance.other_addresses end)
end

local function stored_members(run, data)
	local members = data.state == "member" and not data.locked and database.members(run.place.database) or {}
	return members[1] and members or data.founders or {}
end

---@return Past
local function past_of(run, data)
	local members, cluster_id = known_members.recall(run, data.cluster_id)
	if data.claim and data.claim.list then members, cluster_id = data.claim.list, data.claim.cluster_id end
	return { cluster_id = cluster_id or data.cluster_id, members = members or stored_members(run, data),
		restored = state_of(run.state).restored }
end

local function current_members(run, data)
	local state = state_of(run.state)
	if state.listed[1] or data.unused then return state.listed end
	if data.state == "empty" then return state.initial or state.restored end
	return known_members.recall(run, data.cluster_id) or state.marked or stored_members(run, data)
end

-- An empty node does not take a deleted instance's member for its own: it may only hold that one's floating address.
local function own_members(run, data, inventory, variants)
	local state = state_of(run.state)
	if data.member_id then
		return { clusters.find(state.listed, data.member_id) or clusters.find(stored_members(run, data), data.member_id) }
	end
	local members, by_name = member_addresses.members_of(variants, inventory, current_members(run, data))
	if by_name or not state.listed[1] then state.own = by_name and members or {} end
	return state.own[1] and state.own
		or tables.filter(members, function(member) return data.state ~= "empty" or (member.name or "") == "" end)
end

-- A provider may offer one address as either kind, which must not defeat a change from one kind to the other.
local function changed_kind(before, now)
	return before ~= now and tables.contains(check.address_keys, before) and tables.contains(check.address_keys, now)
end

-- Returns the set of the hosts that this node's member uses or last used. Its peer URL alone counts if the node has
-- served clients there; otherwise it may be on a separate peer network.
local function own_hosts(run, data, inventory, variants)
	local members, last = own_members(run, data, inventory, variants), run.state:recall "me"
	local hosts = member_addresses.hosts(members)
	if not last or data.state == "empty" and not (state_of(run.state).listed[1] and last.id == inventory.self) then
		return hosts
	end
	if changed_kind(last.wanted, run.policy.etcd.address) then return { [net.url(variants[1].peer_url).host] = true } end
	for _, variant in ipairs(members[1] and variants or {}) do
		local host = net.url(variant.peer_url).host
		local ran_there = net.address(host) and (host == last.address or host == last.former)
		if ran_there and tables.contains(members[1].peer_urls, variant.peer_url) then return { [host] = true } end
	end
	for _, host in pairs { last.address, last.own } do hosts[host] = true end
	return hosts
end

---Returns the address that this node has left, to be remembered with a start as `me`. Its member's peer URL may still
---be there, and the node then returns when the policy and the provider permit that again.
---@param run Run
---@param me Me
---@return string?
function multihomed.former_address(run, me)
	local last = run.state:recall "me" or {}
	local former = identity.is_local(last.former) and last.former or last.address
	return former ~= me.address and not changed_kind(last.wanted, run.policy.etcd.address) and former or nil
end

-- (waits)
local function resolve_names(run, inventory)
	local names = {}
	for _, instance in ipairs(inventory.instances) do
		local host = instance.other_addresses and instance.peer_url and net.url(instance.peer_url).host
		if host and not net.address(host) then names[host] = true end
	end
	return hostnames.resolve(run, names)
end

local function report(run, inventory, preferred)
	local state, mine = state_of(run.state), clusters.myself(inventory)
	local guess = not state.warned and member_addresses.guess(run.policy, inventory)
	if guess then
		state.warned = true
		log.warn(guess)
	end
	if run.acts and mine and preferred and preferred.peer_url ~= mine.peer_url and state.logged ~= mine.peer_url then
		state.logged = mine.peer_url
		log.info(("using the address %s instead of the provider's choice, %s, to match the existing members")
			:format(net.url(mine.peer_url).host, net.url(preferred.peer_url).host))
	end
end

---(waits) Moves the instances to the addresses of their members, as far as those are known.
---@param run Run
---@param inventory Inventory?
---@param data DataDir
---@return boolean changed
function multihomed.apply(run, inventory, data)
	if not inventory or not multihomed.any(inventory) then return false end
	local mine = clusters.myself(inventory)
	local variants = mine and identity.variants(run.policy, inventory, mine) or {}
	local changed = member_addresses.retain(run.policy, inventory, current_members(run, data),
		variants[1] and own_hosts(run, data, inventory, variants), resolve_names(run, inventory))
	report(run, inventory, variants[1])
	return changed
end

-- Returns whether an instance responds at its present address, or a cluster with quorum says where its member is.
-- A roll call response counts only after the claim, so that every node of a bootstrap has seen the same clusters.
local function is_located(f, instance)
	local probe = f.probes[instance.id]
	if probe and (clusters.is_etcd(probe) or probe.verdict == "waiting" and f.data_dir.claim) then return true end
	return tables.any(f.probes, function(other)
		return other.verdict == "quorum" and tables.find(other.members, "name", instance.etcd_name)
	end)
end

---(waits) Learns the members' addresses from this pass's probes, and from the other addresses of the instances that did
---not respond. Without those, a new node would overlook a cluster that runs entirely on a second network.
---@param run Run
---@param f table  the facts so far; at least `inventory`, `probes`, `data_dir` and `journal`
---@return boolean changed  the instances must be probed again
function multihomed.search(run, f)
	if not multihomed.any(f.inventory) then return false end
	local urls, listed = {}, {}
	for _, instance in ipairs(f.inventory.instances) do
		local wanted = instance.state ~= "dead" and not is_located(f, instance)
		for _, variant in ipairs(wanted and identity.variants(run.policy, f.inventory, instance) or {}) do
			local probed = variant.peer_url == instance.peer_url
			if not probed and not tables.contains(urls, variant.peer_url) then table.insert(urls, variant.peer_url) end
		end
	end
	local state, probes = state_of(run.state), {}
	for _, part in ipairs { f.probes, probing.at(run, f, urls) } do
		for _, probe in pairs(part) do probes[probe.peer_url] = tables.copy(probe) end
	end
	state.rejected, state.undecided = secondary.reject(run, f, probes, function() return past_of(run, f.data_dir) end)
	state.weighed = {}
	for _, probe in pairs(probes) do
		if probe.cluster_id then state.weighed[probe.cluster_id] = true end
		local rejected = state.rejected[probe.cluster_id]
		local members = (not rejected or rejected.followed) and probe.members or {}
		table.move(members, 1, #members, #listed + 1, listed)
	end
	local last = not listed[1] and not (f.marker or {}).confirmed and tentative.recall(run, f.data_dir)
	if last and not state.rejected[last.cluster_id] then listed = { last } end
	state.initial = f.founding and not listed[1] and bootstrap_addresses.find(run, f, probes) or nil
	state.listed, state.marked = listed, f.marker and f.marker.list or state.marked
	return multihomed.apply(run, f.inventory, f.data_dir)
end

---Returns whether the last search saw every cluster that responds. One that has come up since may be a neighbour's.
---@param run Run
---@param probes table<string, Probe>
---@return boolean
function multihomed.has_weighed(run, probes)
	local weighed = state_of(run.state).weighed
	return not tables.any(probes, function(probe) return probe.cluster_id and not weighed[probe.cluster_id] end)
end

---Returns the cluster at secondary addresses that keeps this node from joining or bootstrapping.
---@param run Run
---@param f Facts
---@return Unproven?
function multihomed.unproven(run, f)
	local repeated = tentative.unproven(run, f)
	if repeated or not multihomed.any(f.inventory) then return repeated end
	local state = state_of(run.state)
	if f.cluster then return state.rejected[f.cluster.id] end
	return state.undecided
end

---(waits) Learns the members' addresses from the backup that an automatic restore has selected.
---@param run Run
---@param f Facts
---@return boolean changed
function multihomed.follow_backup(run, f)
	state_of(run.state).restored = { { peer_urls = f.restore and f.restore.peer_urls or {} } }
	return multihomed.apply(run, f.inventory, f.data_dir)
end

return multihomed

-- clusters.lua - combines what was seen: it groups the answers by cluster, matches members with machines by name and by
-- parsed address, and says what follows for a machine.  Pure.
-- SPDX-License-Identifier: MIT
local data_sets = require "facts.data_sets"
local net = require "core.net"
local tables = require "util.tables"

local facts = {}

local ETCD = { quorum = true, learner = true, ["no-quorum"] = true, founding = true }

-- Helpers -------------------------------------------------------------------------------------

function facts.majority(n)
	return n // 2 + 1
end

-- An etcd answered there, in whatever condition.
function facts.is_etcd(probe)
	return ETCD[probe.verdict] == true
end

local function host(url)
	local parsed = url and net.url(url)
	return parsed and parsed.host
end

local function has_url(urls, url)
	return tables.any(urls, function(candidate) return net.same(candidate, url) end)
end

local function overlap(addresses, others)
	return tables.any(addresses or {}, function(address) return tables.contains(others, address) end)
end

-- Whether two hosts are the same machine; `resolved` has the addresses of host names.
local function same_place(one, other, resolved)
	if not one or not other then return false end
	local here, there = resolved and resolved[one], resolved and resolved[other]
	return one == other or tables.contains(here, other) or tables.contains(there, one) or overlap(here, there)
end

-- Whether an address of an instance, or of a probe, is one of the member's.
function facts.at_address(there, member, resolved)
	for _, url in ipairs(member.peer_urls) do
		local its = host(url)
		if same_place(its, host(there.peer_url), resolved) then return true end
		for _, address in pairs(there.addresses or {}) do
			if same_place(its, address, resolved) then return true end
		end
	end
	return false
end

-- The list ------------------------------------------------------------------------------------

local function fingerprint(inventory)
	local lines = { tostring(inventory.desired) }
	for _, instance in ipairs(inventory.instances) do
		table.insert(lines, instance.id .. "\0" .. instance.state)
	end
	for _, name in ipairs(inventory.forgotten or {}) do
		table.insert(lines, name .. "\0forgotten")
	end
	return table.concat(lines, "\n")
end

-- Notes when this list was read, and since when it has been the same.  Of a read that took long, its beginning counts
-- for the last read, and its end for the first.  `memory` lasts for the run.
function facts.track(memory, inventory, began, ended)
	local print = fingerprint(inventory)
	if memory.fingerprint ~= print then
		memory.fingerprint, memory.since = print, ended
	end
	inventory.read = began
	inventory.same_since = inventory.lag == 0 and math.min(began, memory.since) or memory.since
	return inventory
end

function facts.settled(inventory)
	return inventory.read - inventory.same_since >= inventory.lag
end

-- The facts as they will be once the list has been the same for long enough.
function facts.once_settled(f)
	local inventory = setmetatable({ lag = -math.huge }, { __index = f.inventory })
	return setmetatable({ inventory = inventory }, { __index = f })
end

-- The listed machine with this id.
function facts.instance(inventory, id)
	return tables.find(inventory and inventory.instances, "id", id)
end

function facts.myself(inventory)
	return inventory and facts.instance(inventory, inventory.self)
end

-- Whether a machine takes part in a founding.
function facts.counts_in(instance)
	return instance.state == "booting" or instance.state == "live"
end

-- The founding list: every booting or live instance, sorted bytewise by name -> Founder[]
function facts.founders(inventory)
	local list = {}
	for _, instance in ipairs(inventory.instances) do
		if facts.counts_in(instance) and instance.peer_url then
			table.insert(list, { name = instance.etcd_name, peer_urls = { instance.peer_url } })
		end
	end
	table.sort(list, function(a, b) return a.name < b.name end)
	return list
end

-- Clusters ------------------------------------------------------------------------------------

-- Whether a probe's member list is better than another's: one with quorum first, then the one that has applied more.
local function knows_more(probe, other)
	if not other then return true end
	local quorum = probe.verdict == "quorum"
	if quorum ~= (other.verdict == "quorum") then return quorum end
	return (probe.applied or -1) > (other.applied or -1)
end

---Returns whether an alarm of this kind names the member.
---@param cluster Cluster
---@param kind string
---@param id Id?
---@return boolean
function facts.has_alarm(cluster, kind, id)
	return tables.any(cluster.alarms, function(alarm) return alarm.alarm == kind and alarm.member_id == id end)
end

-- Every witness tells of the same alarms; each is noted once.
local function note_alarms(cluster, alarms)
	for _, alarm in ipairs(alarms or {}) do
		if not facts.has_alarm(cluster, alarm.alarm, alarm.member_id) then table.insert(cluster.alarms, alarm) end
	end
end

local function by_kind(a, b)
	if a.alarm ~= b.alarm then return a.alarm < b.alarm end
	return (a.member_id or "") < (b.member_id or "")
end

-- Every cluster that was seen, those with quorum first, then by id -> Cluster[]. Two can have the same id.
-- `me`: this machine, whose own answer never counts for "strong".
function facts.clusters(probes, me)
	local by_id, clusters = {}, {}
	data_sets.number(probes)
	local function group(probe)
		local key = ("%s %s"):format(probe.cluster_id, probe.data_set)
		local cluster = by_id[key]
		if not cluster then
			cluster = { id = probe.cluster_id, quorum = false, witnesses = {}, lists = {}, endpoints = {}, members = {},
				alarms = {} }
			by_id[key] = cluster
			table.insert(clusters, cluster)
		end
		return cluster
	end
	local best = {}
	for _, key in ipairs(tables.sorted(probes)) do
		local probe = probes[key]
		if probe.cluster_id then
			local cluster = group(probe)
			table.insert(cluster.witnesses, key)
			note_alarms(cluster, probe.alarms)
			if probe.verdict == "quorum" then
				cluster.quorum = true
				cluster.leader = cluster.leader or probe.leader
				cluster.version = cluster.version or probe.cluster_version
				cluster.disputed = cluster.disputed or probe.disputed
				cluster.api = cluster.api or probe.api
				table.insert(cluster.lists, probe.members)
				-- The leader first: in etcd 3.4 a follower forwards a promotion without the login that came with it.
				local leads = probe.member_id ~= nil and probe.member_id == probe.leader
				if not probe.outvoted then
					table.insert(cluster.endpoints, leads and 1 or #cluster.endpoints + 1, probe.client_url)
				end
			end
			if probe.members and knows_more(probe, best[cluster]) then
				best[cluster] = probe
				cluster.members = probe.members
			end
		end
	end
	for _, cluster in ipairs(clusters) do
		cluster.strong = facts.strong(cluster, probes, me)
		table.sort(cluster.alarms, by_kind)
	end
	table.sort(clusters, function(a, b)
		if a.quorum ~= b.quorum then return a.quorum end
		if a.id ~= b.id then return a.id < b.id end
		return a.witnesses[1] < b.witnesses[1]
	end)
	return clusters
end

-- Whether a majority of the cluster's voters, not counting this machine, said themselves that they have quorum.
function facts.strong(cluster, probes, me)
	local voters, witnesses = facts.voters(cluster), 0
	local said = {}
	for _, probe in pairs(probes) do
		if probe.verdict == "quorum" and probe.cluster_id == cluster.id and probe.member_id then
			said[probe.member_id] = true
		end
	end
	for _, member in ipairs(voters) do
		if said[member.id] and not facts.is_mine(member, me) then witnesses = witnesses + 1 end
	end
	return witnesses >= facts.majority(#voters)
end

-- U: the one cluster with quorum; nil where there is none, or two.
function facts.one_quorum(clusters)
	local first, second = clusters[1], clusters[2]
	if first and first.quorum and not (second and second.quorum) then return first end
end

---Returns whether no single cluster has quorum, and a member of this cluster, or of any, reports that it has none.
---@param f Facts
---@param cluster_id Id?
---@return boolean
function facts.leaderless(f, cluster_id)
	for _, probe in pairs(not f.cluster and f.probes or {}) do
		if probe.verdict == "no-quorum" and (not cluster_id or probe.cluster_id == cluster_id) then return true end
	end
	return false
end

-- Two clusters, each with quorum.
function facts.two_with_quorum(f)
	local first, second = f.clusters[1], f.clusters[2]
	return first ~= nil and first.quorum and second ~= nil and second.quorum
end

-- Ranks the clusters that share an ID: 0 if no listed instance runs it, 1 for a sole voter, 2 if that is registered at
-- the peer URL at which it responds, and 3 for several voters.
local function rank(f, cluster)
	local voters, best = facts.voters(cluster), 0
	if voters[2] then return 3 end
	for _, key in ipairs(cluster.witnesses) do
		local url = f.probes[key].peer_url
		if key ~= url then best = math.max(best, voters[1] and has_url(voters[1].peer_urls, url) and 2 or 1) end
	end
	return best
end

---Returns the cluster with this ID. Of several, that is the local etcd's if it has peers or outranks the others, and
---otherwise none. Whether it is a copy of an unlisted one is left to the query through the store.
---@param f Facts
---@param id Id
---@return Cluster?
function facts.original(f, id)
	local found = tables.filter(f.clusters, function(cluster) return cluster.id == id end)
	if not found[2] then return found[1] end
	local key, own, others = (facts.probe_at(f, f.me.peer_urls[1]) or {}).key, nil, 0
	for _, cluster in ipairs(found) do
		if tables.contains(cluster.witnesses, key) then own = cluster else others = math.max(others, rank(f, cluster)) end
	end
	return own and rank(f, own) > math.min(others, 2) and own or nil
end

-- Returns the entries that pass a test, or all of them if none does.
local function prefer(list, test)
	local passed = tables.filter(list, test)
	return passed[1] and passed or list
end

---Returns this node's own cluster, with or without quorum: that of its data, or the one that has replaced it. Without
---data, it is the one that the node would join. Returns nil if that cluster does not respond, or if several fit alike.
---This describes the node, and permits no write; for that, see `original`.
---@param f Facts
---@return Cluster?
function facts.own(f)
	if not f.clusters[1] then return nil end
	local data, neighbour = f.data_dir, f.partial_list and f.partial_list.foreign and f.cluster
	local id = f.successor and not f.successor.pending and f.successor.id
		or (data.blank or not data.unused) and data.cluster_id or f.me.running and f.me.running.cluster_id
	local here = facts.probe_at(f, (f.me.peer_urls or {})[1]) or {}
	local found = tables.filter(f.clusters, function(one)
		return not (neighbour and one.quorum) and (not id or one.id == id)
	end)
	-- Among clusters with one ID, only a probe with quorum is known to be grouped with the right one.
	found = prefer(found, function(one) return here.verdict == "quorum" and tables.contains(one.witnesses, here.key) end)
	found = prefer(found, function(one) return one.quorum end)
	found = prefer(found, function(one)
		return tables.any(one.members or {}, function(member) return facts.has_my_url(member, f.me) end)
	end)
	return not found[2] and found[1] or nil
end

---Returns whether a probe proves quorum: etcd is healthy only after a quorum read, also if our login is rejected.
---@param probe Probe
---@return boolean
function facts.proves_quorum(probe)
	return probe.verdict == "quorum" or probe.verdict == "learner" or probe.healthy == true
end

---Returns whether some probe proves that a cluster has quorum.
---@param f Facts
---@param cluster_id Id
---@return boolean
function facts.works(f, cluster_id)
	return tables.any(f.probes, function(probe) return probe.cluster_id == cluster_id and facts.proves_quorum(probe) end)
end

-- An etcd of this cluster that may work although this cannot be seen from here -> its probe: it says that it is
-- healthy, or it asks for a login before it says more.
function facts.unseen(f, cluster_id)
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == cluster_id and probe.verdict == "unknown" and (probe.healthy or probe.login) then
			return probe
		end
	end
end

local REJECTIONS <const> = { tls = true, auth = true, denied = true }

---Returns whether a probe failed on a certificate or a login, which says nothing about that etcd's health.
---@param probe Probe
---@return boolean
function facts.is_rejected(probe)
	return probe.verdict == "unknown" and (probe.login or REJECTIONS[probe.code]) or false
end

-- Such a majority may have quorum without the members that do respond.
local function majority_rejects(f, members)
	local voters = facts.voters { members = members or {} }
	return #tables.filter(voters, function(member)
		local probe = facts.probe_at(f, member.peer_urls[1])
		return probe and (facts.is_rejected(probe) or probe.verdict == "unknown" and probe.client_tls)
	end) >= facts.majority(#voters)
end

---Returns what keeps this node from seeing whether a cluster has quorum, or nil if nothing but the cluster itself does.
---@param f Facts
---@return string?
function facts.obstacle(f)
	if next(f.probes or {}) == nil then return f.inventory_why and "discovery failed: " .. f.inventory_why end
	local first
	for _, probe in pairs(f.probes) do
		local leaderless = probe.verdict == "no-quorum" and not facts.unseen(f, probe.cluster_id)
		if leaderless and not majority_rejects(f, probe.members) then return nil end
		local hides = facts.is_rejected(probe) or probe.verdict == "unknown" and probe.healthy
		if hides and (not first or probe.peer_url < first.peer_url) then first = probe end
	end
	return first and first.why
end

---Returns whether NOSPACE is active, and no other alarm.
---@param cluster Cluster
---@return boolean
function facts.out_of_space(cluster)
	for _, alarm in ipairs(cluster.alarms) do
		if alarm.alarm ~= "NOSPACE" then return false end
	end
	return cluster.alarms[1] ~= nil
end

function facts.voters(cluster)
	return tables.filter(cluster.members, function(member) return not member.learner end)
end

-- Whether any of the lists that the members gave contains the member.
function facts.listed(cluster, id)
	return tables.any(cluster.lists, function(members) return facts.find(members, id) end)
		or facts.find(cluster.members, id) ~= nil
end

-- Members -------------------------------------------------------------------------------------

-- Whether a member is this machine's: it has this machine's peer URL, its name, or the id in its claim.
function facts.is_mine(member, me, claim)
	if me.name and member.name == me.name then return true end
	if claim and claim.member_id == member.id then return true end
	return facts.has_my_url(member, me)
end

-- Whether a member has one of this node's peer URLs.
function facts.has_my_url(member, me)
	return tables.any(me.peer_urls or {}, function(url) return has_url(member.peer_urls, url) end)
end

function facts.at_my_address(member, me)
	for _, url in ipairs(me.peer_urls or {}) do
		if not has_url(member.peer_urls, url) then return false end
	end
	return me.peer_urls ~= nil and me.peer_urls[1] ~= nil
end

-- Whether a host is this machine.  A name that cannot be resolved counts as this machine, since nothing else is known
-- of it.
function facts.is_here(host_, me, resolved)
	local there = resolved and resolved[host_]
	if tables.contains(me.addresses, host_) then return true end
	if not there then return not net.address(host_) end
	return overlap(there, me.addresses)
end

-- Whether this machine's own member has no peer URL that leads to this machine.
function facts.moved(member, me, resolved)
	if not (me.peer_urls and me.peer_urls[1]) or facts.at_my_address(member, me) then return false end
	for _, text in ipairs(member.peer_urls) do
		local its = net.url(text)
		for _, mine in ipairs(its and me.peer_urls or {}) do
			local own = net.url(mine)
			local alike = own.scheme == its.scheme and own.port == its.port
			if alike and facts.is_here(its.host, me, resolved) then return false end
		end
	end
	return true
end

-- Whether a host name in the member's peer URLs resolves to this machine, and to no other that is listed.
function facts.named_here(member, f)
	local resolved = f.inventory.resolved or {}
	local mine = tables.any(member.peer_urls, function(url) return overlap(resolved[host(url) or ""], f.me.addresses) end)
	for _, instance in ipairs(mine and f.inventory.instances or {}) do
		local other = instance.id ~= f.inventory.self and instance.state ~= "dead"
		if other and facts.at_address(instance, member, resolved) then return false end
	end
	return mine
end

function facts.find(members, id)
	return tables.find(members, "id", id)
end

-- Whether no etcd answers as this member.  Another process at its address does not count.
function facts.silent(member, probes)
	return not tables.any(probes, function(probe) return probe.member_id == member.id and facts.is_etcd(probe) end)
end

---Returns the names of the running voters that the instance list lacks. They are matched by their responses, since two
---clusters from one template have the same names.
---@param f Facts
---@param cluster Cluster?  by default, `f.cluster`
---@return string[]
function facts.unlisted_voters(f, cluster)
	local listed, names = {}, {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local id = (f.probes[instance.id] or {}).member_id
		if id then listed[id] = true end
	end
	for _, member in ipairs(facts.voters(cluster or f.cluster)) do
		if not listed[member.id] and not facts.silent(member, f.probes) then table.insert(names, member.name) end
	end
	table.sort(names)
	return names
end

-- The probe in which this member itself answered, where its verdict is the given one.
function facts.answered(member, probes, verdict)
	for _, probe in pairs(probes) do
		if probe.member_id == member.id and probe.verdict == verdict then return probe end
	end
end

---Returns the voters that responded with quorum.
---@param f Facts
---@return Member[]
function facts.working_voters(f)
	return tables.filter(facts.voters(f.cluster), function(member) return facts.answered(member, f.probes, "quorum") end)
end

-- Returns "outvoted" or "disputed" if this member's data differs from other members'; see facts/consistency.lua.
function facts.divergence(member, probes)
	local probe = facts.answered(member, probes, "quorum")
	return probe and (probe.outvoted and "outvoted" or probe.disputed and "disputed") or nil
end

-- For each table of probes, its keys by peer URL. Probes change during a pass, so every hit is verified.
local probe_keys = setmetatable({}, { __mode = "k" })

-- The probe of this peer URL.
function facts.probe_at(f, peer_url)
	local keys = probe_keys[f.probes]
	local cached = keys and f.probes[keys[peer_url]]
	if cached and cached.peer_url == peer_url then return cached end
	keys = {}
	for key, probe in pairs(f.probes) do
		if probe.peer_url then keys[probe.peer_url] = keys[probe.peer_url] or key end
	end
	probe_keys[f.probes] = keys
	return f.probes[keys[peer_url]]
end

-- Whether this is an etcd of the founding that this machine would begin as well, which has not had quorum yet and in
-- which this machine has never started.  With found = "refused" it counts like a refused connection.
function facts.has_begun(f, probe)
	if probe.verdict ~= "founding" or not f.founding or probe.cluster_id ~= f.founding.cluster_id then return false end
	local mine = facts.find(probe.members or {}, f.founding.member_id)
	return mine and not mine.started or probe.members ~= nil and #probe.members == 0
end

---Returns the cluster whose data a node is known to have, even if its etcd cannot start.
---@param probe Probe
---@return Id?
function facts.of_data(probe)
	return (probe.incomplete or probe).cluster_id
end

---Returns the incomplete data with the highest revision that a node reports. Every restore raises the revision.
---@param f Facts
---@return IncompleteData?
function facts.newest_incomplete(f)
	local newest
	for _, probe in pairs(f.probes) do
		local data = probe.incomplete
		if data and data.revision > (newest and newest.revision or 0) then newest = data end
	end
	return newest
end

return facts

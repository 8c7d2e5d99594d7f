-- Decides whether a cluster is this node's: by the evidence that names its ID, or because the policy leads to it. Pure.
-- The safety gate makes its own check, in src/gate/foreign_cluster.c.
--
-- Invariant: a node without data changes the membership only of a cluster that its policy leads to. A secondary address
-- alone does not, since a neighbour may use it. Nor does a remembered one, since the state directory may be a copy.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local net = require "core.net"
local tables = require "util.tables"
local tokens = require "etcd.tokens"

local affiliation = {}

local MAX_NAMES = 10 -- of which every subset is tried as the list of initial members

---@alias EvidenceKind
---| "data"  # the data directory holds this cluster's data
---| "claim"  # the empty data directory is claimed for it
---| "marker"  # the marker names it, confirmed or not
---| "started"  # the journal records that this node has configured etcd as its member
---| "asked_remove"  # the journal records that this node has asked it to remove a member
---| "superseded_by"  # a restore, a recovery or an order has replaced this node's cluster with it
---| "rejoining"  # this node has moved its data aside to join it, without an order
---| "ordered"  # this node has moved its data aside to join it, and an order has named it
---| "listed"  # it responds on this node, or on a listed instance that is not dead
---| "peer_url"  # it is `f.cluster`, and has a member with this node's peer URL

---@alias ClusterEvidence table<EvidenceKind, true>

local KINDS = tables.set "data claim marker started asked_remove superseded_by rejoining ordered listed peer_url"

---Returns the evidence for each cluster that has any. `journal.seen` is none, since a node also sees its neighbours.
---@param f Facts  `me` and `cluster` may be missing
---@param successor Rejoining?
---@return table<Id, ClusterEvidence>
function affiliation.evidence(f, successor)
	local found, data = {}, f.data_dir
	---@param kind EvidenceKind
	local function add(kind, id)
		if not id then return end
		found[id] = found[id] or {}
		found[id][kind] = true
	end
	add("data", data.cluster_id)
	add("claim", data.claim and data.claim.cluster_id)
	add("marker", f.marker and f.marker.cluster_id)
	for _, id in ipairs(f.journal.clusters) do add("started", id) end
	for _, asked in ipairs(f.journal.asked_remove) do add("asked_remove", asked.cluster_id) end
	add("superseded_by", f.superseded_by)
	if successor then add(successor.ordered and "ordered" or "rejoining", successor.id) end
	for key, probe in pairs(f.probes) do
		local instance = clusters.instance(f.inventory, key)
		local is_here = f.me and tables.contains(f.me.peer_urls, probe.peer_url)
		if is_here or instance and instance.state ~= "dead" then add("listed", probe.cluster_id) end
	end
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		if clusters.has_my_url(member, f.me) then add("peer_url", f.cluster.id) end
	end
	return found
end

---Returns a test of whether a cluster has evidence of an accepted kind. Raises unless every kind is accepted or
---rejected, so that a new one is considered for each caller.
---@param accepted table<EvidenceKind, boolean>
---@return fun(evidence: ClusterEvidence?): boolean
function affiliation.accepting(accepted)
	for kind in pairs(KINDS) do assert(accepted[kind] ~= nil, "evidence is neither accepted nor rejected: " .. kind) end
	return function(evidence)
		for kind in pairs(evidence or {}) do
			if accepted[kind] then return true end
		end
		return false
	end
end

---@class Unproven  A cluster to which nothing but an address leads.
---@field cluster_id Id
---@field peer_url string  at which it responds
---@field quorum boolean
---@field followed boolean?  hidden data may be one of its members, so etcd is started there, without peers
---@field remembered boolean?  that address is from the state directory; otherwise it is an instance's secondary one

---@class SecondaryEvidence  About a cluster that responds only at secondary addresses.
---@field named boolean?  this node accepts the `ClusterEvidence` for its ID
---@field other_marker boolean?  the marker confirms another cluster
---@field in_place boolean?  it has a member at a peer URL of this node's last cluster, or of the selected backup
---@field displaced boolean?  instead, another cluster runs or is remembered at other addresses of listed instances
---@field on_primary boolean?  it has a member at the primary address of a listed instance
---@field cohabits boolean?  it runs on an instance whose node has an empty data directory
---@field has_token boolean?  the policy sets etcd.token
---@field founded fun(): boolean  whether that token gives the ID of a member
---@field record fun(): "same"|"other"|"none"|"unknown"  its recorded token; called only if that matters

---Returns whose a cluster at secondary addresses is, and for a neighbour's, why.
---@param e SecondaryEvidence
---@return "own"|"neighbour"|"unknown", string?
function affiliation.weigh(e)
	if e.named then return "own" end
	if e.other_marker then return "neighbour", "the marker names another cluster" end
	if e.displaced then return "neighbour", "this node's cluster uses other addresses" end
	-- A cluster's own members would use the policy's data directory. A copied policy has the same token.
	local own = e.cohabits and not e.in_place and "unknown" or "own"
	if e.has_token and e.founded() then return own end
	local record = e.record()
	-- A node may join without a token.
	if record == "other" and (e.has_token or e.cohabits) then return "neighbour", "it has another `etcd.token`" end
	if record == "unknown" then return "unknown" end
	if e.in_place or record ~= "other" and e.on_primary or e.has_token and record == "same" then return own end
	if e.has_token and e.cohabits then return "neighbour", "it runs beside a node with an empty `etcd.data_dir`" end
	return "unknown"
end

local function subsets(list)
	local all = { {} }
	for _, item in ipairs(list) do
		for i = 1, #all do
			all[#all + 1] = tables.copy(all[i])
			table.insert(all[#all], item)
		end
	end
	return all
end

---Returns whether a member's ID derives from a token, as it is or with the digest of the initial members' names.
---Those are sought among the members and the instances.
---@param token string
---@param members Member[]
---@param instances Instance[]
---@return boolean
function affiliation.founded_with(token, members, instances)
	local function gives_id(candidate)
		for i, id in ipairs(select(2, etcd.identify(members, candidate))) do
			if id == members[i].id then return true end
		end
		return false
	end
	local names = {}
	for _, member in ipairs(members) do names[member.name] = member.name ~= "" or nil end
	local of_members = tables.sorted(names)
	for _, instance in ipairs(instances) do names[instance.etcd_name or instance.name] = true end
	local all = tables.sorted(names)
	local lists = #all <= MAX_NAMES and subsets(all) or #of_members <= MAX_NAMES and subsets(of_members) or { of_members }
	return gives_id(token) or tables.any(lists, function(list) return gives_id(tokens.bootstrap(token, list)) end)
end

-- Returns whether a member has the instance's peer port on any of its addresses.
local function is_on(f, instance, member)
	local port, resolved = (instance.peer_url and net.url(instance.peer_url) or {}).port, (f.inventory or {}).resolved
	local on_port = { peer_urls = tables.filter(member.peer_urls, function(url)
		return not port or (net.url(url) or {}).port == port
	end) }
	return clusters.at_address(instance, on_port, resolved) or tables.any(instance.other_addresses or {}, function(list)
		return clusters.at_address({ addresses = list }, on_port, resolved)
	end)
end

---Returns whether anything but remembered addresses leads to `f.cluster`: a listed instance has one of its members, or
---this node still has its member's address and lists no other, except former ones that do not respond. A copy has the
---same marker, token and names.
---@param f Facts  with a cluster
---@param remembered Advertised[]  that cluster's members, as the state directory has them
---@param last Advertised?  this node at its last start. A copy may have started, so its member's entry takes precedence
---@param former string[]?  the peer URLs that this node listed as a member
---@return boolean
function affiliation.is_listed(f, remembered, last, former)
	local here = clusters.myself(f.inventory) or { peer_url = f.me.peer_urls[1], addresses = f.me.addresses }
	local others = tables.filter(f.inventory and f.inventory.instances or {}, function(instance)
		return instance ~= here and instance.state ~= "dead"
	end)
	-- A stopped member's address may have gone to a pod of the copy, so names count as well.
	local function is_own(member)
		return (is_on(f, here, member) or tables.contains(member.client_urls, f.me.client_urls[1]))
			and (not others[1] or (member.name or "") == "" or member.name == f.me.name)
	end
	local function is_unmoved()
		return tables.any(f.cluster.members, is_own) or tables.any(remembered, is_own)
			or last ~= nil and not tables.find(remembered, "name", last.name) and is_own(last)
	end
	local function may_be_new(instance)
		local probe = f.probes[instance.id] or {}
		return not tables.contains(former or {}, instance.peer_url) or probe.verdict == "waiting" or clusters.is_etcd(probe)
	end
	if not tables.any(others, may_be_new) and is_unmoved() then return true end
	return tables.any(others, function(instance)
		local probe = f.probes[instance.id] or {} -- a copy that has started has the same cluster ID, but no quorum
		local serves = probe.cluster_id == f.cluster.id and (probe.verdict ~= "no-quorum" or is_unmoved())
		return serves or tables.any(f.cluster.members, function(member)
			return is_on(f, instance, member)
				and (member.name == instance.etcd_name or not clusters.silent(member, f.probes) or is_unmoved())
		end)
	end)
end

return affiliation

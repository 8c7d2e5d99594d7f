-- conclude.lua - derives the facts that a policy and the gate get from what was seen: which clusters there are, which
-- machine runs which member, and which cluster the list would found.  Pure: a look, a replayed recording, a test and
-- a simulated world all derive their facts here.
-- SPDX-License-Identifier: MIT
local data_sets = require "facts.data_sets"
local etcd = require "core.etcd"
local alive = require "facts.liveness"
local facts = require "facts.clusters"
local gate = require "core.gate"
local journal = require "facts.journal"
local rollcall = require "facts.rollcall"
local tables = require "util.tables"
local tokens = require "etcd.tokens"

local conclude = {}

local function token_of(list, configured)
	local called = {}
	for i, founder in ipairs(list) do called[i] = founder.name end
	return tokens.bootstrap(configured, called)
end

-- The cluster that the machines of this list would found, with the ids that etcd computes for it -> Founding | nil:
-- the list is not known, or does not contain this machine as a founder
---@param inventory Inventory?
---@param me Me
---@param restore RestoreFacts?  nodes that selected different backups get different cluster IDs
---@return Founding?
function conclude.founding(inventory, me, restore)
	if not inventory or not inventory.complete then return nil end
	for _, instance in ipairs(inventory.instances) do
		if facts.counts_in(instance) and not instance.peer_url then return nil end
	end
	local list = facts.founders(inventory)
	local token, backup = token_of(list, me.token), restore and restore.backup
	if backup then token = tokens.restore(token, restore.steps, backup.name .. "-" .. backup.sha256) end
	local cluster_id, ids = etcd.identify(list, token)
	for i, founder in ipairs(list) do
		if founder.name == me.name then
			return { list = list, token = token, cluster_id = cluster_id, member_id = ids[i] }
		end
	end
end

-- An answer without a cluster's id that may be etcd's all the same: its own word that it is not healthy, or a port with
-- TLS that refuses us.  Any other program's is not.
local MAY_BE_ETCD = { quorum = true, tls = true }

-- Returns the etcd that responds on this node's own ports. An unusual response counts as etcd's if some process has the
-- database open; the lock alone proves nothing.
local function running_here(f)
	for _, url in ipairs(f.me.peer_urls) do
		for _, probe in pairs(f.probes) do
			local unusual = f.data_dir.locked and (probe.cluster_id or probe.login or MAY_BE_ETCD[probe.code])
			if probe.peer_url == url and (facts.is_etcd(probe) or probe.healthy or unusual) then
				return { cluster_id = probe.cluster_id, member_id = probe.member_id }
			end
		end
	end
end

-- Returns the cluster that replaced the one of this node's data, if there is one.
local function successor(f)
	local suspect = f.superseded_by ~= nil
	for _, probe in pairs(f.probes) do
		suspect = suspect or probe.cluster_id and probe.cluster_id ~= f.data_dir.cluster_id
	end
	if not suspect or f.data_dir.state ~= "member" then return nil end
	local id, lasting, pending = gate.successor(f)
	return id and { id = id, lasting = lasting, pending = pending or nil,
		command = "etcd-bootstrap recover POLICY --rejoin --yes" }
end

---Returns a shallow copy of incomplete facts with `cluster` and `me.running`, which tell a pass what else to gather.
---@param f Facts
---@return Facts
function conclude.preview(f)
	local copy, cluster = tables.copy(f), facts.one_quorum(facts.clusters(f.probes, f.me))
	copy.me = setmetatable({ running = running_here(f) or false }, { __index = f.me })
	copy.cluster = cluster and not data_sets.is_unrelated(copy, cluster) and cluster or nil
	return copy
end

-- Fills in the values of facts that were not given.
local function complete(seen)
	seen.clock, seen.turn = seen.clock or seen.now, seen.turn or 1
	seen.probes, seen.history = seen.probes or {}, seen.history or {}
	seen.roll_call, seen.journal = seen.roll_call or rollcall.new(), seen.journal or journal.new()
	seen.found = seen.found or "rollcall"
	for _, key in ipairs { "promoter", "paused", "marker_configured" } do seen[key] = seen[key] or false end
end

-- Completes what was seen to whole facts, and returns it.  `seen` has the fields of Facts that are no conclusions:
-- `now`, `me` and `data_dir`; `probes`, `inventory` (as facts.track returns it) and `clock`, as far as anybody was
-- asked; and whichever of the others is known.  `desired` is the policy's size, nil where the provider's number counts.
---@param seen table
---@return Facts
function conclude.facts(seen)
	complete(seen)
	seen.desired = seen.desired or seen.inventory and seen.inventory.desired
	seen.founding = conclude.founding(seen.inventory, seen.me, seen.restore)
	seen.me.running = running_here(seen)
	seen.clusters = facts.clusters(seen.probes, seen.me)
	seen.cluster = facts.one_quorum(seen.clusters)
	if seen.cluster and data_sets.is_unrelated(seen, seen.cluster) then
		data_sets.disregard(seen, seen.cluster)
		seen.clusters, seen.cluster = facts.clusters(seen.probes, seen.me), nil
	end
	alive.match(seen.inventory, seen.cluster)
	seen.successor = successor(seen)
	return seen
end

---Concludes a quick pass, whose probes hold only member lists.
---@param f Facts
---@param seen {me: Me, probes: table<string, Probe>}
function conclude.restart(f, seen)
	f.me, f.probes, f.clusters, f.quick = seen.me, seen.probes, facts.clusters(seen.probes, seen.me), true
	local own = facts.probe_at(f, f.me.peer_urls[1])
	if own then f.me.running = { cluster_id = own.cluster_id, member_id = f.data_dir.member_id } end
end

---Makes `f.cluster` the cluster of this node's data, or nil if that has no quorum. Backups, registration and
---maintenance concern only that one, whichever other responds. The safety gate still sees both.
---@param f Facts
function conclude.own_cluster(f)
	local id = f.data_dir.cluster_id or f.me.running and f.me.running.cluster_id
	if not id or f.cluster and f.cluster.id == id then return end
	local own = facts.original(f, id)
	f.cluster = own and own.quorum and own or nil
	for _, other in ipairs(own and f.clusters or {}) do
		if other.id == id and other ~= own then data_sets.disregard(f, other) end
	end
	alive.match(f.inventory, f.cluster)
end

return conclude

-- observe.lua - what a simulated node sees in one pass. It replaces the I/O of cluster/observe; the facts are derived
-- from it by the same code as in a real run.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local etcd = require "testing.model.etcd"
local gate = require "core.gate"
local guarded = require "script.guarded"
local identity = require "facts.identity"
local journal = require "facts.journal"
local provider = require "testing.model.provider"
local rollcall = require "facts.rollcall"

local observe = {}

local ELECTION = 5 -- seconds for which a cluster without quorum may merely be electing a leader

local function data_dir(world, node)
	local wal = node.wal
	local dir = {
		state = "empty", why = "", path = world.policy.etcd.data_dir, unused = false, locked = node.etcd, read = world.now,
		claim = node.claim, claimed = node.claim and node.claimed,
	}
	if not wal then return dir end
	dir.state, dir.cluster_id, dir.member_id = "member", wal.cluster.id, wal.member_id
	dir.used, dir.unused, dir.blank = wal.used, not wal.used and not node.etcd, not wal.used and wal.joined or nil
	dir.applied, dir.founders = wal.used and wal.index or 0, wal.founders
	return dir
end

-- Until discovery succeeds, a node knows its own address only if it has started etcd before.
local function me(world, node, inventory)
	local process = node.process
	if not process.me and (inventory or node.state.members) then
		local remembered = { self = node.instance.id, instances = { node.instance } } --[[@as any]]
		process.me = assert(identity.me(world.policy, inventory or remembered))
		process.me.addresses = { process.me.address }
	end
	local known = process.me or assert(identity.me(world.policy, nil))
	known.etcd_version = etcd.VERSION
	return known
end

local function response(world, node, url)
	local peer = world.addresses[url]
	if peer.terminated or peer.side ~= node.side then
		return { verdict = "unknown", why = "request timed out", code = "timeout" }
	end
	if peer.etcd then return etcd.probe(peer) end
	local answer = peer.process and peer.process.answer
	return { verdict = answer and "waiting" or "refused", why = "", answer = answer }
end

-- Probes the listed instances, the members that the node remembers, and those that the responses name.
local function probe_all(world, node, f)
	local probes, probed, lists, queue = {}, {}, {}, {}
	local function probe(key, name, url, learnt)
		if not url or probed[url] then return end
		probed[url] = true
		if url == node.instance.peer_url and node.process.answer then return end
		local result = response(world, node, url)
		result.key, result.name, result.learnt = key or url, name ~= "" and name or nil, learnt
		result.peer_url, result.client_url = url, world.addresses[url].instance.client_url
		result.sent, result.at = world.now, world.now
		if result.answer and result.answer.name ~= result.name then
			result.verdict, result.answer, result.code = "unknown", nil, "conflict"
			result.why = "another node responds at this address"
		end
		if result.members and not lists[result.members] then
			lists[result.members] = guarded.copy(result.members)
			table.insert(queue, result.members)
		end
		result.members = lists[result.members]
		probes[result.key] = result
	end
	local function probe_members(members, learnt)
		for _, member in ipairs(members) do probe(nil, member.name, member.peer_urls[1], learnt) end
	end
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		if instance.state ~= "dead" then probe(instance.id, instance.etcd_name, instance.peer_url) end
	end
	probe(f.me.id, f.me.name, f.me.peer_urls[1])
	probe_members(node.state.members or {})
	probe_members(node.claim and node.claim.list or {})
	for _, members in ipairs(queue) do probe_members(members, true) end
	return probes
end

local function summary(answer)
	if not answer then return nil end
	return ("%s %s %s %s"):format(answer.cluster_id, answer.claim, answer.ready, table.concat(answer.counts, ","))
end

-- Stores the other nodes' answers, and publishes this node's own.
local function call_roll(world, node, f)
	local rc, claim, process = f.roll_call, node.claim, node.process
	local bootstraps, before = f.found == "rollcall" and not f.cluster, summary(process.answer)
	rollcall.about(rc, bootstraps and f.founding and f.founding.cluster_id or nil, claim)
	if rollcall.withdraws(rc, claim) then rc.withdrawn = rc.withdrawn or world.now - 0.5 end -- before the probes
	for _, probe in pairs(bootstraps and f.probes or {}) do
		if probe.answer then rollcall.store(rc, probe.answer, world.now, f.me) end
		if claim and probe.name and probe.cluster_id == claim.cluster_id then rollcall.saw_running(rc, probe.name) end
	end
	process.answer = f.me.peer_urls[1] and (bootstraps or f.cluster) and rollcall.answer(rc, f.me, claim, {}) or nil
	if process.answer and f.previous_cluster and not f.rebootstrap then process.answer.ready = false end
	if summary(process.answer) ~= before then world.revision = world.revision + 1 end
end

---Returns a node's facts, and the time when they next change if nothing else happens.
---@param world model.World
---@param node model.Node
---@return Facts, number
function observe.facts(world, node)
	local policy, process, now = world.policy, assert(node.process), math.floor(world.now)
	local f = {
		now = now, clock = world.now, turn = process.turn, history = process.history, roll_call = process.roll_call,
		journal = node.state.journal, data_dir = data_dir(world, node), desired = policy.size, found = policy.found,
		promoter = policy.finish == true, resize = policy.keep.resize or nil, marker_configured = policy.marker ~= nil,
		rebootstrap = policy.rebootstrap or world.overrides["previous-cluster"] or nil,
	}
	f.inventory, f.inventory_why = provider.discover(world, node)
	if f.inventory then clusters.track(process.track, f.inventory, world.now, world.now) end
	f.me = me(world, node, f.inventory)
	f.probes = probe_all(world, node, f)
	conclude.facts(f)
	journal.note_dead(f.journal, f.cluster, f.inventory, now)
	journal.note_doubts(f.journal, f)
	journal.note_pending(f.journal, f.cluster, now)
	journal.note_seen(f.journal, f)
	process.leaderless_since = clusters.leaderless(f) and (process.leaderless_since or world.now) or nil
	f.electing = process.leaderless_since ~= nil and world.now < process.leaderless_since + ELECTION
	if not node.wal then
		f.marker, f.marker_tag = world.marker, world.marker and "1"
		f.previous_cluster = not f.cluster and gate.previous_cluster(f) or nil
		f.refused_since = rollcall.refused_since(process.refusals, f, world.now)
		call_roll(world, node, f)
	end
	local settles = f.inventory and not clusters.settled(f.inventory) and f.inventory.same_since + f.inventory.lag
	return f, math.min(settles or math.huge, f.electing and process.leaderless_since + ELECTION or math.huge)
end

return observe

-- A model of an automatic restore. Nodes run the real roll call, safety gate and default policy in a random order, mixed
-- with faults and with the plans of a careless policy. Disks, etcd, the store and the marker are simulated.
-- SPDX-License-Identifier: MIT
local conclude = require "facts.conclude"
local copy = require "spec.oracle.truth".copy
local etcd = require "core.etcd"
local gate = require "core.gate"
local journal = require "facts.journal"
local rollcall = require "facts.rollcall"
local steady = require "policies.steady"

local restores = {}

local LOST, LOST_URL = "2748", "http://127.0.8.1:2380" -- the lost cluster and its unlisted member
local UNSAVED = "3000" -- a later cluster, of which the store knows nothing
local STEPS = 25 -- per node, with faults

local function pick(list)
	return list[math.random(#list)]
end

local function backup(number)
	return { name = ("abc-%020d-20261201T10000%dZ"):format(number, number), sha256 = tostring(number):rep(64),
		cluster_id = LOST, revision = number, taken = number }
end

local function add_node(world, slot)
	local name = ("n%03d"):format(#world.all + 1)
	world.nodes[slot] = { name = name, url = ("http://127.0.9.%d:2380"):format(#world.all + 1), sees = world.newest,
		journal = journal.new(), rc = rollcall.new(), known = 0 }
	table.insert(world.all, world.nodes[slot])
end

local function crash(node)
	node.rc, node.answer, node.running = rollcall.new(), nil, false
end

-- What is true ------------------------------------------------------------------------------------

local function running_members(world, data)
	local list = {}
	for _, node in ipairs(world.nodes) do
		if node.running and node.data.cluster_id == data.cluster_id then table.insert(list, node) end
	end
	return list, data.cluster_id ~= LOST and #list > #data.members // 2
end

-- Lets a majority acknowledge a write. Returns a violation, if any.
local function elect(world, data)
	local members, quorum = running_members(world, data)
	if not quorum then return nil end
	world.served = true
	for _, node in ipairs(members) do
		if node.data.backup.name ~= data.backup.name then return "members of one cluster have different contents" end
		node.data.used, world.started[node.data.member_id] = true, true
	end
	for _, node in ipairs(world.nodes) do
		local other = node.data and node.data.used and node.data.cluster_id
		if other and other ~= LOST and other ~= data.cluster_id then return "a second cluster takes writes" end
	end
	if world.marker and world.marker.cluster_id == data.cluster_id then world.marker.confirmed = true end
end

-- What a node observes ----------------------------------------------------------------------------

local function probe_of(world, node)
	local probe = { key = node.name, name = node.name, peer_url = node.url, why = "", sent = world.clock, at = world.clock,
		verdict = node.cut and "unknown" or node.answer and "waiting" or "refused" }
	if node.cut then return probe end
	probe.answer = node.answer
	if not node.running then return probe end
	local data = node.data
	local _, quorum = running_members(world, data)
	probe.verdict = quorum and "quorum" or world.unstarted_verdict
	probe.cluster_id, probe.member_id, probe.members = data.cluster_id, data.member_id, copy(data.members)
	local _, ids = etcd.identify(data.members, data.token)
	for i, member in ipairs(probe.members) do
		member.id, member.client_urls, member.learner, member.started = ids[i], {}, false, world.started[ids[i]] or false
	end
	return probe
end

local function inventory_of(world, me)
	local instances = {}
	for i, node in ipairs(world.all) do
		instances[i] = { id = node.name, name = node.name, etcd_name = node.name, peer_url = node.url, addresses = {},
			state = node.dead and "dead" or "live" }
	end
	return { self = me.name, instances = instances, desired = #world.nodes, complete = true, gone = "dead", lag = 0,
		read = world.clock, same_since = 0, resolved = {} }
end

local function disk_of(node)
	local data = node.data
	if not data then return { state = "empty", why = "", claim = node.claim, staged = node.claim ~= nil } end
	return { state = "member", why = "", cluster_id = data.cluster_id, member_id = data.member_id, unused = not data.used,
		founders = data.members }
end

local function call_roll(world, me, f)
	rollcall.about(me.rc, not f.cluster and f.founding.cluster_id or nil, me.claim)
	if rollcall.withdraws(me.rc, me.claim) then me.rc.withdrawn = me.rc.withdrawn or world.clock - 0.5 end
	for name, probe in pairs(f.probes) do
		if probe.answer then rollcall.store(me.rc, probe.answer, world.clock, f.me) end
		if me.claim and probe.cluster_id == me.claim.cluster_id then rollcall.saw_running(me.rc, name) end
	end
	f.previous_cluster = gate.previous_cluster(f)
	if f.restore then f.restore.blocked = gate.restore_blocked(f) end
	me.answer = rollcall.answer(me.rc, f.me, me.claim, {})
	if f.previous_cluster and (not f.restore or f.restore.blocked) then me.answer.ready = false end
end

local function observe(world, me)
	world.clock = world.clock + 1
	local f = { now = world.clock, me = { id = me.name, name = me.name, peer_urls = { me.url }, token = "t" },
		inventory = inventory_of(world, me), data_dir = disk_of(me), probes = {}, roll_call = me.rc, journal = me.journal,
		marker = world.marker, marker_configured = world.marker ~= nil }
	for _, node in ipairs(world.nodes) do
		if node ~= me then f.probes[node.name] = probe_of(world, node) end
	end
	local newest = not me.outage and me.sees > 0 and backup(me.sees) or nil
	f.backups = { store = "store", newest = newest, unknown = me.outage and "outage" or nil }
	f.restore = newest and { backup = newest, peer_urls = { LOST_URL },
		probes = { [LOST_URL] = { peer_url = LOST_URL, cluster_id = world.survivor and LOST or nil } } }
	conclude.facts(f)
	journal.note_seen(me.journal, f)
	if not me.data then call_roll(world, me, f) end
	return f
end

-- What a node does: each action returns a violation, if any -----------------------------------------

local act = {}

function act.claim(_, me, allowed)
	if me.claim and me.claim.cluster_id == UNSAVED then return "a node that joined a later cluster restores an earlier one" end
	if allowed.backup and allowed.backup.revision < me.known then return "an older backup replaces the claimed one" end
	me.known = allowed.backup and allowed.backup.revision or 0
	me.journal.seen = allowed.backup and LOST or me.journal.seen
	me.claim = { kind = "founding", cluster_id = allowed.cluster_id, member_id = allowed.member_id, token = allowed.token,
		list = allowed.members, backup = allowed.backup }
end

function act.reserve(world, _, allowed)
	if world.marker.confirmed and world.marker.cluster_id ~= LOST then return "another cluster's marker is replaced" end
	world.marker = { cluster_id = allowed.cluster_id, token = allowed.token, list = allowed.members, confirmed = false }
end

function act.new()
	return "an empty etcd starts"
end

function act.restore(world, me, allowed)
	if not allowed.backup then return act.new() end
	if world.started[allowed.member_id] then return "a member that has voted is restored again" end
	local members, quorum = running_members(world, allowed)
	if world.survivor and not members[1] then return "a restore begins beside a member of the lost cluster" end
	for _, node in ipairs(world.nodes) do
		if node ~= me and node.cut and not members[1] then return "a restore begins while a node is unreachable" end
		local old = node.running and not node.cut and node.data.cluster_id == LOST
		if old and not quorum then return "a restore continues while a node has the lost cluster's data" end
	end
	crash(me)
	me.claim, me.known = nil, 0
	me.data = (world.healed or math.random(8) > 1) and allowed or nil -- or a crash just before the rename
end

function act.start(world, me)
	if not me.data then return act.new() end
	local clusters = me.journal.clusters
	if clusters[#clusters] ~= me.data.cluster_id then table.insert(clusters, me.data.cluster_id) end
	me.running = true
	return elect(world, me.data)
end

function act.aside(_, me)
	if me.data.used then return "data with writes is moved aside" end
	journal.forget_unfinished(me.journal, disk_of(me))
	me.data = nil
end

local function pass(world, me, careless)
	if me.running then return nil end
	local f = observe(world, me)
	local action = careless or steady.decide(f).action
	if not act[action] then return nil end
	local permit, _, rule = gate.check(f, { action = action })
	if rule == "marker" then action, permit = "reserve", gate.check(f, { action = "reserve" }) end
	if not permit or action == "reserve" and not world.marker then return nil end
	table.insert(world.trace, me.name .. " " .. action)
	return act[action](world, me, permit:take(action))
end

-- Faults ------------------------------------------------------------------------------------------

local faults = {
	crash = function(_, node) crash(node) end,
	partition = function(_, node) node.cut = not node.cut end,
	outage = function(_, node) node.outage = not node.outage end,
	stale_listing = function(world, node) node.sees = math.random(world.newest) end,
	survivor = function(world) world.survivor = not world.survivor end,
}

function faults.replace(world, node, slot)
	node.dead = true
	add_node(world, slot)
end

function faults.late_upload(world)
	world.newest = 3
	for _, node in ipairs(world.nodes) do node.sees = 3 end
end

function faults.old_volume(_, node)
	if node.data then return end
	crash(node)
	node.claim, node.running = nil, true
	node.data = { cluster_id = LOST, member_id = "1", used = true, token = "old",
		members = { { name = node.name, peer_urls = { node.url } } } }
end

-- The node was added to a cluster that was lost before its etcd started.
local function join_claim(cluster_id)
	return function(_, node)
		if node.data or node.claim then return end
		crash(node)
		node.claim = { kind = "join", cluster_id = cluster_id, member_id = "1", list = {} }
	end
end

faults.join_claim, faults.later_join_claim = join_claim(LOST), join_claim(UNSAVED)

function faults.second_loss(world)
	for _, node in ipairs(world.served and world.nodes or {}) do
		crash(node)
		node.data, node.claim, node.known = nil, nil, 0
	end
end

-- Only the marker is left.
function faults.store_lost(world)
	for slot, node in ipairs(world.marker and world.nodes or {}) do
		faults.replace(world, node, slot)
		world.nodes[slot].sees = 0
	end
end

-- Ends the faults. Restarts stand in for the supervisor, which stops an etcd whose bootstrap cannot finish.
local function recover(world)
	world.healed, world.survivor = true, false
	for _, node in ipairs(world.nodes) do node.cut, node.outage, node.sees = false, false, world.newest end
	for _ = 1, 30 do
		for _, node in ipairs(world.nodes) do
			if node.running then crash(node) end
			local violation = pass(world, node)
			if violation or world.served then return violation end
		end
	end
	return "no cluster forms after the faults have ended"
end

---@class RestoreWalk
---@field faults string[]
---@field careless string[]  actions that are proposed at random
---@field recovers boolean?  a cluster must form once the faults end

local function walk(seed, options)
	math.randomseed(seed)
	local world = { all = {}, nodes = {}, started = {}, trace = {}, clock = 1000, newest = 2,
		unstarted_verdict = pick { "founding", "no-quorum" } } -- depends on the etcd version
	world.marker = seed % 2 == 0 and { cluster_id = LOST, confirmed = true, token = "old", list = {} } or nil
	for slot = 1, pick { 1, 2, 3, 3, 3, 5 } do add_node(world, slot) end
	for _ = 1, STEPS * #world.nodes do
		local slot = math.random(#world.nodes)
		local node, violation = world.nodes[slot], nil
		if math.random(4 * #world.nodes) == 1 then
			local fault = pick(options.faults)
			table.insert(world.trace, ("%s (%s)"):format(node.name, fault))
			faults[fault](world, node, slot)
		else
			violation = pass(world, node, math.random(4) == 1 and pick(options.careless) or nil)
		end
		if violation then return world, violation end
	end
	return world, options.recovers and not world.served and recover(world) or nil
end

---Runs seeds until one violates an invariant.
---@param seeds integer
---@param options RestoreWalk
---@return string? violation  with its trace
---@return integer restored  seeds in which a cluster reached quorum
function restores.run(seeds, options)
	local restored = 0
	for seed = 1, seeds do
		local world, violation = walk(seed, options)
		if violation then return ("%s; seed %d: %s"):format(violation, seed, table.concat(world.trace, ", ")), restored end
		restored = restored + (world.served and 1 or 0)
	end
	return nil, restored
end

return restores

-- Finds out whether this node's `decide` raises an error, on its real facts or as the empty node that would replace it.
-- A member with data starts in spite of such an error, so the first node to be stopped by it would be a replacement.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local fork = require "util.fork"
local guarded = require "script.guarded"
local journal = require "facts.journal"
local marker = require "standing.marker"
local partial_list = require "reconcile.observe.partial_list"
local policies = require "config.load"
local rollcall = require "facts.rollcall"
local tables = require "util.tables"

local policy_trial = {}

local DAY = 86400 -- seconds

-- Each changes the facts of a node whose disk is empty, and whose member `id` is still listed.
local function wiped() end

local function unlisted(f, id)
	for _, probe in pairs(f.probes) do
		probe.members = probe.members and tables.filter(probe.members, function(member) return member.id ~= id end)
	end
end

local function added(f, id)
	f.data_dir.claim, f.data_dir.claimed = { kind = "join", cluster_id = f.cluster.id, member_id = id }, f.now
	f.history[1], f.turn = { action = "add", member = id, ok = true, clock = f.clock, turn = f.turn }, f.turn + 1
	for _, probe in pairs(f.probes) do
		local member = clusters.find(probe.members or {}, id)
		if member then member.name, member.started, member.client_urls, member.learner = "", false, {}, f.promoter end
	end
end

local function stop_etcd(f, id)
	for key, probe in pairs(f.probes) do
		if probe.member_id == id then
			f.probes[key] = { key = probe.key, name = probe.name, peer_url = probe.peer_url, client_url = probe.client_url,
				verdict = "refused", why = "connection refused", sent = probe.sent, at = probe.at }
		end
	end
end

-- Returns the instance that is down. It is a real one, because a policy may look its name or tags up.
local function waiting(f, id)
	unlisted(f, id)
	for _, member in ipairs(f.cluster.members) do
		local instance = member.id ~= id and member.id ~= f.cluster.leader and clusters.instance(f.inventory, member.instance)
		if instance then
			stop_etcd(f, member.id)
			return instance
		end
	end
end

local function evicting(f, id)
	local instance = waiting(f, id)
	if instance then instance.state, instance.why, instance.since = "dead", "terminated", f.now - DAY end
end

-- Some providers report a terminated instance by no longer listing it.
local function evicting_absent(f, id)
	local absent, inventory = waiting(f, id), f.inventory
	if not absent or inventory.gone ~= "dead" then return end
	f.journal.dead_since[absent.member] = { at = f.now - DAY, word = false }
	inventory.instances = tables.filter(inventory.instances, function(instance) return instance ~= absent end)
	inventory.same_since = inventory.read - inventory.lag
end

local STAGES = { unlisted, added, wiped, waiting, evicting, evicting_absent }

local function elect_other_leader(f)
	for _, key in ipairs(tables.sorted(f.probes)) do
		if f.probes[key].verdict == "quorum" then f.cluster.leader = f.probes[key].member_id end
	end
	for _, probe in pairs(f.probes) do probe.leader = probe.leader and f.cluster.leader end
end

local function as_joiner(real, stage)
	local f, id = guarded.copy(real), real.me.running.member_id
	f.data_dir = { state = f.data_dir.state == "hidden" and "hidden" or "empty", why = "", path = f.data_dir.path,
		applied = f.data_dir.path and 0, unused = false, locked = false, read = f.clock }
	f.supervised, f.keeps, f.journal, f.history, f.turn = nil, nil, journal.new(), {}, 1
	stop_etcd(f, id)
	if f.cluster.leader == id then elect_other_leader(f) end
	stage(f, id)
	for _, instance in ipairs(f.inventory.instances) do instance.member = nil end
	for _, member in ipairs(f.cluster.members) do member.instance = nil end
	conclude.facts(f)
	if not f.cluster then return nil end
	rollcall.about(f.roll_call, f.founding and f.founding.cluster_id)
	journal.note_dead(f.journal, f.cluster, f.inventory, f.now)
	journal.note_pending(f.journal, f.cluster, f.now)
	journal.note_seen(f.journal, f)
	return f
end

-- Returns the facts of an empty node in this member's place, at each stage of its join.
local function joiners_of(real)
	local joiners = {}
	local is_member = real.cluster and real.inventory and real.me.running and real.me.running.member_id
	for _, stage in ipairs(is_member and STAGES or {}) do joiners[#joiners + 1] = as_joiner(real, stage) end
	return joiners
end

local function assume_marker(policy, real, joiners)
	local assumed = policy.marker and joiners[1] and marker.of_cluster(real)
	if not assumed then return end
	assumed.confirmed = true
	for _, f in ipairs(joiners) do f.marker, f.marker_tag = assumed, "1" end
end

-- (waits) Adds the facts that only a node without data reads.
local function observe(policy, run, joiners)
	local seen = policy.marker and joiners[1] and marker.look(policy.marker) or {}
	for _, f in ipairs(joiners) do
		f.marker, f.marker_tag, f.marker_unknown = seen.marker, seen.marker_tag, seen.marker_unknown
		f.marker_named = f.marker_unknown and marker.is_named(f.marker_unknown)
		if run then partial_list.observe(run, f) end
	end
end

local function first_error(policy, subject, situations)
	for _, f in ipairs(situations) do
		local _, message = policies.decide(policy, f)
		if message then return ("the policy %s: %s"):format(subject, message) end
	end
	return false
end

-- (waits) A child process neither changes the policy's variables nor logs what the policy logs.
local function try(policy, real, joiners)
	local found, message, code = fork.call(policy.path, function()
		return first_error(policy, "fails on this node", { real })
			or first_error(policy, "would fail on an empty node that joins", joiners)
	end)
	if code == "timeout" then return "the policy's `decide` does not return; it loops, or reads a file that hangs" end
	return found, message
end

local function find_error(policy, f, options)
	local real = tables.copy(f)
	if options.supervised then real.supervised, real.keeps, real.promoter = true, true, true end
	real.approvals = real.approvals or policy.approve and {}
	local joiners = joiners_of(real)
	if options.periodic then
		assume_marker(policy, real, joiners)
		if try(policy, real, joiners) == false then return false end
	end
	observe(policy, options.run, joiners)
	return try(policy, real, joiners)
end

---@class TrialOptions
---@field run Run?  for requests to the cluster
---@field supervised boolean?  the node joins as a learner, and may become the coordinator
---@field periodic boolean?  make requests only to confirm an error, so that a store that hangs delays no healthy node

---(waits) Returns the error, or false. Returns nil and a message if the trial could not be made.
---@param policy Policy
---@param f Facts  beside a running etcd
---@param options TrialOptions?
---@return string|false|nil, string?
function policy_trial.error(policy, f, options)
	local ok, found, message = pcall(find_error, policy, f, options or {})
	if not ok then return nil, tostring(found) end
	return found, message
end

return policy_trial

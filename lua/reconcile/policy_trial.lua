-- Finds out whether this node's `decide` raises an error, on its real facts or as the empty node that would replace it.
-- A member with data starts in spite of such an error, so the first node to be stopped by it would be a replacement.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local fork = require "util.fork"
local guarded = require "util.guarded"
local journal = require "facts.journal"
local policies = require "config.load"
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
	f.history[1] = { action = "add", member = id, ok = true, clock = f.clock, turn = f.turn - 1 }
	for _, probe in pairs(f.probes) do
		local member = clusters.find(probe.members or {}, id)
		if member then member.name, member.started, member.client_urls, member.learner = "", false, {}, f.promoter end
	end
end

local function stop_etcd(f, id)
	for key, probe in pairs(f.probes) do
		if probe.member_id == id then
			f.probes[key] = { key = probe.key, name = probe.name, peer_url = probe.peer_url, client_url = probe.client_url,
				verdict = "refused", why = "", sent = probe.sent, at = probe.at }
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
	if instance then instance.state, instance.since = "dead", f.now - DAY end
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
	for _, key in ipairs(check.sorted(f.probes)) do
		if f.probes[key].verdict == "quorum" then f.cluster.leader = f.probes[key].member_id end
	end
	for _, probe in pairs(f.probes) do probe.leader = probe.leader and f.cluster.leader end
end

local function as_joiner(real, stage)
	local f, id = guarded.copy(real), real.me.running.member_id
	f.data_dir = { state = f.data_dir.state == "hidden" and "hidden" or "empty", why = "", path = f.data_dir.path,
		unused = false, locked = false, read = f.clock }
	f.supervised, f.keeps, f.journal, f.history = nil, nil, journal.new(), {}
	stop_etcd(f, id)
	if f.cluster.leader == id then elect_other_leader(f) end
	stage(f, id)
	for _, instance in ipairs(f.inventory.instances) do instance.member = nil end
	for _, member in ipairs(f.cluster.members) do member.instance = nil end
	conclude.facts(f)
	if not f.cluster then return nil end
	journal.note_dead(f.journal, f.cluster, f.inventory, f.now)
	return f
end

local function first_error(policy, real, node)
	if node.supervised then real.supervised, real.keeps, real.promoter = true, true, true end
	local _, message = policies.decide(policy, real)
	if message then return "the policy fails on this node: " .. message end
	local is_member = real.cluster and real.inventory and real.me.running and real.me.running.member_id
	for _, stage in ipairs(is_member and STAGES or {}) do
		local f = as_joiner(real, stage)
		message = f and select(2, policies.decide(policy, f))
		if message then return "the policy would fail on an empty node that joins: " .. message end
	end
	return false
end

---(waits) Returns the error, or false. Returns nil and a message if the trial could not be made.
---It runs in a child process, so it neither changes the policy's variables nor logs what the policy logs.
---@param policy Policy
---@param f Facts  beside a running etcd
---@param node {supervised: boolean}?  a supervised node joins as a learner, and may become the coordinator
---@return string|false|nil, string?
function policy_trial.error(policy, f, node)
	local exited, found, message, code = pcall(fork.call, policy.path, first_error, policy, f, node or {})
	if not exited then return nil, found end
	if code == "timeout" then return "the policy's `decide` does not return; it loops, or reads a file that hangs" end
	return found, message
end

return policy_trial

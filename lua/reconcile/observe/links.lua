-- links.lua - observes the connections between members, which a probe of each member does not show.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local task = require "core.task"
local backend = require "etcd.backend"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local gateway = require "etcd.gateway"
local tasks = require "util.task"

local links = {}

local TIMEOUT = 3 -- seconds
local HEARTBEAT = 5 / 3 -- seconds between two on each Raft stream, whatever etcd's settings
local KEEP_SAMPLING = 60 -- seconds for which a cancelled caller is expected back

---@class LinkSampler  outlives a caller that a reload cancels, so that the next one need not start over
---@field subject string  the leader and the endpoints
---@field expires number
---@field ready Event
---@field task Task?
---@field before table?  the metrics at the start of the last complete period
---@field after table?

local unread ---@type LinkSampler?

local function note_peers(f, metrics)
	for _, probe in pairs(f.probes) do
		local active = (metrics[probe.client_url] or {}).active_peers
		probe.peers = active and {}
		for _, member in ipairs(active and f.cluster.members or {}) do
			probe.peers[member.id] = active[etcd.hex(member.id)]
		end
	end
end

---(waits) Sets `peers` in the probe of each healthy voter that reports them. If packets are dropped, etcd 3.4 notices
---that after 5 s, but later versions only after minutes.
---@param run Run
---@param f Facts
function links.survey(run, f)
	if f.cluster then note_peers(f, backend.metrics(gateway.via(run, f.cluster))) end
end

-- Followers send each other only heartbeats, so what one sends to another is what it should receive from each peer.
-- None are expected from an unreachable member, which etcd may still list as a peer.
local function misses_heartbeats(f, probe, before, after)
	if not probe.peers or not before.heartbeats_received or not after.heartbeats_received then return false end
	local peers, followers, sent = 0, 0, 0
	for id in pairs(probe.peers) do
		local hex = etcd.hex(id)
		local reachable = not clusters.silent({ id = id }, f.probes)
		if reachable then peers = peers + 1 end
		if reachable and id ~= probe.leader then
			followers, sent = followers + 1, sent + (after.sent[hex] or 0) - (before.sent[hex] or 0)
		end
	end
	return followers > 0 and after.heartbeats_received - before.heartbeats_received < (peers - 0.5) * sent / followers
end

-- Samples one period after another, so that an unread result is never older than one period.
local function sample(sampler, via)
	local _ <close> = setmetatable({}, { __close = function()
		sampler.expires = 0
		sampler.ready:set()
	end })
	repeat
		local due, before = task.now() + 2 * HEARTBEAT, backend.metrics(via)
		local counted = (before[via.endpoints[1]] or {}).heartbeats_received
		if counted then task.sleep(math.max(HEARTBEAT, due - task.now())) end
		sampler.before, sampler.after = before, counted and backend.metrics(via) or before
		sampler.ready:set()
	until not counted or task.now() > sampler.expires
	return true
end

-- Returns the members' metrics at the start and the end of a period.
local function last_period(via, leader)
	local endpoints = table.move(via.endpoints, 1, #via.endpoints, 1, {})
	table.sort(endpoints)
	local subject, sampler = ("%s %s"):format(leader, table.concat(endpoints, " ")), unread
	if not sampler or sampler.subject ~= subject or task.now() > sampler.expires then
		if sampler then sampler.expires = 0 end
		sampler = { subject = subject, expires = 0, ready = task.event() }
		sampler.task = task.spawn(sample, sampler, via)
	end
	unread, sampler.expires = sampler, task.now() + KEEP_SAMPLING
	sampler.ready:wait()
	if not sampler.after then assert(sampler.task:join()) end
	unread = nil
	sampler.task:cancel()
	return sampler.before, sampler.after
end

---(waits) Like `survey`, but takes a few seconds to count the heartbeats that the followers receive. Those that miss
---some count as disconnected from each other.
---@param run Run
---@param f Facts
function links.measure(run, f)
	if not f.cluster or #f.cluster.members < 3 then return end
	local deaf, before, after = {}, last_period(gateway.via(run, f.cluster), f.cluster.leader)
	note_peers(f, after)
	for _, probe in pairs(f.probes) do
		local follows = probe.peers and probe.member_id ~= probe.leader
		if follows and misses_heartbeats(f, probe, before[probe.client_url], after[probe.client_url]) then
			table.insert(deaf, probe)
		end
	end
	for _, probe in ipairs(deaf) do
		for _, other in ipairs(deaf) do probe.peers[other.member_id] = nil end
	end
end

---(waits) Connects to the peer port of the other members, with the TLS files that are now on disk. Returns the members
---that did not respond, and a message for one whose handshake failed.
---@param run Run
---@param members Member[]
---@param own Id?
---@return table<Id, Member> unreachable, string? tls_failure
function links.dial(run, members, own)
	local tls, unreachable, failure = certificates.for_peers(run.policy.etcd.tls), {}, nil
	tasks.map(members, function(member)
		if member.id == own then return true end
		local response, message, code = http.request { url = (member.peer_urls[1] or "") .. "/version", tls = tls,
			timeout = TIMEOUT, proxy = false }
		if code == "tls" then
			failure = ("member %s: %s"):format(member.name, message)
		elseif not response then
			unreachable[member.id] = member
		end
		return true
	end)
	return unreachable, failure
end

return links

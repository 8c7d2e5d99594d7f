-- Detects members that are registered at another address than their node has. Failed connections and refused
-- certificates follow from that, so it runs before their detectors. Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local advice = require "report.advice"
local clusters = require "facts.clusters"
local identity = require "facts.identity"
local liveness = require "facts.liveness"
local own_member = require "report.own_member"
local plan = require "sdk.plan"
local stale_urls = require "facts.stale_urls"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tls = require "report.tls"

local addresses = {}

local function host_of(url)
	return assert(net.url(url)).host
end

-- The advice for such data is to keep it stopped or to replace it, whatever its address.
local function is_data_in_question(f)
	return f.twin or f.successor or f.superseded_by or f.order or f.fork or f.unfinished_restore
		or clusters.two_with_quorum(f)
end

-- A member that responds at its registered URL has not moved: this node may have a copy of its disk.
local function responds_as(probe, member)
	return advice.state_of_probe(probe) == "running" and (probe.member_id or member.id) == member.id
end

local function needs_certificate(s)
	return tables.any(s.host.tls and s.host.tls.findings or {}, function(finding) return finding.uncovered end)
end

local function advise_own(s, old, new)
	local f = s.facts
	local started = f.me.running or f.data_dir.locked or (s.supervisor or {}).running
	local registers = f.cluster and f.cluster.id == f.data_dir.cluster_id
	local start = started and "restart the service" or "start the service"
	local back = ("give this node %s back, also in the instance list"):format(old)
	local step = ("%s, which registers the new peer URL"):format(start)
	if needs_certificate(s) then
		step = ("either %s, or install a certificate that covers %s. Then %s"):format(back, new, start)
	elseif not registers then
		step = started and ("if possible, %s, and %s"):format(back, start) or start
	end
	return { step, not registers and ("If this node keeps %s, its peer URL can be updated only while the cluster has "
		.. "quorum"):format(new) or nil }
end

local function of_own_member(s, f, member, add)
	local old, new = host_of(member.peer_urls[1]), f.me.peer_urls[1] and host_of(f.me.peer_urls[1])
	if not new or clusters.is_here(old, f.me, f.inventory.resolved) or old == new then return nil end
	if responds_as(clusters.probe_at(f, member.peer_urls[1]), member) then return nil end
	local problem = add("peer-url-stale/local", ("this node's address has changed from %s to %s, so its member %s has the "
		.. "stale peer URL %s"):format(old, new, plan.hex(member.id), table.concat(member.peer_urls, ",")),
		advise_own(s, old, new))
	problem.expected = not (f.me.running or needs_certificate(s)) -- the start updates it
	return problem
end

-- A node that finds itself in a static list by its address cannot do so after a move. Without a list, `f.me` has only a
-- guess at the new address. If it has the old one, etcd cannot listen, and address-not-local says the same as this.
local function of_own_unlisted(s, f, member, add)
	local old, present = host_of(member.peer_urls[1]), s.host.interfaces or {}
	local is_lost = net.address(old) and identity.is_reachable(old) and not tables.contains(present, old)
	if not (is_lost and present[1]) or old == f.me.address then return nil end
	if responds_as(clusters.probe_at(f, member.peer_urls[1]), member) then return nil end
	return add("peer-url-stale/local", ("this node's member %s is registered at %s, which no active network interface "
		.. "has. It now has %s"):format(plan.hex(member.id), old, advice.names(present)), {
		("if its address has changed, either give it %s back, or replace %s with the new address in the instance list on "
			.. "every node%s. Then restart the service"):format(old, old,
			needs_certificate(s) and ", and install a certificate that covers it" or ""),
		"Otherwise bring the interface up, and restart the service" })
end

-- How much a probe shows of a host: nothing, a closed port, or a server.
local function presence(probe)
	local state = advice.state_of_probe(probe)
	if state == "unreachable" or state == "unresolved" then return probe and tls.failure(probe) and 2 or 0 end
	return state == "stopped" and 1 or 2
end

-- Returns the probe of a member's instance if that host is up at its listed address rather than at the registered one.
-- It has not shown a member ID, so it may also be a replacement.
local function probe_elsewhere(f, member)
	local instance = tables.filter(liveness.own_instances(member, f.inventory), clusters.counts_in)[1]
	local probe, registered = instance and f.probes[instance.id], clusters.probe_at(f, member.peer_urls[1])
	if not probe or not registered or not (probe.verdict == "refused" or tls.failure(probe)) then return nil end
	local is_listed_there = clusters.at_address(instance, member, f.inventory.resolved)
	return not is_listed_there and presence(probe) > presence(registered) and probe or nil
end

local function of_other_member(f, member, add)
	local probe = member.started and probe_elsewhere(f, member)
	if not probe then return nil end
	local problem = add("peer-url-stale/listed", ("member %s is registered at %s, but its node is now listed at %s")
		:format(plan.who(member), host_of(member.peer_urls[1]), host_of(probe.peer_url)),
		("run `etcd-bootstrap diagnose` on %s"):format(probe.key))
	problem.expected = probe.verdict == "refused"
	return problem
end

---@type Detector
function addresses.detect(s, add)
	local f, reported = s.probed, {}
	if not f then return end
	local function explain_silence(member, problem)
		if problem then problem.peers, reported[member.id] = { [member.peer_urls[1]] = true }, true end
	end
	for _, stale in ipairs(stale_urls.of(f, s.etcdctl)) do
		explain_silence(stale.member, add("peer-url-stale", stale.detail, step_list.from(stale)))
	end
	if is_data_in_question(f) then return end
	local own = own_member.of(f)
	if own and own.peer_urls[1] and not reported[own.id] then
		explain_silence(own, (f.inventory and of_own_member or of_own_unlisted)(s, f, own, add))
	end
	for _, member in ipairs(f.inventory and (clusters.own(f) or {}).members or {}) do
		if member.peer_urls[1] and not reported[member.id] and not own_member.is(f, member) then
			explain_silence(member, of_other_member(f, member, add))
		end
	end
end

return addresses

-- Collects the evidence of whose a cluster is, if it responds only at secondary addresses of the listed instances.
-- facts/affiliation.lua weighs it.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local former_list = require "reconcile.observe.former_list"
local gate = require "core.gate"
local identity = require "facts.identity"
local journal = require "facts.journal"
local lazy = require "util.lazy"
local locator = require "launch.locator"
local log = require "core.log"
local private = require "util.private"
local probing = require "standing.probing"
local standby = require "script.standby"
local succession = require "standing.succession"
local tables = require "util.tables"
local tokens = require "etcd.tokens"
local backups = lazy "history.backups"
local login = lazy "etcd.login"
local marker = lazy "standing.marker"
local token_record = lazy "etcd.token_record"

local secondary = {}

local STORE_TIMEOUT = 5 -- seconds

-- By state directory, and then by cluster ID. `own` lasts, because a join may remove the member that was the evidence.
local state_of = private(function() return { own = {}, logged = {}, logins = {} } end)

---@alias Places table<string, {id: string, primary: boolean}>  the listed instances, by every URL that they could use

---@class Sighting  A cluster that responds on listed instances.
---@field id Id
---@field members Member[]
---@field probes Probe[]  those at listed instances
---@field primary boolean?  one of them is at a primary address

---@class Past  What this node knows of its cluster's addresses.
---@field cluster_id Id?
---@field members Advertised[]
---@field restored Advertised[]  the members of the selected backup

---@return Places
local function places_of(policy, inventory)
	local places = {}
	for _, instance in ipairs(inventory.instances) do
		local variants = identity.variants(policy, inventory, instance)
		for i, variant in ipairs(instance.state == "dead" and {} or variants[1] and variants or { instance }) do
			for _, url in ipairs { variant.peer_url, variant.client_url } do
				if i == 1 or not places[url] then places[url] = { id = instance.id, primary = i == 1 } end
			end
		end
	end
	return places
end

---@return Sighting[]
local function sightings(probes, places)
	local list = {}
	for _, cluster in ipairs(clusters.clusters(probes, {})) do
		local seen = { id = cluster.id, members = cluster.members, probes = {} }
		for _, key in ipairs(cluster.witnesses) do
			local place = places[probes[key].peer_url]
			if place then seen.probes[#seen.probes + 1], seen.primary = probes[key], seen.primary or place.primary end
		end
		if seen.probes[1] then table.insert(list, seen) end
	end
	return list
end

local function any_url(members, test)
	return tables.any(members, function(member)
		return tables.any(member.peer_urls, test) or tables.any(member.client_urls or {}, test)
	end)
end

local function share_peer_url(members, others)
	return tables.any(members, function(member)
		return tables.any(others, function(other) return clusters.has_my_url(member, other) end)
	end)
end

-- (waits) The cluster gets a login of its own, so that it never sees the token that another one has issued.
local function read_record(run, me, seen)
	local settings, logins, own = run.policy.etcd, state_of(run.state).logins, token_record.digest(me)
	local via = { endpoints = {}, api = "/v3", tls = certificates.for_clients(settings.tls) }
	for _, probe in ipairs(seen.probes) do
		if probe.verdict == "quorum" or probe.healthy or probe.login then
			via.endpoints[#via.endpoints + 1], via.api = probe.client_url, probe.api or via.api
		end
	end
	if not own or not via.endpoints[1] then return "none" end
	logins[seen.id] = logins[seen.id] or login.new(settings, via.tls)
	via.login = logins[seen.id]
	local recorded, _, code, status = token_record.read(via, run.policy.keep, seen.id)
	if recorded then return recorded == own and "same" or "other" end
	return token_record.is_transient(code, status) and "unknown" or "none"
end

-- A client, such as `backup` in another container, may not see the data directory, and changes no membership.
local function is_client(run)
	return run.client or standby.is(run.policy)
end

-- (waits)
local function client_accepts(run, seen)
	return is_client(run) and (not run.accepts or run.accepts(seen.id))
end

-- Returns the evidence that needs neither a marker nor a past.
---@return SecondaryEvidence
local function public_evidence(run, f, seen, places)
	local me = f.me or assert(identity.me(run.policy))
	return {
		has_token = me.token ~= "" and me.token ~= tokens.DEFAULT,
		on_primary = any_url(seen.members, function(url) return places[url] and places[url].primary end),
		founded = function() return affiliation.founded_with(me.token, seen.members, f.inventory.instances) end,
		record = function() return read_record(run, me, seen) end,
	}
end

-- This evidence decides by itself, before any token, so it must be a record of the cluster's ID.
local is_named = affiliation.accepting {
	data = true, claim = true, marker = true, started = true, asked_remove = true, superseded_by = true,
	-- These would let a copied state directory overrule its policy's token, and an old order overrule a newer marker.
	rejoining = false, ordered = false,
	listed = false, peer_url = false, -- a neighbour may use the secondary addresses of the listed instances
}

-- (waits) Returns whether a restore or recovery connects the cluster with this node's last one.
local function is_related(run, f, seen, last_id)
	if not f.me or not last_id then return false end
	local copy = tables.copy(f)
	copy.probes = { last = { cluster_id = last_id } }
	for _, probe in ipairs(seen.probes) do copy.probes[probe.peer_url] = probe end
	succession.observe(run, copy)
	return gate.related(copy, seen.id, last_id)
end

-- Returns whether another cluster responds at the primary address of an instance on which this one has a member.
local function shares_instance(seen, probes, places)
	return tables.any(probes, function(probe)
		local place = probe.cluster_id and places[probe.peer_url]
		return place and place.primary
			and any_url(seen.members, function(url) return places[url] and places[url].id == place.id end)
	end)
end

-- (waits)
---@return SecondaryEvidence
local function evidence(run, f, seen, places, past)
	local e, data = public_evidence(run, f, seen, places), f.data_dir
	e.named = state_of(run.state).own[seen.id] or is_named(affiliation.evidence(f, former_list.successor(run))[seen.id])
	if e.named then return e end
	e.other_marker = f.marker and f.marker.confirmed
	e.in_place = share_peer_url(seen.members, past.members) or share_peer_url(seen.members, past.restored)
	local function is_listed(url) return places[url] end
	e.displaced = not e.in_place and (shares_instance(seen, f.probes, places) or any_url(past.restored, is_listed)
		or any_url(past.members, is_listed) and not is_related(run, f, seen, past.cluster_id))
	local empty = data.state == "empty" and not data.locked and not is_client(run)
	e.cohabits = empty and tables.any(seen.probes, function(probe)
		local id = places[probe.peer_url].id
		return id == f.inventory.self or (f.probes[id] or {}).verdict == "waiting"
	end)
	if data.state == "member" then e.record = function() return "none" end end -- a successor may have a new token
	return e
end

local function ignore(run, seen, why)
	local logged = state_of(run.state).logged
	journal.forget_foreign(run.state:journal(), seen)
	if logged[seen.id] then return end
	logged[seen.id] = true
	log.info(("ignoring cluster %s at the secondary address %s, because %s; if it is this node's cluster, set "
		.. "`etcd.address` to the CIDR of its network"):format(etcd.hex(seen.id), seen.probes[1].peer_url, why))
end

-- A directory that is unusable now can count as empty later in the pass: its volume may be mounted, and the locator's
-- guard does not apply at another address.
local function may_join(run, data)
	if data.state == "empty" or data.state == "hidden" then return true end
	return data.state ~= "member" and (run.acts or locator.obstacle(run) ~= nil)
end

---(waits) Returns the clusters whose addresses this node must not follow, and one of them that may yet be its own.
---A node that cannot join follows every cluster that is not a neighbour's.
---@param run Run
---@param f table  the facts so far, with an inventory; `me` is optional
---@param probes table<string, Probe>  at all addresses
---@param past fun(): Past
---@return table<Id, Unproven> rejected
---@return Unproven? undecided
function secondary.reject(run, f, probes, past)
	local places, rejected, undecided = places_of(run.policy, f.inventory), {}, nil
	local needs_proof = f.me and may_join(run, f.data_dir) and not run.overrides["foreign-cluster"]
	for _, seen in ipairs(sightings(probes, places)) do
		local verdict, why = "own", nil
		if not seen.primary then verdict, why = affiliation.weigh(evidence(run, f, seen, places, past())) end
		if verdict == "own" then
			state_of(run.state).own[seen.id] = true
		elseif why or needs_proof and not client_accepts(run, seen) then
			rejected[seen.id] = { cluster_id = seen.id, peer_url = seen.probes[1].peer_url,
				quorum = tables.any(seen.probes, clusters.proves_quorum),
				followed = not why and f.data_dir.state == "hidden" and tables.find(seen.members, "name", f.me.name) ~= nil }
			if why then ignore(run, seen, why) else undecided = undecided or rejected[seen.id] end
		end
	end
	return rejected, undecided
end

-- (waits) etcd may listen on every address.
local function responds_on_primary(run, f)
	local urls = {}
	for _, instance in ipairs(f.inventory.instances) do
		local primary = instance.member and identity.variants(run.policy, f.inventory, instance)[1]
		if primary and instance.id ~= f.me.id and instance.state ~= "dead" then table.insert(urls, primary.peer_url) end
	end
	return tables.any(probing.at(run, f, urls), function(probe) return probe.cluster_id == f.cluster.id end)
end

---(waits) Returns a warning if a new instance in this running member's place could not recognize the cluster.
---@param run Run
---@param f Facts  with a cluster and an inventory
---@return {detail: string, advice: string, passing: boolean}?
function secondary.forecast(run, f)
	local places, state = places_of(run.policy, f.inventory), state_of(run.state)
	for url, place in pairs(places) do
		if place.id == f.me.id and place.primary then places[url] = nil end
	end
	local seen = tables.find(sightings(f.probes, places), "id", f.cluster.id)
	if not seen or seen.primary then return nil end
	local e, parts = public_evidence(run, f, seen, places), { f.me.token, #f.inventory.instances, #seen.probes }
	if e.on_primary then return nil end
	for _, member in ipairs(seen.members) do table.insert(parts, member.id) end
	local key = table.concat(parts, " ")
	if state.key ~= key then
		state.key, state.recognizable = key, e.has_token and e.founded() or responds_on_primary(run, f)
	end
	local record = not state.recognizable and e.has_token and e.record()
	state.recognizable = state.recognizable or record == "same"
	if state.recognizable or record == "unknown" then return nil end
	local found = run.policy.marker and marker.look(run.policy.marker, STORE_TIMEOUT) or {}
	state.recognizable = (found.marker or {}).cluster_id == seen.id
	if state.recognizable or found.marker_unknown then return nil end
	local restores = run.place.path and (run.policy.backup or {}).restore == "auto" -- that backup has the peer URLs
	state.recognizable = restores and backups.has_cluster(run.policy.backup.to, etcd.hex(seen.id), STORE_TIMEOUT)
	if restores and state.recognizable ~= false then return nil end
	return {
		detail = ("a replacement for this node would not join: cluster %s uses secondary addresses, such as %s, and nothing "
			.. "shows a new node that it is not a neighbour's"):format(etcd.hex(seen.id), seen.probes[1].peer_url),
		advice = "set the policy key `etcd.address` to the CIDR of the cluster's network",
		passing = restores or e.has_token or run.policy.marker ~= nil, -- a coordinator writes the evidence
	}
end

return secondary

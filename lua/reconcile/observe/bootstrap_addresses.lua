-- Finds the addresses of a bootstrap that listed instances have begun elsewhere than at the primary ones, as 0.6.0 may.
-- Its cluster ID covers the token, the names and the peer URLs, so recomputing it shows that the bootstrap is the same.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local conclude = require "facts.conclude"
local etcd = require "core.etcd"
local identity = require "facts.identity"
local probing = require "standing.probing"
local rollcall = require "reconcile.observe.rollcall"
local tables = require "util.tables"

local bootstrap_addresses = {}

local MAX_TRIES = 1024 -- combinations of addresses

-- (waits) Returns the roll call responses by peer URL. A probe that expected no name has only the responder's.
local function responses(run, probes)
	local found, options = {}, probing.connection(run, {})
	for _, probe in pairs(probes) do
		local url = probe.peer_url
		found[url] = probe.answer
		if probe.responder then table.insert(options.targets, { key = url, name = probe.responder, peer_url = url }) end
	end
	options.timeout, options.authorization = rollcall.PATIENCE, nil
	for _, heard in ipairs(options.targets[1] and etcd.ask(options) or {}) do found[heard.key] = heard.answer end
	return found
end

-- Returns the variants that each initial member could use, and the set of the cluster IDs that the others announce.
local function candidates(run, f, answers)
	local choices, announced, occupied = {}, {}, {}
	for i, instance in ipairs(tables.filter(f.inventory.instances, clusters.counts_in)) do
		local variants = identity.variants(run.policy, f.inventory, instance)
		choices[i] = variants[1] and variants or { tables.copy(instance) }
		for _, variant in ipairs(choices[i]) do
			local answer = answers[variant.peer_url] or {}
			if answer.cluster_id and instance.id ~= f.me.id then
				for _, named in ipairs(identity.is_unnamed(run.policy, instance) and choices[i] or {}) do
					named.etcd_name = answer.name
				end
				announced[answer.cluster_id] = true
				if variant ~= choices[i][1] then choices[i] = { variant } end -- at its primary address, it may yet follow
				break
			elseif answer.cluster_id and run.acts and answer.cluster_id ~= f.founding.cluster_id then
				occupied[answer.cluster_id] = true -- by a neighbour's node on this instance
			end
		end
	end
	for id in pairs(occupied) do announced[id] = nil end
	return choices, announced
end

-- Returns the bootstrap with the nth combination of variants, counting from 0, or nil after the last one.
local function combination(f, choices, n)
	local instances, me = {}, { token = f.me.token }
	for i, variants in ipairs(choices) do
		instances[i], n = variants[n % #variants + 1], n // #variants
		if instances[i].id == f.me.id then me.name = instances[i].etcd_name end
	end
	local inventory = setmetatable({ instances = instances }, { __index = f.inventory })
	return n == 0 and conclude.founding(inventory, me, f.restore) or nil
end

local function is_on_primaries(run, f, list)
	return not tables.any(f.inventory.instances, function(instance)
		local primary = clusters.counts_in(instance) and identity.variants(run.policy, f.inventory, instance)[1]
		return primary and not tables.any(list, function(member) return member.peer_urls[1] == primary.peer_url end)
	end)
end

---(waits) Returns the initial members of such a bootstrap, if another node announces it or this one has claimed it.
---@param run Run
---@param f Facts  of an empty node, with `founding`
---@param probes table<string, Probe>  at all addresses
---@return Founder[]?
function bootstrap_addresses.find(run, f, probes)
	local choices, wanted = candidates(run, f, responses(run, probes))
	local claim, lists = f.data_dir.claim, {}
	if claim and not next(wanted) then wanted[claim.cluster_id] = true end
	local ids = tables.sorted(wanted)
	for n = 0, MAX_TRIES - 1 do
		local founding = next(wanted) and combination(f, choices, n)
		if not founding then break end
		lists[founding.cluster_id], wanted[founding.cluster_id] = founding.list, nil
	end
	for _, id in ipairs(ids) do
		if lists[id] and not is_on_primaries(run, f, lists[id]) then return lists[id] end
	end
end

return bootstrap_addresses

-- Facts with any combination of the evidence of facts/affiliation.lua. Node d lists itself, c and the dead instance e.
-- build.CLUSTER has quorum on the unlisted nodes a and b.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"

local cluster_evidence = {}

cluster_evidence.OTHER = "77"
cluster_evidence.KINDS = { "data", "claim", "marker", "started", "asked_remove", "superseded_by", "rejoining", "ordered",
	"listed", "peer_url" }

local function pick(...) return (select(math.random(select("#", ...)), ...)) end

local function add_probes(f, ids)
	local members = build.members "ab"
	if ids.peer_url then
		members[3] = build.member(ids.peer_url == build.CLUSTER and "d" or "x", { name = pick("d", "", "other") })
	end
	for _, name in ipairs { "a", "b" } do
		f.probes[build.url(name)] = build.with(build.etcd(name, "quorum", members), { key = build.url(name) })
	end
	local responder = ids.listed and pick("c", "d") or "e"
	local probe = build.etcd(responder, "no-quorum", members, ids.listed)
	if responder == "d" then probe.key = pick(probe.key, probe.peer_url) end
	f.probes[probe.key] = probe
end

---Returns concluded facts, and the successor that the state directory would have. Details are random.
---@param ids table<EvidenceKind, Id>  the cluster that each kind of evidence names; `ordered` replaces `rejoining`
---@return Facts, Rejoining?
function cluster_evidence.of(ids)
	local f = build.facts("d", "cde", { c = pick("live", "booting", "leaving"), e = "dead" })
	f.me.addresses = { build.address "d" }
	add_probes(f, ids)
	conclude.facts(f)
	f.data_dir.cluster_id, f.superseded_by = ids.data, ids.superseded_by
	f.data_dir.claim = ids.claim and { kind = "join", cluster_id = ids.claim, member_id = "9" }
	f.marker = ids.marker and { cluster_id = ids.marker, confirmed = pick(true, false) }
	f.journal.seen = pick(build.CLUSTER, nil)
	f.journal.clusters = ids.started and pick({ ids.started }, { "5", ids.started }, { ids.started, "5" }) or {}
	f.journal.asked_remove = { { cluster_id = "6", member_id = "9" }, ids.asked_remove and { cluster_id = ids.asked_remove, member_id = "9" } }
	local successor = ids.ordered or ids.rejoining
	return f, successor and { id = successor, ordered = ids.ordered ~= nil }
end

---Like `of`. In turn, one kind of evidence names build.CLUSTER, or a random set of kinds does. The rest may name another.
---@param seed integer
---@return Facts, Rejoining?
function cluster_evidence.random(seed)
	math.randomseed(seed)
	local ids, kinds = {}, cluster_evidence.KINDS
	local only, share = kinds[seed % (2 * #kinds)], pick(0.1, 0.2, 0.5)
	for _, kind in ipairs(kinds) do
		local names_it = kind == only or not only and math.random() < share
		ids[kind] = names_it and build.CLUSTER or pick(cluster_evidence.OTHER, nil, nil)
	end
	return cluster_evidence.of(ids)
end

return cluster_evidence

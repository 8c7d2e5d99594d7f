-- Which evidence each caller of facts/affiliation.lua accepts, in random situations. The expected decisions are read
-- from the facts directly. spec/gate/foreign_cluster_spec.lua does the same for the safety gate.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local neighbours = require "facts.neighbours"
local situations = require "spec.support.cluster_evidence"
local tables = require "util.tables"

local ID, SEEDS = build.CLUSTER, 500
local POLICY = { etcd = { address = "private_v4", scheme = "http", peer_scheme = "http", tls = {}, client_port = 2379,
	peer_port = 2380 } }

local function run_of(f, successor)
	local stored = { listed = successor and { successor = successor.id, ordered = successor.ordered or nil } }
	return { policy = POLICY, overrides = {},
		state = { journal = function() return f.journal end, recall = function(_, key) return stored[key] end } }
end

local function has_record(f, id)
	return f.data_dir.cluster_id == id or (f.data_dir.claim or {}).cluster_id == id or (f.marker or {}).cluster_id == id
		or f.superseded_by == id or tables.contains(f.journal.clusters, id)
end

local function has_asked(f) return tables.find(f.journal.asked_remove, "cluster_id", ID) ~= nil end

describe("the evidence for a cluster", function()
	it("has each kind under its own name", function()
		for _, kind in ipairs(situations.KINDS) do
			assert.same({ [kind] = true }, affiliation.evidence(situations.of { [kind] = ID })[ID])
		end
	end)

	it("cannot be tested without a choice for every kind", function()
		for _, missing in ipairs(situations.KINDS) do
			local accepted = tables.set(table.concat(situations.KINDS, " "))
			accepted[missing] = nil
			assert.error_matches(function() affiliation.accepting(accepted) end, missing .. "$")
		end
	end)

	it("keeps its probes if it, or the cluster that it replaced, is recorded, being rejoined or listed", function()
		for seed = 1, SEEDS do
			local f, successor = situations.random(seed)
			f.ancestry = seed % 3 == 0 and { [ID] = { situations.OTHER } } or nil
			local function is_known(id)
				return has_record(f, id) or (successor or {}).id == id or tables.any(f.probes, function(probe)
					return probe.cluster_id == id and (probe.name == "c" or probe.name == "d")
				end)
			end
			local expected = is_known(ID) or f.ancestry ~= nil and is_known(situations.OTHER)
			neighbours.disregard(f, successor)
			assert.equal(expected, (f.probes[build.url "a"] or {}).cluster_id == ID, "seed " .. seed)
		end
	end)

	it("leads to its secondary addresses if it is recorded, or was asked for a removal", function()
		local secondary = fresh("reconcile.observe.secondary", { ["core.log"] = { info = function() end } })
		local url = "http://10.2.0.3:2380"
		local probes = { [url] = build.with(build.etcd("c", "no-quorum", {}), { key = url, peer_url = url }) }
		local function past() return { members = {}, restored = {} } end
		for seed = 1, SEEDS do
			local f, successor = situations.random(seed)
			f.inventory.instances[1].other_addresses = { private_v4 = { "10.2.0.3" } }
			local rejected = secondary.reject(run_of(f, successor), f, probes, past)
			assert.equal(has_record(f, ID) or has_asked(f), rejected[ID] == nil, "seed " .. seed)
		end
	end)

	it("ends the doubt about its unlisted voters if this node has taken part in it, or was ordered to", function()
		local partial_list = fresh("reconcile.observe.partial_list", { ["etcd.gateway"] = { via = function() end },
			["etcd.token_record"] = setmetatable({ read = function() return false end }, { __index = require "etcd.token_record" }) })
		for seed = 1, SEEDS do
			local f, successor = situations.random(seed)
			local ordered = successor ~= nil and successor.ordered and successor.id == ID
			local expected = ordered or tables.contains(f.journal.clusters, ID) or has_asked(f)
				or tables.any(f.cluster.members, function(member) return member.peer_urls[1] == f.me.peer_urls[1] end)
			partial_list.observe(run_of(f, successor), f)
			assert.same({ expected, ordered }, { f.partial_list.doubt == nil, f.partial_list.successor }, "seed " .. seed)
		end
	end)
end)

-- A node without data among instances with two addresses, in random situations.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local etcd = require "core.etcd"
local fresh = require "spec.support.fresh"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local token_record = require "etcd.token_record"
local tokens = require "etcd.tokens"

local NAMES = { "a", "b", "c" }

local function url(network, i, port) return ("http://10.%d.0.%d:%d"):format(network, i, port or 2380) end
local function maybe() return math.random(2) == 1 end

local function cluster_on(network, token)
	local members, addresses = {}, {}
	for i, name in ipairs(NAMES) do
		members[i] = { name = name, peer_urls = { url(network, i) }, client_urls = { url(network, i, 2379) } }
		addresses[i] = { name = name, peer_url = url(network, i) }
	end
	local id, ids = etcd.identify(members, tokens.bootstrap(token, NAMES))
	for i, member in ipairs(members) do member.id = ids[i] end
	return { cluster_id = id, members = members, addresses = addresses, confirmed = true }
end

local function serve(probes, cluster, count)
	for i = 1, count do
		local member = cluster.members[i]
		probes[member.peer_urls[1]] = { key = member.peer_urls[1], peer_url = member.peer_urls[1], verdict = "quorum",
			client_url = member.client_urls[1], cluster_id = cluster.cluster_id, member_id = member.id, members = cluster.members }
	end
end

-- Returns node c's network after a pass, and whether it is held back.
local function observe(s)
	local token = s.has_token and "ours" or tokens.DEFAULT
	local second_token = s.neighbour and s.other_token or token
	local second = cluster_on(2, s.adopted and "adopted" or second_token)
	local own, responses = s.neighbour and cluster_on(1, token) or second, {}
	local fakes = {
		["core.log"] = { info = function() end },
		["standing.succession"] = { observe = function() end },
		["standing.probing"] = { at = function() return responses end },
		["etcd.token_record"] = setmetatable({ read = function()
			if s.busy then return nil, "timed out", "timeout" end
			return s.recorded and token_record.digest { token = second_token }
		end }, { __index = token_record }),
	}
	fakes["reconcile.observe.secondary"] = fresh("reconcile.observe.secondary", fakes)
	local multihomed = fresh("reconcile.observe.multihomed", fakes)
	local policy = { etcd = { address = "private_v4", token = token, scheme = "http", peer_scheme = "http", tls = {},
		client_port = 2379, peer_port = 2380 } }
	local f, instances = build.facts("c", "abc"), {}
	for i, name in ipairs(NAMES) do
		instances[i] = { id = name, address = "10.1.0." .. i, other_addresses = { private_v4 = { "10.2.0." .. i } } }
	end
	f.inventory = assert(inventory { self = "c", instances = instances })
	assert(identity.derive(policy, f.inventory))
	f.me, f.marker = identity.me(policy, f.inventory), s.marker and own or nil
	f.journal.clusters, f.journal.seen = { s.remembers and own.cluster_id or nil }, second.cluster_id
	serve(responses, second, s.cohabits and 3 or 2)
	if s.own_runs then serve(f.probes, own, 1) end
	local run = { policy = policy, overrides = {}, client = s.client, state = { journal = function() return f.journal end,
		recall = function(_, key) return key == "members" and s.remembers and own or nil end } }
	multihomed.search(run, f)
	return f.inventory.instances[3].peer_url, multihomed.unproven(run, f) ~= nil, f.journal.seen ~= nil
end

describe("a cluster at secondary addresses", function()
	it("is followed only if it is this node's, and holds the node back only if there is no evidence", function()
		for seed = 1, 300 do
			math.randomseed(seed)
			local s = { neighbour = maybe(), has_token = maybe(), adopted = maybe(), recorded = maybe(),
				marker = maybe() and maybe(), remembers = maybe() and maybe(), other_token = maybe() and "other" or tokens.DEFAULT }
			s.cohabits, s.own_runs = s.neighbour and maybe(), s.neighbour and maybe() and maybe()
			local decided = s.marker or s.remembers or s.own_runs or s.has_token and (s.recorded or s.cohabits)
				or s.cohabits and s.recorded and s.other_token == "other" or not s.neighbour and s.has_token and not s.adopted
			assert.same({ url(decided and not s.neighbour and 2 or 1, 3), not decided, not (decided and s.neighbour) },
				{ observe(s) }, "seed " .. seed)
		end
	end)

	for name, case in pairs {
		["holds back a node with the same token and an empty data directory beside it"] = { 1, true,
			{ neighbour = true, has_token = true, other_token = "ours", cohabits = true } },
		["holds back a node while its recorded token cannot be read"] = { 1, true,
			{ neighbour = true, has_token = true, other_token = "other", cohabits = true, busy = true } },
		["is followed by a client that cannot see the data directory"] = { 2, false,
			{ has_token = true, adopted = true, cohabits = true, client = true } },
	} do
		it(name, function()
			assert.same({ url(case[1], 3), case[2], true }, { observe(case[3]) })
		end)
	end
end)

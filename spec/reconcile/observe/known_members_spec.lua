-- The member list that a node remembers, and the search for members that only its database lists.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local states = require "etcd.storage.state"

describe("the known members", function()
	local run, f, stored, response
	local database = fresh("etcd.storage.database", {})
	function database.each(_, _, visit)
		for _, value in ipairs(stored) do assert(visit("id", value)) end
	end
	local known_members = fresh("reconcile.observe.known_members", {
		["etcd.storage.database"] = database,
		["standing.probing"] = { at = function(_, _, urls) return { [urls[1]] = response } end },
	})

	local function remembered()
		return build.names((run.state:recall "members" or { addresses = {} }).addresses)
	end

	before_each(function()
		run, f = { state = states.open("/nonexistent", { readonly = true }), place = {} }, build.facts("a", "a")
		f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a" }
		stored = { ('{"peerURLs":["%s"]}'):format(build.url "b") }
	end)

	it("follow the list of the local etcd while it has quorum", function()
		for _, step in ipairs { { "quorum", "abc", "abc" }, { "quorum", "abd", "abd" }, { "no-quorum", "a", "abd" } } do
			f.probes = { ["i-a"] = build.etcd("a", step[1], build.members(step[2])) }
			known_members.update(run, f)
			assert.equal(step[3], remembered())
		end
	end)

	it("keep the client URL of a member's old host until its peer URL is updated", function()
		for _, step in ipairs { { "x", "x", "x" }, { "x", "a", "x" }, { "a", "a", "a" } } do
			local member = build.member("a", { peer_urls = { build.url(step[1]) }, client_urls = { build.client(step[2]) } })
			f.probes = { ["i-a"] = build.etcd("a", "quorum", { member }) }
			known_members.update(run, f)
			assert.equal(build.client(step[3]), run.state:recall("members").addresses[1].client_url)
		end
	end)

	it("come from a member that only the database lists, unless it belongs to another cluster", function()
		run.state:remember("members", { addresses = { { name = "a", peer_url = build.url "a" } } })
		response = build.etcd("b", "no-quorum", build.members "bc", "7")
		assert.same({ false, "a" }, { known_members.search(run, f), remembered() })
		response.cluster_id = build.CLUSTER
		assert.same({ true, "bc" }, { known_members.search(run, f), remembered() })
	end)

	it("leave out the database's malformed entries", function()
		stored = { "", "7", '{"peerURLs":7}', '{"peerURLs":[null,"no URL"]}', stored[1] }
		assert.same({ build.url "b" }, known_members.stored(run, f))
	end)
end)

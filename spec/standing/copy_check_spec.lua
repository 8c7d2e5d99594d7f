-- Whether a member with quorum, whose address has changed, takes itself for a copy.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local etcd = require "core.etcd"
local fresh = require "spec.support.fresh"

describe("a moved member that gets an answer through the store", function()
	-- Node a has moved, and b was down when it last probed. Returns what a records as the original's peer URL.
	local function original(answering, probe_now, launch)
		local known = { peer_url = build.url "z" }
		local query = setmetatable({
			peer_url = function() return build.url(answering) end,
			await = function(_, _, options)
				local answer = { cluster_id = etcd.hex(build.CLUSTER), member = etcd.hex(build.id(answering)) }
				if options.accept(answer) then return "alive" end
				probe_now = build.probe(answering, "refused") -- it has stopped by the next poll
				local counts, failure = options.accept(answer)
				return counts and "alive" or failure and "unknown" or "silent"
			end,
		}, { __close = function() end })
		local copy_check = fresh("standing.copy_check", {
			["standing.fork_state"] = { read = function() return known end, add = function(_, _, more) known = more end },
			["standing.standing"] = { current = function() return { kind = "possible copy", peer_url = build.url "n" } end, update = function() end },
			["launch.launches"] = { read = function() return { running = launch } end },
			["standing.store_query"] = { new = function() return query end },
			["standing.probing"] = { at = function(_, f, urls)
				assert.is_nil(f)
				return { [urls[1]] = probe_now }
			end },
		})
		local f = build.seen(build.with(build.voters "ac", { ["i-b"] = build.probe("b", "refused") }))
		f.data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a" }
		copy_check.settle({ policy = { backup = {} }, once = function() end }, f)
		return known.original, known.peer_url
	end

	it("is no copy if the answer is from a member of its own cluster that has started meanwhile", function()
		assert.same({ nil, build.url "n" }, { original("b", build.etcd("b", "quorum", build.members "abc")) })
	end)

	it("records nothing if the answer is from a member of its own cluster that it cannot reach", function()
		assert.same({ nil, build.url "z" }, { original("b", build.probe("b", "unknown")) })
	end)

	it("is a copy if the answer is from a member that the local etcd does not list", function()
		assert.equal(build.url "d", (original("d", build.etcd("a", "quorum", build.members "abc"))))
	end)

	it("is no copy if the answer is from a member that has joined its cluster during the query", function()
		assert.same({ nil, build.url "n" }, { original("d", build.etcd("a", "quorum", build.members "abcd")) })
	end)

	it("is a copy if its own member answers, unless the local etcd was launched with that peer URL", function()
		assert.equal(build.url "a", (original "a"))
		assert.same({ nil, build.url "z" }, { original("a", nil, { env = { ETCD_INITIAL_ADVERTISE_PEER_URLS = build.url "a" } }) })
	end)
end)

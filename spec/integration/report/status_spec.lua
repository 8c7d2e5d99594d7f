-- status_spec.lua - `status` reports what each real etcd says of itself, also after quorum is lost.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local world = require "spec.integration.world"

local function members(w)
	local run, by_name = w:beside("a", "status", { "--json" }), {}
	run:exit(60)
	local found = json.decode(run:stdout()).clusters[1]
	for _, member in ipairs(found and found.members or {}) do by_name[member.name] = member end
	return by_name
end

world.it("shows each member's role, health, version, database size and Raft lag", function(w)
	w:founded "a b"
	local function size_of(name) return tonumber(cluster.call(w:client(name), "/v3/maintenance/status", {}).dbSize) end
	local seen
	world.wait(function()
		seen = members(w)
		return seen.a and seen.a.raft_lag == 0 and seen.b.raft_lag == 0 and seen.a.db_size == size_of "a"
	end, 60, "both members to be in sync")
	for name, member in pairs(seen) do
		assert.same({ w:leader "a b" == name and "leader" or "follower", "healthy", world.etcd_version(), {} },
			{ member.role, member.health, member.version, member.alarms })
	end
	w:kill "b"
	world.wait(function()
		seen = members(w)
		return seen.a and seen.a.health == "unhealthy"
	end, 60, "the loss of quorum")
	assert.same({ size_of "a", 0 }, { seen.a.db_size, seen.a.raft_lag })
	assert.same({ "unreachable", json.null, json.null }, { seen.b.health, seen.b.db_size, seen.b.raft_lag })
end)

-- fragmented.lua - facts of a healthy cluster of a (the leader), b and c, whose 200 MB databases are half unused.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local testing = require "testing.kit"

---@param me string
---@param probes table<string, table>?  probe fields by node name, or for `all`
---@return Facts facts, table<string, Id> ids
return function(me, probes)
	local answers, ids = {}, {}
	probes = probes or {}
	for _, name in ipairs { "a", "b", "c" } do
		local probe = { verdict = "quorum", version = "3.6.5", db_size = 200e6, db_size_in_use = 100e6 }
		answers[name] = build.with(build.with(probe, probes.all), probes[name])
	end
	local f = testing.facts {
		me = me, machines = { a = "live", b = "live", c = "live" }, members = { "a", "b", "c" }, answers = answers,
	}
	for _, member in ipairs(f.clusters[1] and f.clusters[1].members or {}) do ids[member.name] = member.id end
	f.data_dir.state = "member"
	return f, ids
end

-- Which waiting nodes extend their launch hook.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local launch_hook = require "supervisor.launch_hook"

describe("the launch hook", function()
	local BACKUP = { previous_cluster = {}, backups = { newest = "a.db" } }
	local refused, unreachable = { build.probe("b", "refused") }, { build.probe("b", "unknown") }
	local survivor = { build.etcd("b", "no-quorum", build.members "bcd"), build.probe("c", "unknown") }

	for _, case in ipairs {
		{ true, "only a backup is left", refused, BACKUP },
		{ true, "only the marker is left", refused, { marker = { confirmed = true } } },
		{ true, "another new instance is unreachable", unreachable, BACKUP, { b = "booting" } },
		{ true, "a survivor has no quorum", survivor },
		{ false, "there has never been a cluster", refused },
		{ false, "the node cannot read the backup store", refused, { previous_cluster = {}, backups = { unknown = "denied" } } },
		{ false, "the node cannot reach an instance that is in service", unreachable, BACKUP },
		{ false, "the node fails to join a cluster with quorum", build.voters "bc" },
	} do
		it((case[1] and "is extended if " or "times out if ") .. case[2], function()
			local probes = {}
			for _, probe in pairs(case[3]) do probes[probe.peer_url] = probe end
			assert.equal(case[1], launch_hook.awaits_cluster(build.with(build.seen(probes, "abc", case[5]), case[4])))
		end)
	end
end)

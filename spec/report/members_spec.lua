-- members_spec.lua - role, health and Raft lag of members.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local members = require "report.members"

describe("member status", function()
	local function second(probe, alarm, learner)
		local list = build.members "ab"
		list[2].learner = learner
		local cluster = { id = "1", leader = list[1].id, members = list, alarms = { alarm and { alarm = alarm, member_id = list[2].id } } }
		local statuses = members.of({ probes = {
			a = { verdict = "quorum", cluster_id = "1", member_id = list[1].id, applied = 100 },
			b = build.with({ peer_url = list[2].peer_urls[1] }, probe),
		} }, cluster)
		assert.same({ "leader", "healthy", {}, 0 }, { statuses[1].role, statuses[1].health, statuses[1].alarms, statuses[1].raft_lag })
		return statuses[2]
	end

	for name, case in pairs {
		["is behind"] = { { verdict = "quorum", applied = 93 }, "healthy", 7 },
		["responded after the leader"] = { { verdict = "quorum", applied = 101 }, "healthy", 0 },
		["is partitioned"] = { { verdict = "no-quorum", raft_index = 60 }, "unhealthy", 40 },
		["is stopped"] = { { verdict = "refused" }, "unreachable" },
		["times out"] = { { verdict = "unknown", code = "timeout" }, "unreachable" },
		["rejects our certificate"] = { { verdict = "unknown", code = "tls" }, "unknown" },
		["lost its address to another cluster"] = { { verdict = "quorum", cluster_id = "2", applied = 5 }, "unknown" },
		["lost its address to another member"] = { { verdict = "quorum", member_id = "7", applied = 5 }, "unknown" },
	} do
		it(("is %s for a voter that %s"):format(case[2], name), function()
			local status = second(case[1])
			assert.same({ case[2] == "healthy" and "follower" or "unknown", case[2], case[3] }, { status.role, status.health, status.raft_lag })
		end)
	end

	it("is unhealthy with an alarm", function()
		local status = second({ verdict = "quorum" }, "NOSPACE")
		assert.same({ "unhealthy", { "NOSPACE" } }, { status.health, status.alarms })
	end)

	it("is healthy for a learner only if it has a leader", function()
		local status = second({ verdict = "learner", leader = "101" }, nil, true)
		assert.same({ "learner", "healthy" }, { status.role, status.health })
		assert.equal("unhealthy", second({ verdict = "learner" }, nil, true).health)
	end)

	it("formats sizes in decimal units", function()
		for bytes, text in pairs { [7] = "7 B", [9990] = "10 kB", [20480] = "20 kB", [999999] = "1.0 MB", [1 << 31] = "2.1 GB" } do
			assert.equal(text, members.size(bytes))
		end
	end)
end)

-- Reading quotas and clearing NOSPACE.
-- SPDX-License-Identifier: MIT
local backend = require "etcd.backend"
local testing = require "testing.kit"

local URL = "http://127.0.0.1:2379"
local VIA = { endpoints = { URL }, api = "/v3" }

describe("etcd.backend", function()
	after_each(testing.forget)

	it("reads metrics, also in exponent notation", function()
		testing.http { ["GET " .. URL .. "/metrics"] = "# TYPE etcd_disk_defrag_inflight gauge\netcd_disk_defrag_inflight 1\n"
			.. "etcd_server_quota_backend_bytes 2.147483648e+09\n" }
		assert.same({ quota = 1 << 31, defragmenting = true, timed_out = false, sent = {} },
			backend.metrics(VIA)[URL])
	end)

	it("reads the times of fsync from its histogram, and the leader changes", function()
		local lines = { "", "etcd_server_leader_changes_seen_total 3", "process_start_time_seconds 1.7995e+09" }
		for _, line in ipairs { 'bucket{le="0.001"} 50', 'bucket{le="0.002"} 98', 'bucket{le="0.004"} 99',
			'bucket{le="+Inf"} 100', "sum 0.25", "count 100" } do
			table.insert(lines, "etcd_disk_wal_fsync_duration_seconds_" .. line)
		end
		testing.http { ["GET " .. URL .. "/metrics"] = table.concat(lines, "\n") }
		local metrics = backend.metrics(VIA)[URL]
		assert.same({ { count = 100, mean = 0.0025, p99 = 0.004 }, 3, 1799500000 },
			{ metrics.fsync, metrics.leader_changes, metrics.started })
	end)

	it("clears nothing while CORRUPT is active; resolve it first", function()
		local etcd = testing.http { ["POST " .. URL .. "/v3/maintenance/alarm"] =
			'{"alarms":[{"memberID":"1","alarm":"NOSPACE"},{"memberID":"2","alarm":"CORRUPT"}]}' }
		local cleared, why, code = backend.clear_nospace(VIA)
		assert.same({ nil, "conflict" }, { cleared, code })
		assert.matches("NOSPACE while alarm CORRUPT is active.*etcd%-bootstrap status", why)
		assert.equal(1, #etcd.calls)
	end)
end)

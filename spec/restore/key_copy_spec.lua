-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local key_copy = require "restore.key_copy"
local testing = require "testing.kit"

local URL = "http://127.0.0.1:2379"

describe("copying a key into a database with a quota of 100 MB, of which 10 MB are in use", function()
	after_each(testing.forget)

	local function copy(size)
		testing.http {
			["GET " .. URL .. "/metrics"] = "\netcd_server_quota_backend_bytes 1e+08\n"
				.. ("etcd_mvcc_db_total_size_in_bytes %d\netcd_mvcc_db_total_size_in_use_in_bytes 1e+07\n"):format(size),
			["POST " .. URL .. "/v3/kv/txn"] = '{"succeeded":true,"responses":[{"response_range":{}}]}',
		}
		local keys = { { key = "/k", value = "v" } }
		return key_copy.run({ endpoints = { URL }, api = "/v3" }, function() return table.remove(keys) or false end,
			{ own_prefix = "/etcd-bootstrap/", timeout = 0 })
	end

	it("succeeds while the file can grow", function()
		assert.equal(1, assert(copy(90000000)).created)
	end)

	it("is refused if free pages fill the quota, since etcd counts them", function()
		assert.equal("quota", (select(3, copy(96000000))))
	end)
end)

describe("copying keys beside other copies", function()
	for _, copies in ipairs { 3, 8 } do
		it(("stops below the quota if %d of them fill the database"):format(copies), function()
			local size, quota, value = 100000000, 200000000, ("v"):rep(400000)
			local copier = fresh("restore.key_copy", {
				["core.task"] = { now = function() return 0 end, sleep = function() end },
				["etcd.backend"] = { metrics = function() return { [URL] = { size = size, quota = quota } } end },
				["etcd.gateway"] = { call = function(_, _, body)
					if body.compare then size = size + copies * 2 * #value end
					return { succeeded = true, responses = { { response_range = {} } } }
				end },
			})
			local _, _, cause = copier.run({ endpoints = { URL } }, function() return { key = "/k", value = value } end,
				{ own_prefix = "/etcd-bootstrap/", timeout = 0 })
			assert.equal("quota", cause)
			assert.is_true(size < quota)
		end)
	end
end)

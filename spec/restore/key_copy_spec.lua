-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local key_copy = require "restore.key_copy"
local task = require "core.task"
local testing = require "testing.kit"

local URL = "http://127.0.0.1:2379"

describe("copying a key into a database with a quota of 100 MB, of which 10 MB are in use", function()
	after_each(testing.forget)

	local function copy(size)
		testing.http {
			["GET " .. URL .. "/metrics"] = "\netcd_server_quota_backend_bytes 1e+08\n"
				.. ("etcd_mvcc_db_total_size_in_bytes %d\netcd_mvcc_db_total_size_in_use_in_bytes 1e+07\n"):format(size),
			["POST " .. URL .. "/v3/kv/txn"] = '{"succeeded":true}',
			["POST " .. URL .. "/v3/kv/range"] = "{}",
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
					return { succeeded = true }
				end },
			})
			local _, _, cause = copier.run({ endpoints = { URL } }, function() return { key = "/k", value = value } end,
				{ own_prefix = "/etcd-bootstrap/", timeout = 0 })
			assert.equal("quota", cause)
			assert.is_true(size < quota)
		end)
	end
end)

describe("copying keys while requests overtake each other, responses are lost and a client writes", function()
	local random, DOWN = math.random, "http://127.0.0.2:2379"

	-- Applies a range request or a transaction to a model of etcd, whose `keys` are in base64.
	local function apply(etcd, body)
		if body.key then return { count = etcd.keys[body.key] and "1" } end
		for _, compare in ipairs(body.compare or {}) do
			if random(10) == 1 and not etcd.keys[compare.key] then
				etcd.keys[compare.key], etcd.expected[compare.key] = "client", "client"
			end
			if etcd.keys[compare.key] then return {} end
		end
		for _, operation in ipairs(body.success) do etcd.keys[operation.request_put.key] = operation.request_put.value end
		etcd.keys_per_revision = math.max(etcd.keys_per_revision, #body.success)
		return { succeeded = true }
	end

	local function copier_for(etcd)
		return fresh("restore.key_copy", {
			["util.backoff"] = { retry = require "util.backoff".retry, delay = function() return 0 end },
			["etcd.backend"] = { metrics = function() return {} end },
			["etcd.gateway"] = { call = function(via, _, body)
				local endpoint, writes = via.endpoints[1], body.compare and 1 or 0
				etcd.in_flight = etcd.in_flight + writes
				etcd.overlapped = etcd.overlapped or etcd.in_flight > 1
				for _ = 1, random(3) do task.sleep(0) end
				etcd.in_flight = etcd.in_flight - writes
				local response = endpoint ~= DOWN and apply(etcd, body)
				if not response or random(20) == 1 then return nil, "timed out", "timeout" end
				return response
			end },
		})
	end

	for seed = 1, 10 do
		it(("creates each missing key in a revision of its own, and changes no other (seed %d)"):format(seed), function()
			math.randomseed(seed)
			local etcd, saved, total = { keys = {}, expected = {}, keys_per_revision = 0, in_flight = 0 }, {}, random(20, 300)
			for i = 1, total do
				saved[i] = { key = "/k" .. i, value = "v" .. i }
				local key = crypto.base64(saved[i].key)
				etcd.keys[key] = random(4) == 1 and "newer" or nil
				etcd.expected[key] = etcd.keys[key] or crypto.base64(saved[i].value)
			end
			local counts = assert(copier_for(etcd).run({ endpoints = { DOWN, URL } },
				function() return table.remove(saved) or false end, { own_prefix = "/own/", timeout = 600 }))
			assert.same(etcd.expected, etcd.keys)
			assert.equal(total, counts.created + counts.existing)
			assert.equal(1, etcd.keys_per_revision)
			assert.is_true(etcd.overlapped)
		end)
	end
end)

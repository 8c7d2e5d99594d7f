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
	local random, DOWN, BATCH = math.random, "http://127.0.0.2:2379", 128

	local function count_range(etcd, body)
		local from, to, count = crypto.unbase64(body.key), crypto.unbase64(body.range_end), 0
		for encoded in pairs(etcd.keys) do
			local key = crypto.unbase64(encoded)
			if from <= key and key < to then count = count + 1 end
		end
		return { count = count > 0 and tostring(count) or nil }
	end

	-- Applies a range request or a transaction to a model of etcd, whose `keys` are in base64.
	local function apply(etcd, body)
		if body.range_end then return count_range(etcd, body) end
		if body.key then
			local value = etcd.keys[body.key]
			etcd.looked_up[body.key] = true
			return { count = value and "1", kvs = value and not body.count_only and { { value = value } } or nil }
		end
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
				if body.range_end then etcd.ranges = etcd.ranges + 1 end
				if body.range_end and etcd.denies_ranges then return nil, "permission denied", "auth" end
				etcd.lost = etcd.lost or etcd.lost_at_count and body.range_end and endpoint
				if endpoint == etcd.lost then etcd.unanswered = etcd.unanswered + 1 end
				local response = endpoint ~= DOWN and endpoint ~= etcd.lost and apply(etcd, body)
				if not response or not etcd.reliable and random(20) == 1 then return nil, "timed out", "timeout" end
				return response
			end },
		})
	end

	local function name(i) return ("/registry/%05d"):format(i) end

	-- Returns a model of etcd, the saved keys in order, and the sets of those that are missing and that exist.
	local function scenario(total, exists)
		local etcd = { keys = {}, expected = {}, looked_up = {}, ranges = 0, keys_per_revision = 0, in_flight = 0 }
		local saved, sets = {}, { missing = {}, existing = {} }
		for i = 1, total do
			saved[i] = { key = name(i), value = "v" .. i }
			local key = crypto.base64(name(i))
			etcd.keys[key] = exists(i) and crypto.base64 "newer" or nil
			etcd.expected[key] = etcd.keys[key] or crypto.base64(saved[i].value)
			if etcd.keys[key] then sets.existing[name(i)] = "newer" else sets.missing[name(i)] = true end
		end
		return etcd, saved, sets
	end

	-- Returns the counts, and the sets of keys that the callbacks received.
	local function copy(etcd, saved, options)
		local sets, i = { missing = {}, existing = {} }, 0
		options.own_prefix, options.timeout = "/own/", 600
		function options.existing_object(entry, current) sets.existing[entry.key] = current end
		function options.missing(keys)
			for _, entry in ipairs(keys) do sets.missing[entry.key] = true end
		end
		return assert(copier_for(etcd).run({ endpoints = { DOWN, URL, "http://127.0.0.3:2379" } }, function()
			i = i + 1
			return saved[i] or false
		end, options)), sets
	end

	local function shuffle(list)
		for i = #list, 2, -1 do
			local j = random(i)
			list[i], list[j] = list[j], list[i]
		end
	end

	local function size(set)
		local count = 0
		for _ in pairs(set) do count = count + 1 end
		return count
	end

	for seed = 1, 30 do
		it(("creates each missing key in a revision of its own, and changes no other (seed %d)"):format(seed), function()
			math.randomseed(seed)
			local many_exist, batch_edge = seed % 3 == 0, 2 * BATCH + seed % 2
			local total = random(many_exist and 20 or 3 * BATCH, 5 * BATCH)
			local etcd, saved, sets = scenario(total, function(i) return i == batch_edge or many_exist and random(4) == 1 end)
			etcd.denies_ranges = seed % 7 == 0
			if seed % 4 == 0 then shuffle(saved) end
			if seed % 4 == 1 then table.sort(saved, function(a, b) return a.key > b.key end) end
			assert.same({ { created = size(sets.missing), existing = size(sets.existing), expired = 0, too_large = 0 }, sets },
				{ copy(etcd, saved, { dry_run = true }) })
			local counts, reported = copy(etcd, saved, {})
			assert.same(sets, reported)
			assert.same(etcd.expected, etcd.keys)
			assert.equal(total, counts.created + counts.existing)
			assert.equal(1, etcd.keys_per_revision)
			assert.is_true(etcd.overlapped)
		end)
	end

	for _, case in ipairs {
		{ "all keys are missing", ranges = 15, lookups = 1 },
		{ "one key exists", ranges = 13, lookups = 4, exists = function(i) return i == 5 * BATCH end },
		{ "few keys are missing", ranges = 0, lookups = 16, exists = function(i) return i % 50 ~= 0 end },
		{ "other keys lie between the missing ones", ranges = 4, lookups = 16, others = true },
		{ "earlier batches lie in the range", ranges = 4, lookups = 16, shuffled = true },
		{ "the user may not read ranges", ranges = 4, lookups = 16, denied = true },
	} do
		it(("counts %d and looks up %d of 16 batches if %s"):format(case.ranges, case.lookups, case[1]), function()
			math.randomseed(1)
			local etcd, saved = scenario(16 * BATCH, case.exists or function() return false end)
			etcd.reliable, etcd.denies_ranges = true, case.denied
			if case.shuffled then shuffle(saved) end
			for i = 1, case.others and #saved or 0 do etcd.keys[crypto.base64(name(i) .. "x")] = "other" end
			copy(etcd, saved, {})
			assert.same({ case.ranges, case.lookups * BATCH }, { etcd.ranges, size(etcd.looked_up) })
		end)
	end

	it("does not wait again for a member that has not responded to a count", function()
		math.randomseed(1)
		local etcd, saved = scenario(4 * BATCH, function() return false end)
		etcd.reliable, etcd.lost_at_count, etcd.unanswered = true, true, 0
		copy(etcd, saved, {})
		assert.same(etcd.expected, etcd.keys)
		assert.equal(1, etcd.unanswered)
	end)
end)

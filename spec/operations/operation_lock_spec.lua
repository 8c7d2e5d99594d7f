-- The lock for disruptive operations, against a fake etcd and clock.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"

local RUN = { policy = { keep = {} } }
local NOSPACE = { all = { alarms = { { alarm = "NOSPACE" } } } }

describe("the operation lock", function()
	local etcd, clock, renewal, operation_lock

	before_each(function()
		etcd, clock = { metrics = {}, renewed = {} }, 1000.6
		operation_lock = fresh("operations.operation_lock", {
			["core.task"] = {
				now = function() return clock end, sleep = function(seconds) clock = clock + seconds end,
				spawn = function(body, lock)
					renewal = function() body(lock) end
					return { cancel = function() end }
				end,
			},
			["util.cleanup"] = { task = function(body) body() end },
			["etcd.backend"] = { metrics = function() return { up = etcd.metrics } end },
			["etcd.gateway"] = {
				via = function() return { endpoints = { "down", "up" } } end,
				request = function() return { headers = { date = os.date("!%a, %d %b %Y %T GMT", math.floor(clock)) } } end,
				call = function(via, path, body)
					assert.same({ "/lease/revoke", "7" }, { path, body.ID })
					if via.endpoints[#via.endpoints] == "up" then etcd.value = nil end
				end,
			},
			["etcd.lease"] = {
				new = function(_, key) return { key = key } end, held = function(seat) return seat.id ~= nil end,
				key = function(_, name) return name end,
				read = function(via, key)
					assert.equal("upgrade", key)
					if etcd.hung == via.endpoints[1] then return nil, "timed out" end
					if etcd.error then return nil, etcd.error end
					return etcd.value or false, "7"
				end,
				take = function(seat, _, value)
					if etcd.value then return false end
					etcd.value, etcd.ttl, seat.id = value, seat.seconds, "7"
					return true
				end,
				renew = function(_, via) etcd.renewed[via.endpoints[1]] = clock end,
			},
		})
	end)

	local function acquire(me, request, probes)
		return operation_lock.acquire(RUN, fragmented(me, probes), "defrag", request or {})
	end

	it("excludes others until it is released through any member", function()
		local lock = acquire "b"
		assert.same({ nil, "b is defragmenting etcd, and only one maintenance operation runs at a time", "conflict" },
			{ acquire "c" })
		lock:release()
		assert.is_false(lock:held())
		assert.is_true(acquire("c"):held())
	end)

	it("renews a short lease until the timeout", function()
		local lock = acquire("b", { timeout = 59 })
		renewal()
		assert.same({ 15, 1060, false }, { etcd.ttl, etcd.renewed.up // 1, lock:held() })
	end)

	it("is released if another member fails while the operation only waits for its own", function()
		local f, ids = fragmented "b"
		for _, case in ipairs { { "c", relaxed = true, released = true }, { "c" }, { "b", relaxed = true } } do
			local lock <close> = assert(acquire("b", { member = ids.b, timeout = 59 }))
			if case.relaxed then lock:relax() end
			etcd.hung = f.probes[case[1]].client_url
			renewal()
			assert.same({ case.released, case.released }, { etcd.value == nil or nil, lock:held() or nil })
			etcd.hung = nil
		end
	end)

	it("borrows another member's name for a repair, which removes the holder's member", function()
		local f = fragmented "a"
		operation_lock.acquire(RUN, f, "repair", { member = f.me.running.member_id })
		assert.same({ name = "b", node = "a", operation = "repair" }, etcd.value)
	end)

	it("lets only a repair start under CORRUPT, without a lease", function()
		local corrupt = { all = { alarms = { { alarm = "CORRUPT" } } } }
		assert.is_nil((acquire("b", {}, corrupt)))
		assert.is_true(operation_lock.acquire(RUN, fragmented("b", corrupt), "repair", {}):held())
		assert.is_nil(etcd.value)
	end)

	it("names a member, as earlier releases require, even if the holder has none running", function()
		acquire("b", {}, { b = { verdict = "unknown" } })
		assert.same({ name = "a", node = "b", operation = "defrag" }, etcd.value)
		assert.is_nil((acquire "a"))
	end)

	it("is taken over from a removed member or this node's earlier supervisor", function()
		for _, name in ipairs { "removed", "b" } do
			etcd.value = { name = name }
			assert.is_table((acquire "b"))
		end
	end)

	it("passes from a supervisor's repair to the command `repair` that has suspended that supervisor", function()
		for _, case in ipairs {
			{ node = "b", operation = "repair", passes = true }, { node = "c", operation = "repair" },
			{ node = "b", operation = "rollout" }, { node = "b", operation = "repair", manual = true },
		} do
			etcd.value, case.name = case, "a"
			assert.is_nil((acquire("b", { manual = true })))
			assert.equal(case.passes, operation_lock.acquire(RUN, fragmented "b", "repair", { manual = true }) and true)
		end
	end)

	it("keeps a command and the supervisor of one node apart", function()
		for _, manual in ipairs { true, false } do
			local _ <close> = assert((acquire("b", { manual = manual })))
			assert.is_nil((acquire("b", { manual = not manual })))
		end
	end)

	it("waits for a defragmentation that has no holder", function()
		for _, sign in ipairs { "defragmenting", "timed_out" } do
			etcd.metrics = { [sign] = true }
			assert.matches("defragment", (select(2, acquire "b")))
		end
	end)

	it("tells what is in progress", function()
		local function in_progress(value)
			etcd.value = value
			return operation_lock.in_progress(RUN, fragmented("b").cluster)
		end
		assert.is_nil(in_progress())
		assert.is_nil(in_progress { name = "removed" })
		assert.matches("^c is upgrading etcd,", in_progress { name = "c" })
		etcd.error = "timed out"
		assert.matches("doing maintenance: timed out", in_progress())
	end)

	it("gives each member a time slot of its own under NOSPACE, without a write", function()
		local slots = {}
		for name, id in pairs((select(2, fragmented "a"))) do
			local lock = acquire(name, { member = id }, NOSPACE)
			assert.is_true(lock:may_start())
			slots[clock % 12 // 1] = true
			clock = clock // 1 + 3.5
			assert.same({ false, true }, { lock:may_start(), lock:held() })
		end
		assert.same({ [0] = true, [4] = true, [8] = true }, slots)
		assert.is_nil(etcd.value)
	end)

	it("is otherwise unavailable under an alarm", function()
		assert.matches("NOSPACE", (select(2, acquire("b", {}, NOSPACE))))
		assert.matches("CORRUPT", (select(2, acquire("b", { member = "1" }, { c = { alarms = { { alarm = "CORRUPT" } } } }))))
		etcd.value = { name = "c" }
		assert.matches("c is upgrading", (select(2, acquire("b", { member = "1" }, NOSPACE))))
	end)
end)

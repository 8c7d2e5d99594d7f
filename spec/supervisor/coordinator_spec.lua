-- The election of the coordinator.
-- SPDX-License-Identifier: MIT
local as_standing = require "spec.support.as_standing"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"
local task = require "core.task"

describe("the coordinator lease", function()
	after_each(function() as_standing() end)
	local coordinator, services, f, etcd, now

	before_each(function()
		services, etcd, now = supervisor.services(), {}, 0
		f = build.facts("a", "abc", { b = "dead" })
		f.cluster = { id = "7", leader = build.id "a", members = build.members "abc", alarms = {} }
		f.me.running, services.history.facts = { member_id = build.id "a", cluster_id = "7" }, f
		f.probes["i-a"] = build.etcd("a", "quorum", f.cluster.members)
		local function request(effect)
			return function(seat)
				if etcd.error then return nil, etcd.error end
				effect(seat)
				return true, etcd.holder
			end
		end
		coordinator = fresh("supervisor.coordinator", {
			["etcd.election"] = {
				new = require "etcd.election".new, look = request(type), renew = request(type),
				take = request(function(seat) etcd.holder, seat.id = seat.name, "1" end),
				leave = request(function(seat) etcd.holder, seat.id = not seat.id and etcd.holder or nil, nil end),
				invite = function(seat, _, lost) seat.lost = lost end,
				offer = function(seat) etcd.offer = seat.name end, offered = function() return etcd.offer end,
				resign = request(function() etcd.holder = nil end),
			},
			["supervisor.store_access"] = { new = function()
				return { confirmed = function(self) return self.tested and not self.failure end, refresh = function(self)
					self.tested, self.failure, etcd.store_tests = true, etcd.store_error, (etcd.store_tests or 0) + 1
					return true
				end }
			end },
			["standing.origin"] = { of = function() end },
			["etcd.gateway"] = { via = function() return {} end },
			["core.task"] = setmetatable({ now = function() return now end, sleep = error }, { __index = task }),
		}).new(services)
	end)

	-- Runs the election once. Returns the holder, the log, and the seconds until the next time.
	local function elect()
		local lines, _, seconds = scratch.logged(pcall, coordinator.campaign, coordinator)
		return etcd.holder, table.concat(lines, "\n"), seconds
	end

	it("is taken by the leader's node at once, and renewed three times per lease or every keep.interval", function()
		services.policy.keep.interval = 60
		assert.same({ "a", "info: this node is now the coordinator of cluster maintenance", 10 }, { elect() })
		services.policy.keep.interval = 1
		assert.same({ "a", "", 1 }, { elect() })
	end)

	it("is taken by a follower's node only after two lease times, and kept while the leader stays", function()
		f.cluster.leader = build.id "c"
		assert.is_nil((elect()))
		now = 61
		assert.equal("a", (elect()))
		assert.equal("a", (elect()))
	end)

	it("is not taken with keep.house = false, or by a node outside the working cluster", function()
		services.policy.keep.house = false
		assert.is_nil((elect()))
		services.policy.keep.house, f.me.running.cluster_id = true, "8"
		assert.is_nil((elect()))
		f.me.running = nil
		assert.is_nil((elect()))
	end)

	it("is taken from a node that is both dead and unreachable, and from no other", function()
		for holder, after in pairs { c = "c", nobody = "nobody", b = "a" } do
			etcd.holder, coordinator.seat.id = holder, nil
			assert.equal(after, (elect()))
		end
		etcd.holder, coordinator.seat.id, f.probes["i-b"] = "b", nil, build.etcd("b", "quorum", f.cluster.members)
		assert.equal("b", (elect()))
	end)

	it("is released when the leader changes, with keep.house = false, and on resigning", function()
		elect()
		services.policy.keep.house = false
		assert.matches("no longer the coordinator.*keep%.house is false$", (select(2, elect())))
		services.policy.keep.house = true
		elect()
		coordinator:resign()
		assert.is_nil(etcd.holder)
		elect()
		f.cluster.leader = build.id "c"
		assert.matches("no longer the coordinator.*the etcd leader changed$", (select(2, elect())))
		assert.is_nil(etcd.holder)
	end)

	it("is released, and not taken again, while the local etcd has no quorum", function()
		elect()
		f.probes["i-a"].verdict = "no-quorum"
		assert.equal("a", (elect()))
		now = 15
		assert.matches("no longer the coordinator.*has no quorum", (select(2, elect())))
		now = 999
		assert.is_nil((elect()))
	end)

	it("moves from a node that has lost the store only to one that offers to take over", function()
		services.policy.backup, etcd.store_error = { to = {} }, "timed out"
		elect()
		assert.same({ "a" }, { (elect()), etcd.store_tests })
		coordinator:suspect_store()
		assert.same({ "a", "store" }, { (elect()), coordinator.seat.lost })
		etcd.offer = "c"
		assert.matches("no longer the coordinator.*c offers.*cannot reach the backup store.*timed out", (select(2, elect())))
		assert.is_nil((elect()))
	end)

	it("causes no test write to the store in a drill", function()
		services.policy.backup = { to = {} }
		as_standing { drill = true }
		elect()
		coordinator:suspect_store()
		assert.same({ "a" }, { (elect()), etcd.store_tests })
	end)

	it("stays with a node whose store works again", function()
		services.policy.backup, etcd.store_error = { to = {} }, "timed out"
		elect()
		coordinator:suspect_store()
		elect()
		etcd.store_error, etcd.offer = nil, "c"
		assert.same({ "a" }, { (elect()), coordinator.seat.lost })
	end)

	it("is asked for by a follower's node only if that can use the store, and is then taken at once", function()
		services.policy.backup, etcd.store_error = { to = {} }, "timed out"
		f.cluster.leader, etcd.holder, coordinator.seat.lost, f.inventory = build.id "c", "c", "store", nil
		assert.same({ "c" }, { (elect()), etcd.offer })
		etcd.store_error = nil
		assert.same({ "c", "a" }, { (elect()), etcd.offer })
		etcd.holder = nil
		assert.equal("a", (elect()))
	end)

	it("moves from a node whose discovery keeps failing only to one that offers to take over", function()
		f.inventory, f.inventory_why = nil, "denied"
		elect()
		now, etcd.offer = 9, "c"
		assert.same({ "a" }, { (elect()), coordinator.seat.lost })
		now, etcd.offer = 10, nil
		assert.same({ "a", "list" }, { (elect()), coordinator.seat.lost })
		etcd.offer = "c"
		assert.matches("no longer the coordinator.*c offers.*cannot reach the provider.*denied", (select(2, elect())))
		assert.is_nil((elect()))
	end)

	it("is asked for in place of such a node only with an instance list, and with the store if there is one", function()
		local list = f.inventory
		local function offer(inventory, backup, store_error)
			f.cluster.leader, etcd.holder, coordinator.seat.lost, etcd.offer = build.id "c", "c", "list", nil
			f.inventory, services.policy.backup, etcd.store_error = inventory, backup, store_error
			elect()
			return etcd.offer or false
		end
		assert.same({ false, "a", false, "a" }, { offer(), offer(list), offer(list, { to = {} }, "denied"), offer(list, { to = {} }) })
		coordinator.seat.backup = { taken = 1 } -- the key `backup` has been removed since
		assert.equal("a", offer(list))
		coordinator.seat.backs_up = true -- it has yet to reach this node
		assert.is_false(offer(list))
	end)

	it("passes from a scaled-away member to one that stays, and not back, whoever can use the store", function()
		f.inventory.scaled_away, services.policy.backup, etcd.store_error = { build.id "c" }, { to = {} }, "denied"
		local function offer(holder, lost)
			f.cluster.leader, etcd.holder, etcd.offer = build.id "c", holder, nil
			coordinator.seat.holder, coordinator.seat.lost, coordinator.seat.backs_up = holder, lost, true
			elect()
			return etcd.offer or false
		end
		assert.same({ false, false, "a", "a" }, { offer("b", "list"), offer "c", offer("c", "list"), offer("c", "store") })
		etcd.holder = nil
		assert.equal("a", (elect()))
		etcd.offer = "c"
		assert.equal("a", (elect()))
		etcd.offer = "b"
		assert.is_nil((elect()))
	end)

	it("is given up, and not taken again, only while the node is both paused and scaled away", function()
		local function holder(paused, scaled_away)
			f.paused, f.inventory.scaled_away = paused, { build.id(scaled_away) }
			return elect() or false
		end
		assert.same({ "a", "a", "a" }, { holder(true, "c"), holder(true, "c"), holder(false, "a") })
		assert.same({ false, false, "a" }, { holder(true, "a"), holder(true, "a"), holder(false, "a") })
	end)

	it("warns once, from the second failure on, since one may be a leader election", function()
		etcd.error = "no role"
		assert.equal("", (select(2, elect())))
		assert.matches("^warn: .* etcd lease .*: no role%. .*cannot remove failed members", (select(2, elect())))
		assert.same({ "", "no role" }, { (select(2, elect())), coordinator.error })
	end)

	it("is not needed for backups if etcd refuses it: the leader's node goes first, and none under CORRUPT", function()
		f.cluster.alarms = { { alarm = "NOSPACE" } }
		assert.is_nil(coordinator:stand_in_delay(f))
		etcd.error = "no space"
		elect()
		assert.equal(0, coordinator:stand_in_delay(f))
		as_standing { moved = true }
		assert.is_nil(coordinator:stand_in_delay(f))
		as_standing()
		f.cluster.leader = build.id "c"
		assert.is_nil(coordinator:stand_in_delay(f))
		now = 61
		assert.equal(60, coordinator:stand_in_delay(f))
		services.policy.keep.house = false
		assert.is_nil(coordinator:stand_in_delay(f))
		services.policy.keep.house, f.cluster.alarms[2] = true, { alarm = "CORRUPT" }
		assert.is_nil(coordinator:stand_in_delay(f))
	end)
end)

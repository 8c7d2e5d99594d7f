-- When a node stops etcd to tell a peer of a cancellation.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local scratch = require "spec.support.scratch"

describe("a node whose peer is still stopped for a cancelled order", function()
	local here
	local order = { id = "f", cluster_id = "2", successor = "3", limits = {} }
	local follower = fresh("restore.order.follower", { ["restore.order.exchange"] = {
		may_serve = function(probe) return probe.code == "http" end,
		fetch = function() return { order = order, cancelled = {} } end,
		read = function() return { cancelled = {} } end,
	} })

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function facts_beside(cluster_id, probe, running)
		here:write("order.json", json.encode { cancelled = { order.id } })
		local f = build.seen {
			["i-b"] = build.probe("b", "unknown", { code = "http" }),
			["i-c"] = build.with(build.etcd("c", "quorum", build.members "abc", cluster_id), probe),
		}
		f.data_dir, f.me.running = { state = "member", cluster_id = "2" }, running
		return f
	end

	local function new_run()
		return setmetatable({ state = { dir = here.dir }, overrides = {}, timeout = 60 }, { __close = function() end })
	end

	local function relays_beside(...)
		return (select(2, follower.learn(new_run(), facts_beside(...))))
	end

	it("leaves it to its cluster to tell the peer if that has quorum", function()
		assert.is_false(relays_beside "2")
	end)

	it("keeps etcd running if its cluster has quorum, but rejects the login", function()
		assert.is_false(relays_beside("2", { verdict = "unknown", healthy = true }, { cluster_id = "2" }))
	end)

	it("tells the peer itself if only another cluster has quorum", function()
		assert.is_true(relays_beside "1")
	end)

	it("does so while it waits for an operator", function()
		local f = facts_beside "1"
		local passes = { f }
		local ordered = fresh("supervisor.states.ordered", {
			["restore.order.follower"] = follower, ["reconcile.runs"] = { observing = new_run },
			["reconcile.observe.observe"] = { disk = function() return f.data_dir end,
				look = function() return assert(table.remove(passes), "it keeps waiting") end },
		})
		local services = { policy = { interval = 0, keep = { interval = 0 } }, state_dir = {} }
		assert.equal("order", ordered.await { services = services, options = {} })
	end)
end)

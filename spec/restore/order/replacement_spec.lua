-- How `restore --cluster` stops the old cluster, and what a repeated one makes of the run that was interrupted.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local catalog = require "history.catalog"
local exit = require "reconcile.exit"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local replacement = require "restore.order.replacement"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

describe("after an interrupted restore,", function()
	local here, run, f

	local function record(id, node, cancelled)
		here:write("order.json", json.encode { issued = "1", cancelled = cancelled, order = { id = id, cluster_id = "a",
			successor = "b", command = "restore", node = node, peer_url = "http://" .. node, complete = true } })
	end

	before_each(function()
		here = scratch.new()
		run, f = { policy = { state_dir = here.dir }, state = { dir = here.dir, recall = function() end } }, build.facts("a", "a")
		f.data_dir = { state = "member", cluster_id = "11", used = true }
		f.probes["i-a"] = build.probe("a", "quorum", { cluster_id = "11" })
		here:write("timelines.json", json.encode { timelines = {
			{ cluster_id = "b", kind = "restore", first_revision = 50, began = f.now - 600 } } })
		here:write("replacing", "1 restore x nil nil nil nil nil")
		record("1", "a")
	end)

	after_each(function() here:remove() end)

	it("the same command waits for the cluster that it has started, and another one does not", function()
		assert.equal("b", replacement.started(run, f, { backup = "x" }).cluster_id)
		assert.is_nil(replacement.started(run, f, { backup = "y" }))
		assert.is_nil(replacement.overtaken(run, { backup = "x" }))
	end)

	it("it restores again if --min-revision rules that cluster out", function()
		assert.truthy(replacement.started(run, f, { backup = "x", min_revision = 49 }))
		assert.is_nil(replacement.started(run, f, { backup = "x", min_revision = 50 }))
	end)

	it("it restores again after a day, or if that cluster has lost quorum", function()
		assert.is_nil(replacement.started(run, build.with({ now = f.now + 86400 }, { data_dir = f.data_dir, probes = f.probes }),
			{ backup = "x" }))
		f.probes = {}
		assert.is_nil(replacement.started(run, f, { backup = "x" }))
	end)

	it("it is refused once if another node has replaced the cluster since, unless its own order was cancelled", function()
		record("2", "b", { "1" })
		assert.is_nil(replacement.overtaken(run, { backup = "x" }))
		record("2", "b")
		assert.equal("b", replacement.overtaken(run, { backup = "x" }).node)
		assert.is_nil(replacement.overtaken(run, { backup = "x" }))
	end)
end)

describe("once the old cluster has stopped, a restore of `latest`", function()
	-- The backup is at revision 100. Returns what became of the order, and the results of stop_cluster.
	local function stop_at(revision)
		local here, b, fate = scratch.new(), { name = "b" }, nil
		finally(function() here:remove() end)
		local order = { order = { id = "1", cluster_id = "a" }, issue = function() return true end }
		function order.await_stop()
			b.response = { order = order.order, stopped = { revision = revision, ceiling = revision } }
			return { b = b.response.stopped }
		end
		function order.cancel(_, ...)
			fate = "cancelled"
			return nil, ...
		end
		function order.complete()
			fate = "completed"
			return true
		end
		local job = { form = "cluster", facts = build.facts("a", "ab"), options = { backup = "latest" },
			choice = { backup = { name = "x", revision = 100 }, history = catalog.of_records {} },
			scope = { cluster_id = "a", nodes = { b } },
			run = { state = states.open(here.dir, { readonly = true }), policy = { path = "p.lua", state_dir = here.dir } } }
		local module = fresh("restore.order.replacement", { ["restore.order.issuer"] = { new = function() return order end } })
		local ok, _, status = module.stop_cluster(job, { stop_etcd = function() return true end }, { replaces = {} })
		return { fate, ok = ok, status = status }
	end

	it("completes its order if no node has come further", function()
		assert.same({ "completed", ok = true }, stop_at(100))
	end)

	it("cancels its order if a node reports a newer write", function()
		assert.same({ "cancelled", status = exit.REFUSED }, stop_at(101))
	end)
end)

-- Which cluster an order replaces if the nodes hold data of several, and what becomes of this node's earlier order.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local issuer = require "restore.order.issuer"
local json = require "core.json"
local order_file = require "standing.order_file"
local orders = require "standing.orders"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"

local STALE, CURRENT = "1", "2" -- cluster 2 has replaced cluster 1

describe("an order", function()
	local here, run, served, history
	local scope = fresh("restore.order.scope", { ["restore.order.exchange"] = {
		may_serve = function(probe) return probe.code == "http" end,
		fetch = function(_, url) return served[url] end,
	}, ["restore.recovery.survivors"] = { history = function() return history end } })

	-- Records an order of node a against the current cluster.
	local function interrupted(more)
		local order = build.with({ id = "f", cluster_id = CURRENT, successor = "3", command = "restore", node = "a",
			peer_url = build.url "a", committed = true, limits = { [STALE] = orders.UNLIMITED, [CURRENT] = orders.UNLIMITED },
		}, more)
		here:write("order.json", json.encode { order = order, issued = order.id })
		return order
	end

	local function stopped(name, order)
		served[build.url(name)] = { order = order, cancelled = {}, stopped = {} }
		return build.probe(name, "unknown", { code = "http" })
	end

	local function running(name, cluster_id)
		return build.etcd(name, "member", build.members "abc", cluster_id)
	end

	-- Returns the facts of node a, whose etcd is down.
	local function facts(cluster_id, b, c)
		local f = build.seen { ["i-b"] = b, ["i-c"] = c }
		f.data_dir = { state = "member", cluster_id = cluster_id }
		return f
	end

	before_each(function()
		here, served, history = scratch.new(), {}, { clusters = {} }
		run = { policy = { path = "p.lua" }, state = { dir = here.dir, recall = function() end } }
	end)

	after_each(function() here:remove() end)

	it("replaces this node's cluster, not an older one that a returning node runs", function()
		local f = facts(CURRENT, build.probe("b", "refused"), running("c", STALE))
		f.ancestry = { [CURRENT] = { STALE } }
		local found = scope.of(run, f)
		assert.equal(CURRENT, found.cluster_id)
		assert.is_nil(scope.conflict(run, f, found) or scope.minority(f, found))
		local c = tables.find(found.nodes, "name", "c")
		assert.same({ false, "stopped" }, { c.voter, c.state }, "c would be waited for")
	end)

	it("does not wait for incomplete data of a cluster that is known to be older", function()
		local f = facts(CURRENT, nil, build.probe("c", "refused", { incomplete = { cluster_id = STALE, revision = 5 } }))
		local function standing()
			local c = tables.find(scope.of(run, f).nodes, "name", "c")
			return { c.voter, c.state }
		end
		assert.same({ true, "unreachable" }, standing())
		f.ancestry = { [CURRENT] = { STALE } }
		assert.same({ false, "stopped" }, standing())
	end)

	it("is refused beside an older cluster that has served since, until an operator gives that up", function()
		local f = facts(CURRENT, build.probe("b", "refused"), running("c", STALE))
		f.ancestry, history.files = { [CURRENT] = { STALE } }, { "1-2.fork" }
		assert.matches("clusters 2 and 1 are both running", (scope.conflict(run, f, scope.of(run, f))))
		table.insert(history.files, "1-2-0.ended")
		assert.is_nil(scope.conflict(run, f, scope.of(run, f)))
	end)

	it("may replace an uncommitted one that this node holds, once the issuer runs the old cluster again", function()
		local function conflict(more, b)
			local order = interrupted(build.with({ node = "b", peer_url = build.url "b", committed = false }, more))
			here:write("order.json", json.encode { order = order })
			local f = facts(CURRENT, b or stopped("b", order), stopped("c", order))
			return scope.conflict(run, f, scope.of(run, f))
		end
		assert.is_nil(conflict({}, running("b", CURRENT)))
		assert.matches("has not finished", conflict {})
		assert.matches("has not finished", conflict({}, build.probe("b", "refused")))
		assert.matches("has not finished", conflict({ committed = true }, running("b", CURRENT)))
		assert.matches("has not finished", conflict({ complete = true }, running("b", CURRENT)))
	end)

	it("replaces a cluster that responds, unless this node's is known to be younger", function()
		assert.equal(CURRENT, scope.of(run, facts(STALE, nil, running("c", CURRENT))).cluster_id)
	end)

	it("takes the place of the interrupted one beside such a returning node, also without a store", function()
		local order = interrupted()
		local f = facts(CURRENT, stopped("b", order), running("c", STALE))
		local found = scope.of(run, f)
		assert.same({ CURRENT, order }, { found.cluster_id, found.pending })
		assert.is_nil(scope.conflict(run, f, found) or scope.minority(f, found))
	end)

	it("is refused on a node with older data while its peers are stopped for its earlier order", function()
		local order = interrupted()
		local f = facts(STALE, stopped("b", order), stopped("c", order))
		assert.matches("cluster 2 may have newer data.*%-%-cancel` on node a", (scope.conflict(run, f, scope.of(run, f))))
	end)

	it("is refused against an older cluster while a survivor of the current one is stopped for another order", function()
		local order = { id = "e", cluster_id = CURRENT, successor = "3", command = "recover", node = "b", limits = {} }
		local f = facts(STALE, stopped("b", order), running("c", STALE))
		assert.matches("cluster 2 may have newer data.*%-%-cancel` on node b", (scope.conflict(run, f, scope.of(run, f))))
	end)

	it("does not wait for nodes that are still stopped for the order that created the cluster", function()
		local order = { id = "e", cluster_id = STALE, successor = CURRENT, command = "restore", node = "a", limits = {} }
		local f = facts(CURRENT, stopped("b", order), stopped("c", order))
		local found = scope.of(run, f)
		assert.is_nil(scope.conflict(run, f, found) or scope.minority(f, found))
		assert.is_true((orders.majority(found.nodes, function(node) return node.mine end)))
	end)

	describe("against a successor that a node has yet to join", function()
		local LIMIT = { term = 2, index = 10 }

		local function earlier(more)
			return build.with({ id = "e", cluster_id = STALE, successor = CURRENT, command = "restore", node = "b",
				peer_url = build.url "b", committed = true, limits = { [STALE] = orders.UNLIMITED } }, more)
		end

		-- Returns the scope on node a, which knows `own`, while node c is stopped for `held` with a log up to `index`.
		local function scope_beside(own, held, index)
			here:write("order.json", json.encode(own))
			local f = facts(CURRENT, nil, held and stopped("c", held) or build.probe("c", "refused"))
			if held then served[build.url "c"].stopped = { term = 2, index = index or 10 } end
			return scope.of(run, f), f
		end

		-- Returns the limit that the new order sets for the older cluster's data.
		local function limit(...)
			local found, f = scope_beside(...)
			return issuer.new(run, f, found, "recover", "3").order.limits[STALE]
		end

		it("releases that node, although this one has only seen the earlier order committed", function()
			assert.same(orders.UNLIMITED, limit { order = earlier() })
		end)

		it("releases that node, although this one has joined without data and knows of no order", function()
			assert.same(orders.UNLIMITED, limit({}, earlier()))
		end)

		it("gives up no data for an earlier order that was cancelled, or has no limit yet", function()
			assert.is_nil(limit({ cancelled = { "e" } }, earlier()))
			assert.is_nil(limit({}, earlier { committed = false }))
			assert.is_nil(limit({}, earlier { successor = "4" }))
		end)

		it("would wait for that node in vain only if its log is beyond the limit, or no limit is known", function()
			local held = earlier { committed = false, limits = {} }
			local complete = { order = earlier { committed = false, complete = true, limits = { [STALE] = LIMIT } } }
			assert.is_false(scope.may_stall((scope_beside({}, earlier()))))
			assert.is_false(scope.may_stall((scope_beside(complete, held, 10))))
			assert.is_true(scope.may_stall((scope_beside(complete, held, 11))))
			assert.is_true(scope.may_stall((scope_beside({}, held))))
		end)
	end)

	it("replaces this node's cluster in a recovery, even without a record of what that has replaced", function()
		local f = facts(CURRENT, build.probe("b", "refused"), running("c", STALE))
		f.recovery = { progress = {} }
		local found = scope.of(run, f)
		assert.equal(CURRENT, found.cluster_id)
		assert.is_nil(scope.conflict(run, f, found) or scope.minority(f, found))
	end)

	it("cancels this node's unfinished order against another cluster, which no other node could", function()
		local f = facts(STALE, build.probe("b", "refused"), build.probe("c", "refused"))
		for complete, cancelled in pairs { [false] = { "f" }, [true] = {} } do
			interrupted { complete = complete, limits = {} }
			assert(issuer.new(run, f, scope.of(run, f), "restore", "4"):issue())
			assert.same(cancelled, order_file.read(run.state).cancelled)
		end
	end)
end)

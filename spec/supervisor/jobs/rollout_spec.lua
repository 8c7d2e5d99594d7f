-- What the rollout job asks for, and what it tells `etcd-bootstrap restart`. The restart itself is a model.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local pending = require "launch.pending"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

if not require "config.modules".dirs[1] then require "config.modules".setup {} end

describe("the rollout job", function()
	local job, services, f, node

	local function launch(...) return pending.describe { argv = { ... }, env = {} } end

	before_each(function()
		f, services = fragmented "b", supervisor.services { keep = { rollout = { timeout = 120 } } }
		node = { running = launch("true", "-old"), wanted = launch("true", "-new"), replies = {} }
		local function nothing() end
		services.fallback = { healthy = nothing, rejection = function(_, wanted)
			return node.rejected and not pending.changes(node.rejected, wanted).list[1] and "bad flag" or nil
		end }
		services.rolling = {
			member = function() return f.me.running.member_id end, follow = nothing, finish = nothing,
			try = function(_, tried) node.tried = tried.argv end,
			publish = function(_, _, state) node.published = state end,
			start_obstacle = function() return node.start_obstacle, "cannot-restart" end,
			obstacle = function(_, _, terms)
				if node.failed_elsewhere and not terms.despite_failures then return "the rollout has stopped" end
				return nil, {}
			end,
			restart = function(_, _, request) node.request = request end,
		}
		job = fresh("supervisor.jobs.rollout", {
			["launch.pending"] = setmetatable({ of = function()
				return pending.changes(node.running, node.wanted), node.wanted
			end }, { __index = pending }),
			["reconcile.observe.links"] = { dial = function() return node.unreachable or {}, node.tls_failure end },
			["operations.takeover"] = { active = function() return true end,
				reply = function(_, _, state) node.reply = state end },
		}).new(services)
	end)

	-- Returns the request for a restart, if the job makes one.
	local function step()
		node.request = nil
		services.state_dir.store:remember("launch", node.running)
		scratch.logged(job.step, job, f)
		return node.request
	end

	it("waits while etcd could not start again, and fails `restart` at once", function()
		node.start_obstacle = "a segment is missing"
		job:restart_requested()
		assert.same({ nil, "failed", "cannot-restart" }, { step(), node.reply, job:report().waits_for })
		node.start_obstacle = nil
		assert.truthy(step())
	end)

	it("fails instead of repeating a restart that did not apply the change", function()
		step().finished(true, "done")
		assert.same({ nil, "failed" }, { step(), node.published })
		assert.matches("did not apply the change %(command line%)", job:report().error)
		node.wanted = launch("true", "-other")
		assert.truthy(step())
	end)

	it("does not answer a second `restart` with the result of the first", function()
		job:restart_requested()
		local first = step()
		job:restart_requested()
		first.finished(true, "done")
		assert.equal("waiting", node.reply)
		step().finished(true, "done")
		assert.equal("done", node.reply)
	end)

	it("fails a `restart` whose policy could not be loaded", function()
		node.wanted = node.running
		job:restart_requested "reload failed"
		assert.same({ nil, "failed" }, { step(), node.reply })
	end)

	it("fails a `restart` if etcd was down, and exits again for a reason that needs an operator", function()
		job:restart_requested()
		assert.equal("waiting", node.reply)
		job:exited { answer = "person", why = "a bad flag" }
		assert.equal("failed", node.reply)
	end)

	it("lets `restart` retry or restart without a change beside a failed node, but not spread the change", function()
		node.failed_elsewhere = true
		job:restart_requested()
		assert.is_nil(step())
		node.rejected = node.wanted
		assert.truthy(step())
		node.rejected, node.wanted = nil, node.running
		assert.truthy(step())
	end)

	local function change_ca()
		node.wanted = launch("true", "-old")
		node.running.ca, node.wanted.ca = { ca = "old" }, { ca = "new" }
	end

	it("applies a CA file only once every member has completed a handshake with it", function()
		change_ca()
		node.unreachable = { [f.cluster.members[3].id] = true }
		assert.is_nil(step())
		node.unreachable, node.tls_failure = nil, "member c: unknown CA"
		assert.is_nil(step())
		node.tls_failure = nil
		assert.truthy(step())
	end)

	describe("on a member without quorum", function()
		local NO_QUORUM = { verdict = "no-quorum" }

		before_each(function()
			step()
			services.etcd.ready = false -- as after a reload
		end)

		-- Returns whether a remedy is requested after a while, and never at once.
		local function remedy(probes)
			f = fragmented("b", probes)
			assert.is_nil(step())
			f.clock = f.clock + 10
			return (step() or {}).remedy == true
		end

		it("restarts it with a pending change", function()
			assert.is_true(remedy { b = NO_QUORUM })
		end)

		it("leaves it alone if the network is the cause, unless an operator asks", function()
			node.unreachable = { [f.cluster.members[1].id] = true, [f.cluster.members[3].id] = true }
			assert.is_false(remedy { b = NO_QUORUM })
			job:restart_requested()
			assert.truthy(step())
		end)

		it("applies only a CA file while the whole cluster has no quorum", function()
			assert.is_false(remedy { all = NO_QUORUM })
			change_ca()
			assert.truthy(step())
		end)

		it("applies a correction if etcd has never worked with its command", function()
			services.etcd.child = {}
			assert.is_true(remedy { all = NO_QUORUM })
		end)

		it("names a correction that only a restart of the service applies", function()
			node.running.env.ETCD_LISTEN_CLIENT_HTTP_URLS = "http://10.0.0.2:4001"
			f = fragmented("b", { all = NO_QUORUM })
			step()
			assert.matches("restart the service", job.tracker.waiting)
		end)

		it("applies a correction if etcd listens on the wrong peer address, but not while it may be reading its data", function()
			services.etcd.child = {}
			f = fragmented("b", { all = NO_QUORUM })
			for _, probe in pairs(f.probes) do probe.verdict = "unknown" end
			step()
			f.clock = f.clock + 10
			assert.is_nil(step())
			for _, probe in pairs(f.probes) do probe.stalled = true end
			assert.truthy(step())
		end)
	end)

	it("changes the minor version only back to the cluster's", function()
		node.wanted, services.policy.etcd.version = launch("false", "-old"), "3.5.32"
		f.cluster.version = "3.6.0"
		assert.is_nil(step())
		f.cluster.version = "3.5.0"
		for _, probe in pairs(f.probes) do probe.downgrading = true end
		assert.is_nil(step())
		for _, probe in pairs(f.probes) do probe.downgrading = nil end
		assert.truthy(step())
	end)

	describe("during an upgrade", function()
		before_each(function()
			services.policy.upgrade, f.me.etcd_version = { from = "false" }, "3.7.3"
		end)

		it("neither repeats nor publishes a change that only the older etcd has failed with", function()
			assert.truthy(step())
			node.rejected = launch("false", "-new")
			assert.same({}, { step(), node.published })
		end)

		it("tries the newer etcd when `restart` retries a failed upgrade", function()
			node.rejected = node.wanted
			assert.same({ nil, "failed" }, { step(), node.published })
			job:restart_requested()
			assert.truthy(step())
			assert.same({ "true", "-new" }, node.tried)
		end)
	end)
end)

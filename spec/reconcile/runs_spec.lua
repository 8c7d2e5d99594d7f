-- What each kind of run may do.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local history = require "supervisor.history"
local scratch = require "spec.support.scratch"
local steps = require "reconcile.apply.history"

describe("a run", function()
	local POLICY = { timeout = 20, default_output = true, etcd = { tls = {} } }
	local runs = fresh("reconcile.runs", {
		["etcd.certificates"] = { tell = function() end },
		["etcd.storage.datadir"] = { of = function() return {} end },
		["etcd.storage.state"] = { open = function(_, options) return options end },
		["launch.launched"] = { policy = function(policy, launch) return { etcd = policy.etcd, from = launch } end },
	})

	local function rights(made)
		local run <close> = made
		return { acts = run.acts, issues = run.issues or nil, thorough = run.thorough or nil, unkept = run.unkept }
	end

	it("obtains a certificate only for booting, or for a command that has locked the state directory", function()
		local unusable = { readonly = true, unusable = "read-only" }
		assert.same({ thorough = true }, rights(runs.observing(POLICY, {}, { timeout = 1 })))
		assert.same({ thorough = true }, rights(runs.command(POLICY, {})))
		assert.same({ thorough = true, issues = true }, rights(runs.command(POLICY, {}, { state = {} })))
		assert.same({ acts = true, issues = true, unkept = "read-only" }, rights(runs.booting(POLICY, {}, unusable)))
		assert.same({ thorough = true, unkept = "read-only" }, rights(runs.maintaining(POLICY, unusable, {}, { timeout = 1 })))
	end)

	it("warns of its policy, overrides and TLS files once, however often etcd is started", function()
		local real = fresh("reconcile.runs", { ["launch.sample_output"] = { warnings = function() return { "odd" } end } })
		local function load() return { etcd = { tls = { ca = "/nonexistent/ca.crt" } } } end
		local function warnings(policy)
			local lines, tls_error = scratch.logged(real.warn, { policy = policy, overrides = { version = true } })
			assert.matches("/nonexistent/ca.crt", tls_error)
			return #lines
		end
		local policy = load()
		assert.same({ 3, 0, 3 }, { warnings(policy), warnings(policy), warnings(load()) })
	end)

	it("warns only once of a refusal that returns after another step has succeeded", function()
		local run <close> = runs.booting(POLICY, {}, {})
		local lines = scratch.logged(function()
			steps.refused(run, "too many learners")
			steps.free(run)
			steps.refused(run, "too many learners")
		end)
		assert.same({ "warn: too many learners", "info: too many learners" }, lines)
	end)

	it("beside etcd has the policy of its launch, and keeps the configured one", function()
		local run <close> = runs.maintaining(POLICY, {}, "launch", { timeout = 1 })
		assert.same({ "launch", "launch", POLICY }, { run.launch, run.policy.from, run.configured })
	end)

	it("reports its steps to the supervisor's history, and shares no failure with the next run", function()
		local recent = history.new()
		local supervisor = { observers = recent:observers() }
		local first <close> = runs.booting(POLICY, {}, {}, nil, supervisor)
		local second <close> = runs.booting(POLICY, {}, {}, nil, supervisor)
		steps.note(first, { action = "add" }, { ok = true })
		first.once("refused", "no quorum") -- so that it is not logged
		steps.refused(first, "no quorum")
		assert.same({ add = 1 }, recent.counts.done)
		assert.same({ "no quorum" }, { steps.obstacle(first), (steps.obstacle(second)) })
		assert.same({ 1, 0 }, { #first.memory.history, #second.memory.history })
	end)
end)

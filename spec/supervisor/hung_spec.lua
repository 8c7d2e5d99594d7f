-- When keep.restart_hung restarts etcd, with the built-in rule.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local once = require "util.once"
local scratch = require "spec.support.scratch"

local TIMEOUT = { verdict = "unknown", version = false }
local HEALTHY, HUNG = {}, { b = TIMEOUT }

describe("keep.restart_hung", function()
	local here, node, hung, locked, recheck

	local function pass(clock, probes, final)
		local f = fragmented("b", probes)
		recheck = fragmented("b", final or probes)
		f.clock, recheck.clock, f.paused = clock, clock, node.paused
		return hung.check(node, { facts = f, healthy = probes == HEALTHY })
	end

	before_each(function()
		here, locked = scratch.new(), false
		node = { child = {}, events = {}, once = once.new(), policy = { keep = { restart_hung = 120 } },
			run = { place = { snap = here:write("db", ""):match "(.*)/" } } }
		hung = fresh("supervisor.hung", {
			["cluster.observe.reprobe"] = function() return recheck end,
			["supervisor.operations"] = fresh("supervisor.operations", {
				["core.log"] = { info = function() end, warn = function() end },
				["cluster.operation_lock"] = { acquire = function()
					if locked then return nil, "c is upgrading etcd" end
					locked = true
					return { held = function() return true end, release = function() locked = false end }
				end },
			}),
		})
		pass(0, HEALTHY)
		pass(10, HUNG)
	end)
	after_each(function() here:remove() end)

	it("restarts after the timeout, and holds the lock until the next etcd is healthy", function()
		assert.is_nil(pass(129, HUNG))
		assert.matches("no response for 120 s", pass(130, HUNG))
		node.child = {}
		pass(131, HUNG)
		assert.is_true(locked)
		pass(132, HEALTHY)
		assert.same({ false, 1 }, { locked, node.operations.done.restart })
	end)

	for what, probes in pairs {
		["an unhealthy response"] = { b = { verdict = "no-quorum" } },
		["a TLS error"] = { b = { verdict = "unknown", version = false, code = "tls" } },
		["a loss of quorum"] = { b = TIMEOUT, c = TIMEOUT, a = { verdict = "no-quorum" } },
	} do
		it("counts again after " .. what, function()
			assert.is_nil(pass(200, probes))
			assert.is_nil(pass(210, HUNG))
			assert.is_string(pass(330, HUNG))
		end)
	end

	for file, activity in pairs { ["db.tmp.1"] = "defragmentation", tmp1 = "snapshot transfer", ["1.snap.db"] = "snapshot transfer" } do
		it(("waits while %s is recent"):format(file), function()
			local path = here:write(file, "")
			assert.is_nil(pass(200, HUNG))
			assert.matches(activity, node.operations.waiting.restart)
			assert(proc.run { "touch", "-d", "16 minutes ago", path, timeout = 20 })
			assert.is_nil(pass(210, HUNG))
			assert.is_string(pass(330, HUNG))
		end)
	end

	it("never restarts during start-up", function()
		node.child = {}
		pass(20, HUNG)
		assert.is_nil(pass(9999, HUNG))
	end)

	it("waits for a pause and for the lock", function()
		node.paused = true
		assert.is_nil(pass(200, HUNG))
		assert.matches("paused", node.operations.waiting.restart)
		node.paused, locked = false, true
		assert.is_nil(pass(210, HUNG))
		assert.matches("c is upgrading", node.operations.waiting.restart)
	end)

	it("releases the lock if etcd responds to the final probe", function()
		assert.is_nil(pass(200, HUNG, HEALTHY))
		assert.is_false(locked)
	end)
end)

-- Who looks on while a verb works, and what becomes of it when that ends.
-- SPDX-License-Identifier: MIT
local exchanges = require "testing.exchanges"
local fresh = require "spec.support.fresh"
local proc = require "core.proc"
local report = require "cluster.report.plan"
local scratch = require "spec.support.scratch"

describe("watch", function()
	local did, why, say, told, watch

	local function begun(name)
		return { start = function(...)
			if why then return nil, why end
			local words = table.concat({ name, ... }, " ", 1, 2)
			did[#did + 1] = words
			return function(status) did[#did + 1] = ("%s ends with %d"):format(words, status) end
		end }
	end

	before_each(function()
		did, why, say, told = {}, nil, nil, nil
		watch = fresh("cli.instrument", {
			["testing.record"] = begun "record", ["testing.replay"] = begun "replay",
			["testing.trace"] = { start = begun "trace".start, told = function(exchange) return "asked " .. exchange end },
			["testing.explain"] = { start = function(f) say = f end },
			["testing.exchanges"] = setmetatable({ watch = function(f) told = f end }, { __index = exchanges }),
		})
	end)
	after_each(exchanges.restore)

	it("ends a recording and a timeline with the verb's exit status", function()
		watch("plan", { policy = "p.lua", record = "/r", trace = "/t" })(3)
		assert.same({ "trace /t", "record /r", "trace /t ends with 3", "record /r ends with 3" }, did)
	end)

	it("ends them before this process becomes etcd", function()
		local exec = proc.exec
		proc.exec = function(argv) did[#did + 1] = "exec " .. argv[1] end
		watch("run", { policy = "p.lua", record = "/r" })
		proc.exec { "etcd" }
		exchanges.restore()
		proc.exec = exec
		assert.same({ "record /r", "record /r ends with 0", "exec etcd" }, did)
	end)

	it("keeps no machine from its work for want of a recording, and ends a verb that only looks", function()
		why = "/r is not empty"
		for _, verb in ipairs { "plan", "status", "diagnose" } do assert.same({ nil, why }, { watch(verb, { record = "/r" }) }) end
		local said, over = scratch.logged(watch, "run", { record = "/r" })
		assert.same({ "warn: etcd-bootstrap run continues without recording: /r is not empty" }, said)
		over(0)
		assert.same({ nil, why }, { watch("plan", { replay = "/r" }) })
	end)

	it("refuses what excludes each other", function()
		assert.matches("record and %-%-replay cannot be combined", select(2, watch("plan", { replay = "/r", record = "/r" })))
		assert.matches("explain and %-%-json cannot be combined", select(2, watch("plan", { explain = true, json = true })))
		assert.same({}, did)
	end)

	it("prints the facts in the place of a plan, or in front of it how it came about", function()
		local turn = { facts = { now = 7 }, plan = { action = "wait", reason = "x" }, action = "wait" }
		watch("plan", { facts = true })
		for _, name in ipairs { "plan_text", "plan_json" } do assert.equal('{"now":7}\n', report[name](turn)) end
		exchanges.restore()
		watch("plan", { explain = true })
		say { "row 7: no", "row 8: yes" }
		assert.equal("row 7: no\nrow 8: yes\nwait: x\n", report.plan_text(turn))
	end)

	it("logs each exchange, and how each plan came about, at the level debug alone", function()
		watch("plan", { log_level = "info" })
		assert.is_nil(told or say)
		watch("plan", { log_level = "debug" })
		assert.same({ "debug: asked x", "debug: row 7: no" }, (scratch.logged(function()
			told "x"
			say { "row 7: no" }
		end)))
	end)
end)

-- The notifications and reload results that the supervisor gives systemd.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"

describe("supervisor.systemd", function()
	local getenv = os.getenv
	local here, environment, sent, queue_full, clock, policy, reloads, warnings, systemd, unit

	before_each(function()
		here, sent, queue_full, clock, reloads, warnings = scratch.new(), {}, false, 1, 0, 0
		environment, policy = { NOTIFY_SOCKET = "@x", RUNTIME_DIRECTORY = here.dir .. ":/b" }, here:path "policy.lua"
		os.getenv = function(name) return environment[name] end -- luacheck: ignore 122
		systemd = fresh("supervisor.systemd", {
			["core.log"] = { info = function() end, warn = function() warnings = warnings + 1 end },
			["core.task"] = { now = function() return clock end, sleep = function(seconds)
				coroutine.yield()
				clock = clock + seconds
			end },
			["core.proc"] = { pid = function() return 1 end, notify = function(text)
				if queue_full then return nil, "Resource temporarily unavailable" end
				table.insert(sent, text:match "[^\n]+")
				return true
			end },
		})
		unit = systemd.new()
	end)

	after_each(function()
		os.getenv = getenv -- luacheck: ignore 122
		here:remove()
	end)

	-- Starts `attend`. Returns a function that runs it for a number of sleeps.
	local function attend()
		local resume = coroutine.wrap(function() unit:attend(policy, function() reloads = reloads + 1 end) end)
		resume()
		return function(count) for _ = 1, count do resume() end end
	end

	it("repeats READY=1 until systemd has taken it", function()
		local tick = attend()
		queue_full = true
		unit:ready()
		tick(3)
		queue_full = false
		tick(3)
		assert.same({ { "READY=1" }, 1 }, { sent, warnings })
	end)

	it("never repeats a state that a later one has replaced", function()
		local tick = attend()
		unit:ready()
		queue_full = true
		unit:begin_reload()
		queue_full = false
		unit:end_reload()
		tick(2)
		assert.same({ "READY=1", "READY=1" }, sent)
	end)

	it("does not end the start with a reload", function()
		unit:begin_reload()
		unit:end_reload()
		assert.same({}, sent)
	end)

	it("ends every later reload, and records when it began and why it failed", function()
		assert.is_nil(systemd.last_reload())
		unit:ready()
		assert.same({ began = 0 }, systemd.last_reload())
		unit:begin_reload()
		unit:set_reload_error "unknown key"
		clock = 2
		unit:end_reload()
		assert.same({ began = 1000000, error = "unknown key" }, systemd.last_reload())
		unit:begin_reload()
		unit:end_reload()
		assert.same({ began = 2000000 }, systemd.last_reload())
		assert.same({ "READY=1", "RELOADING=1", "READY=1", "RELOADING=1", "READY=1" }, sent)
	end)

	it("reloads once for each completed edit that is made before the unit is ready", function()
		local tick = attend()
		for _, text in ipairs { "return", "return {" } do
			assert(fs.write(policy, text))
			tick(1)
		end
		assert.equal(0, reloads)
		tick(4)
		assert.equal(1, reloads)
		assert(fs.write(policy, "return {}"))
		unit:ready()
		tick(2)
		assert.equal(2, reloads)
		assert(fs.write(policy, "return { size = 3 }"))
		tick(4)
		assert.equal(2, reloads)
	end)

	it("leaves an edit right after the start to systemctl reload", function()
		local tick = attend()
		unit:ready()
		assert(fs.write(policy, "return {}"))
		tick(4)
		assert.equal(0, reloads)
	end)

	it("feeds only this process's watchdog, every second", function()
		environment.WATCHDOG_USEC, environment.WATCHDOG_PID = "60000000", "2"
		attend()(60)
		assert.same({}, sent)
		environment.WATCHDOG_PID = "1"
		attend()(60)
		assert.equal(("WATCHDOG=1"):rep(61), table.concat(sent))
	end)
end)

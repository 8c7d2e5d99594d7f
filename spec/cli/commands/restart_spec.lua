-- The `restart` command beside a supervisor that ignores it, as earlier releases do.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local restart = require "cli.commands.restart"
local scratch = require "spec.support.scratch"
local takeover = require "operations.takeover"

describe("the restart command", function()
	it("gives up after --timeout and withdraws a request that is not accepted", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local _ <close> = assert(takeover.offer(here.dir))
		local _, status = scratch.logged(restart, { state_dir = here.dir, keep = { stop_timeout = 0 } }, { timeout = 0 })
		assert.equal(3, status)
		assert.is_nil((fs.stat(here:path "takeover.json")))
	end)

	it("takes no reply for its own before the supervisor has accepted the request", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local _ <close> = assert(takeover.offer(here.dir))
		local session <close> = assert(takeover.request(here.dir, "restart"))
		takeover.reply(here.dir, "restart", "done", "an earlier restart")
		assert.is_nil((session:reply()))
		takeover.acknowledge(here.dir)
		assert.equal("done", (session:reply()))
	end)
end)

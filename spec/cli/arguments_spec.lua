-- arguments_spec.lua - positional arguments and option values.
-- SPDX-License-Identifier: MIT
local arguments = require "cli.arguments"

local function parse(...)
	return assert(arguments.parse(assert(arguments.command(...)), { ... }))
end

describe("argument parsing", function()
	it("takes a time in every spelling that the product prints", function()
		for _, text in ipairs { "2026-12-25T10:00:00Z", "2026-12-25 10:00:00 UTC", "20261225T100000Z", "2026-12-25 10:00 utc",
			"2026-12-25T11:00:00+01:00" } do
			assert.equal(1798192800, parse("restore", "latest", "--to-time", text).to_time)
			assert.same({ time = 1798192800 }, parse("backup", "--changes", "--since", text).since)
		end
		assert.same({ ago = 3600 }, parse("backup", "--changes", "--since", "1h").since)
	end)

	it("rejects a time without a zone, or one that does not exist", function()
		for _, text in ipairs { "2026-12-25 10:00:00", "20261225T100000", "20260230T100000Z", "2026-12-25 10:00:00 CET", "UTC" } do
			for _, option in ipairs { "--to-time", "--since" } do
				assert.matches("with its zone", select(2, arguments.parse(arguments.command "backup", { "backup", option, text })))
			end
		end
	end)

	it("tells the optional policy from the backup to restore", function()
		for words, expected in pairs {
			[{ "latest" }] = { backup = "latest" }, [{ "/b/x.db" }] = { backup = "/b/x.db" }, [{ "p.lua" }] = { policy = "p.lua" },
			[{ "policy", "--token", "t", "latest" }] = { policy = "policy", backup = "latest" }, [{ "--", "x" }] = {},
		} do
			local options = parse("restore", table.unpack(words))
			assert.same(expected, { policy = options.policy, backup = options.backup })
		end
	end)

	it("takes --replay as a switch for backup, and with a directory for other commands", function()
		local backup, status = parse("backup", "--replay", "--verify", "latest"), parse("status", "--replay", "dir")
		assert.same({ true, "latest" }, { backup.test_restore, backup.verify, backup.replay })
		assert.same({ "dir" }, { status.replay, status.test_restore })
	end)

	it("accepts seconds and durations", function()
		assert.same({ 1.5, 5400 }, { parse("run", "--timeout=1.5").timeout, parse("run", "--timeout", "1h30m").timeout })
	end)
end)

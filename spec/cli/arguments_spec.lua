-- arguments_spec.lua - positional arguments and option values.
-- SPDX-License-Identifier: MIT
local arguments = require "cli.arguments"

local function parse(...)
	return assert(arguments.parse(assert(arguments.command(...)), { ... }))
end

describe("argument parsing", function()
	it("tells the optional policy from the backup to restore", function()
		for words, expected in pairs {
			[{ "latest" }] = { backup = "latest" }, [{ "/b/x.db" }] = { backup = "/b/x.db" }, [{ "p.lua" }] = { policy = "p.lua" },
			[{ "policy", "--token", "t", "latest" }] = { policy = "policy", backup = "latest" }, [{ "--", "x" }] = {},
		} do
			local options = parse("restore", table.unpack(words))
			assert.same(expected, { policy = options.policy, backup = options.backup })
		end
	end)

	it("accepts seconds and durations", function()
		assert.same({ 1.5, 5400 }, { parse("run", "--timeout=1.5").timeout, parse("run", "--timeout", "1h30m").timeout })
	end)
end)

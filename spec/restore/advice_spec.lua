-- How an operator's command becomes advice.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local arguments = require "cli.arguments"
local stored = require "spec.support.stored"

local POLICY = { path = "p.lua", args = { env = "prod" } }

local function typed(...)
	return assert(arguments.parse(arguments.command "restore", { "restore", "p.lua", "--set", "env=prod", ... }))
end

local function printed(words)
	return ("etcd-bootstrap restore p.lua %s --set env=prod"):format(words)
end

describe("advice", function()
	it("keeps every option that it does not change, as it was typed", function()
		local options = typed("my file", "--to-time=2026-12-25T10:00:00+01:00", "--cluster", "--token", "t", "--yes")
		assert.equal(printed "'my file' --to-time 2026-12-25T10:00:00+01:00 --token t --aside",
			advice.command(POLICY, options, { without = "cluster yes", with = { "--aside" } }))
	end)

	it("replaces the point and keeps the form when a message offers another point", function()
		local options = typed("latest", "--to-revision", "9", "--etcd", "old", "--cluster")
		assert.equal(printed "x --to-index 7 --etcd new --cluster", advice.point(POLICY, options, "x --to-index 7 --etcd new"))
		assert.equal(printed "y --etcd old --cluster", advice.point(POLICY, options, "y"))
	end)

	it("prints a binary prefix so that a shell passes the same bytes", function()
		assert.equal(printed [[x --prefix "$(printf '/a\001\377')"]], advice.command(POLICY, typed("x", "--prefix", "/a\1\255"), {}))
	end)

	it("repeats the restore of a lost cluster with the point that its record has", function()
		local name = stored.name "ff 9 1"
		for words, record in pairs {
			[name .. " --to-index 12"] = { source = name, target = { revision = 10, index = 12 } },
			[name] = { source = name, target = { revision = 9 } },
			latest = { source = name, target = {} },
			["/path/to/saved.db"] = { source = "saved.db", target = { revision = 9 } },
		} do
			assert.equal(printed(words .. " --cluster --yes"), advice.again(POLICY, record))
		end
		assert.matches("recover p.lua --cluster --yes", advice.again(POLICY, { kind = "recovery" }), 1, true)
	end)
end)

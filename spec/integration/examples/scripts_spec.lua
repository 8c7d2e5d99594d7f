-- The guides' limit of one eviction an hour, and their start script, on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local task = require "util.task"
local testing = require "testing.kit"
local world = require "spec.integration.world"

describe("the eviction guide's limit", function()
	local HOURLY = world.read "docs/guides/eviction-policy.md":match "```lua\n(%-%- hourly%.lua.-)```"

	-- Returns the guide's `approve` as policy keys, with a clock that is this many minutes ahead.
	local function after(minutes)
		local source = HOURLY:gsub("facts%.now", ("(facts.now + %d)"):format(minutes * 60))
		return { approve = ("(function()\n%s end)().approve"):format(source) }
	end

	world.it("lets several nodes evict only one of two dead members within an hour", function(w)
		w:founded "a b c d e"
		w:lead("a", "a b c d e")
		w:kill "d"
		w:kill "e"
		local since = os.time() - 3600
		w:list { "a", "b", "c", { "d", state = "dead", since = since }, { "e", state = "dead", since = since } }
		local runs = {}
		for i, name in ipairs { "a", "b" } do
			runs[i] = w:beside(name, "evict", { "--timeout", "120", policy = after(0) })
		end
		for _, run in ipairs(runs) do run:says "the next eviction is allowed at" end
		local late = w:beside("c", "evict", { "--timeout", "0", policy = after(60) })
		assert.equal(3, late:exit(), late:log())
		assert.matches("the next eviction is allowed at", late:log())
		assert.equal(4, #w:members "a".all)

		w:beside("c", "evict", { policy = after(70) })
		w:converge "a b c"
	end)

	world.it("approves only one of the members that are proposed at the same time", function(w)
		local names = { "a", "b", "c" }
		w:founded "a b c"
		world.write(w.root .. "/hourly.lua", HOURLY)
		local policy = testing.load(w.root .. "/hourly.lua")
		for round = 1, 20 do
			local approved = 0
			assert(task.map(names, function(name)
				local cluster = { endpoints = { ("http://%s:2379"):format(w:address(name)) }, api = "/v3" }
				local facts = { now = round * 7200, cluster = cluster }
				if policy.approve({ member = name .. round }, facts) then approved = approved + 1 end
				return true
			end))
			assert.equal(1, approved)
		end
	end)
end)

describe("the template guide's start script", function()
	local PAGE = world.read "docs/guides/templates.md"

	local function start(w, name)
		local node = w:machine(name)
		local page = PAGE:gsub("/run/etcd", node.dir .. "/run"):gsub("/etc/etcd%-bootstrap", node.dir)
			:gsub("static %b{}", ("static { file = %q, self = %q }"):format(node.list, name))
			:gsub('token = "example"', ("%%0, data_dir = %q"):format(node.data)):gsub("exec etcd", "exec " .. world.etcd)
		world.succeed("mkdir", "-p", node.dir .. "/templates")
		for path, text in page:gmatch "```lua\n%-%- (%S+)(.-)```" do world.write(node.dir .. "/" .. path, text) end
		local script = page:match "```sh\n#!/bin/sh %-e(\n.-)```":gsub("([\n(])etcd%-bootstrap", '%1"$0"')
		w:process(name, { "sh", "-ec", script, world.binary })
	end

	world.it("bootstraps a cluster, and promotes a node that joins", function(w)
		w:list { "a" }
		start(w, "a")
		w:must_put("a", "k", "v")
		w:list { "a", "b" }
		start(w, "b")
		w:converge "a b"
		w:must_get("b", "k", "v")
	end)
end)

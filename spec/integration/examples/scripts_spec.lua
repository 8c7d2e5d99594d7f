-- The guides' limit of one eviction an hour, and their start script, on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local tables = require "util.tables"
local task = require "util.task"
local testing = require "testing.kit"
local world = require "spec.integration.world"

describe("the eviction guide's limit", function()
	local PAGE = world.read "docs/guides/eviction-policy.md"
	local HOURLY = PAGE:match "```lua\n(%-%- hourly%.lua.-)```"

	-- Returns the `approve` of the guide, or of this variant, as policy keys, with a clock that is this many minutes ahead.
	local function after(minutes, variant)
		local source = (variant or HOURLY):gsub("facts%.now", ("(facts.now + %d)"):format(minutes * 60))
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

	world.it("works with mutual TLS and authentication once kv logs in, and records no credentials", function(w)
		local names, addresses = "a b c d e", { "127.0.0.1" }
		for name in names:gmatch "%S" do table.insert(addresses, w:address(name)) end
		local dir, password = pki.authority(w.root .. "/pki"), w.root .. "/root.password"
		pki.issue(dir, "server", addresses)
		world.write(password, "hunter2+/\n")
		w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/server.crt", key = dir .. "/server.key" }
		w.etcd = {
			scheme = "'https'", user = "'root'", password_file = ("%q"):format(password),
			tls = ("{ ca = %q, cert = %q, key = %q, client_auth = true }"):format(w.tls.ca, w.tls.cert, w.tls.key),
		}
		w:founded(names)
		w:lead("a", names)
		w:kill "d"
		w:kill "e"
		local since = os.time() - 3600
		w:list { "a", "b", "c", { "d", state = "dead", since = since }, { "e", state = "dead", since = since } }

		local kv = PAGE:match "```lua\n(local function kv.-\nend\n)```":gsub("/etc/etcd", w.root)
		local with_login = HOURLY:gsub("local function kv.-\nend\n", function() return kv end)
		local without_login = HOURLY:gsub("direct = true", "%0, tls = " .. w.etcd.tls:gsub(", client_auth = true", ""))
		local function evict(status, expected, policy)
			local run = w:beside("a", "evict", { "--timeout", "0", policy = policy })
			assert.equal(status, run:exit(), run:log())
			assert.matches(expected, run:log())
		end
		evict(3, "authentication is not enabled", after(0, with_login))

		local function auth(path, body) assert(cluster.change(w:client "a", "/v3/auth/" .. path, body, w.tls)) end
		auth("user/add", { name = "root", password = "hunter2+/" })
		auth("role/add", { name = "root" })
		auth("user/grant", { user = "root", role = "root" })
		auth("enable", {})
		evict(3, "user name is empty", after(0, without_login))

		local recording = w.root .. "/recording"
		local first = w:beside("a", "evict", { "--record", recording, policy = after(0, with_login) })
		first:says "the next eviction is allowed at"
		assert.equal(1, select(2, first:log():gsub("removed member", "")), first:log())
		-- Once this one has recorded its approval, either of the two may remove that member, or both at once.
		local second = w:beside("b", "evict", { policy = after(70, with_login) })
		assert.equal(0, second:exit(), second:log())
		assert.equal(0, first:exit(), first:log())
		local logs, removed = first:log() .. second:log(), {}
		for id in logs:gmatch "removed member (%x+)" do removed[id] = true end
		assert.equal(2, #tables.sorted(removed), logs)

		local recorded = assert(proc.run { "find", recording, "-type", "f", "-exec", "cat", "{}", "+", timeout = 60 }).stdout
		assert.matches("/v3/auth/authenticate", recorded, 1, true)
		assert.is_nil(recorded:match "hunter2")
		assert.is_nil(recorded:match(("%a"):rep(16) .. "%.%d+")) -- one of etcd's simple tokens
	end)

	world.it("approves only one of the members that are proposed at the same time", function(w)
		local names = { "a", "b", "c" }
		w:founded "a b c"
		world.write(w.root .. "/hourly.lua", HOURLY)
		local policy = testing.load(w.root .. "/hourly.lua")
		for round = 1, 20 do
			local approved = 0
			assert(task.map(names, function(name)
				local facts = { now = round * 7200, cluster = { endpoints = { w:client(name) }, api = "/v3" } }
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
		script = script:gsub(" &%)", (" && touch %s/finished &)"):format(node.dir))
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
		for _, name in ipairs { "a", "b" } do -- `finish` is detached, and would wait for an etcd that the test has killed
			world.wait(function() return world.read(w:machine(name).dir .. "/finished") end, 30, "finish succeeds on " .. name)
		end
	end)
end)

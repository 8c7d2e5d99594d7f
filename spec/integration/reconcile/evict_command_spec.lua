-- The `evict` command, and the eviction of a voter whose launch failed.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local PATIENT = { decide = "steady { evict_after = 600, evict_gone_after = 600 }" }

local function evict(w, name, status, options)
	local run = w:beside(name, "evict", options)
	assert.equal(status, run:exit(), run:log())
	return run:log()
end

-- Lists these nodes as EC2 does: not exhaustively, and the terminated ones without an address.
local function list_as_ec2(w, live, terminated)
	local instances = {}
	for name in live:gmatch "%S+" do table.insert(instances, { id = name, address = w:address(name) }) end
	for name in terminated:gmatch "%S+" do table.insert(instances, { id = name, state = "dead" }) end
	world.write(w.root .. "/list.json", json.encode { instances = instances, desired = 3, gone = "unknown", lag = 0.5 })
end

-- Moves the start of a node's grace periods into the past.
local function let_pass(w, name, seconds)
	local path = w:machine(name).data .. ".state/journal.json"
	local journal = json.decode(world.read(path))
	for _, entry in pairs(journal.dead_since) do entry.at = entry.at - seconds end
	world.write(path, json.encode(journal))
end

local function has_timer(w, name)
	return next(json.decode(world.read(w:machine(name).data .. ".state/journal.json")).dead_since) ~= nil
end

describe("every supervisor", function()
	world.it("cancels the saved grace period of a member that responds again", function(w)
		w.policy.decide = PATIENT.decide
		kept.founded(w, "a b c")
		w:kill "c"
		w:list { "a", "b", { "c", state = "dead" } }
		world.wait(function() return has_timer(w, "a") and has_timer(w, "b") end, 30, "both save a timer")
		w:boot "c"
		world.wait(function() return not has_timer(w, "a") and not has_timer(w, "b") end, 30, "both cancel it")
	end)
end)

describe("evict", function()
	world.it("removes both dead voters after scaling in, with a grace period that spans runs", function(w)
		assert(fs.mkdir(w.root .. "/store"))
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
		w:founded "a b c d e"
		w:must_put("a", "key", "value")
		w:kill "d"
		w:kill "e"
		assert.matches("the policy keeps", evict(w, "b", 0))
		assert.matches("[not-proven-dead]", evict(w, "b", 4, { "--member", "d", "--timeout", "0" }), 1, true)
		list_as_ec2(w, "a b c", "d e")
		local diagnose = w:beside("b", "diagnose")
		diagnose:exit()
		assert.matches("`etcd%-bootstrap%s+evict`", diagnose:stdout())

		local waiting = w:beside("b", "evict", { policy = PATIENT })
		waiting:says "grace period"
		w:stop "b"
		w:boot "b" -- it needs the state directory's lock
		w:must_work "b"
		waiting:kill "TERM"
		waiting:exit()
		evict(w, "b", 3, { "--timeout", "0", policy = PATIENT })
		assert.equal(5, #w:members("a").all)

		let_pass(w, "b", 600)
		assert.equal(0, w:beside("b", "pause"):exit())
		assert.matches("[paused]", evict(w, "b", 4, { "--timeout", "1", policy = PATIENT }), 1, true)
		assert.equal(0, w:beside("b", "resume"):exit())
		evict(w, "b", 0, { policy = PATIENT })
		w:converge "a b c"
		w:must_get("c", "key", "value")
		assert.matches("%.db", table.concat(fs.list(w.root .. "/store"), " "))
		assert.matches("every member .* responds", evict(w, "c", 0))
	end)

	world.it("begins a grace period again after any command that writes has seen the member respond", function(w)
		w:founded "a b c"
		local function restart()
			w:stop "a"
			w:boot "a"
			w:must_work "a"
		end
		local function finish() assert.equal(0, w:beside("a", "finish"):exit()) end
		local function evict_without_provider()
			world.write(w.root .. "/list.json", "{")
			evict(w, "a", 0)
		end
		for _, observe in ipairs { finish, restart, evict_without_provider } do
			w:stop "c"
			w:must_put("a", "key", "value")
			w:list { "a", "b", { "c", state = "dead" } }
			assert.matches("grace period", evict(w, "a", 3, { "--timeout", "0", policy = PATIENT }))
			let_pass(w, "a", 600)
			w:boot "c"
			w:converge "a b c"
			w:beside("a", "status"):exit()
			assert.is_true(has_timer(w, "a"))
			observe()
			assert.is_false(has_timer(w, "a"))
		end
	end)

	world.it("removes a named member that the policy keeps, beside a supervisor", function(w)
		w.policy.decide = "cautious {}"
		kept.founded(w, "a b c")
		local id = etcd.hex(w:members("a").by.c.id)
		w:kill "c"
		w:list { "a", "b", { "c", state = "dead" } }
		evict(w, "a", 0)
		assert.matches("has no member", evict(w, "a", 2, { "--member", "x" }))
		assert.matches("etcd%-bootstrap leave", evict(w, "a", 4, { "--member", "a" }))
		assert.equal(3, #w:members("a").all)
		evict(w, "a", 0, { "--member", id })
		w:converge "a b"
		evict(w, "b", 0, { "--member", "c" })
		assert.not_matches("suspended", w.machines.a.run:log())
	end)
end)

describe("a voter whose etcd never started", function()
	world.it("stays if it is an initial member, even while the provider does not list it", function(w)
		w:list { "a", "b", "c" }
		w:configure_all "a b c"
		for _, name in ipairs { "a", "b" } do w:process(name, { world.etcd, env = w:env(name) }) end
		w:must_put("a", "key", "value")
		list_as_ec2(w, "a b", "")
		assert.matches("the policy keeps these unreachable members: c ", evict(w, "a", 0))
		w:process("c", { world.etcd, env = w:env "c" })
		w:converge "a b c"
	end)

	world.it("is removed by the next node once its instance has been gone for the grace period", function(w)
		w:founded "a b"
		w:must_put("a", "key", "value")
		list_as_ec2(w, "a b c", "")
		assert.equal(0, (w:ends("c", { "--no-exec" })))
		list_as_ec2(w, "a b d", "c")
		local waiting = w:boot("d", { policy = PATIENT })
		waiting:says "grace period"
		w:stop "d"
		assert.equal(3, #w:members("a").all)
		let_pass(w, "d", 600)
		w:boot("d", { policy = PATIENT })
		w:converge "a b d"
		w:must_get("d", "key", "value")
	end)
end)

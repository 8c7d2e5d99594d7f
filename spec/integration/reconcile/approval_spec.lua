-- The policy key `approve`, on real etcd and with a real webhook.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local serve = require "core.serve"
local testing = require "testing.kit"
local world = require "spec.integration.world"

local APPROVE = [[function()
	log.info "calling the webhook"
	local response = assert(http.request { url = %q, proxy = false })
	if response.body == "hang" then task.sleep(3600) end
	return response.body == "yes", response.body
end]]

-- Gives every policy of the world a webhook, whose response `hook:set("/", body)` changes.
local function webhook(w, body)
	w.policy.approve = APPROVE:format(("http://%s:8080/"):format(w:address "a"))
	return assert(serve.listen { address = w:address "a", port = 8080, bodies = { ["/"] = body } })
end

-- Runs a command, and returns its output and its log with the whitespace collapsed.
local function command(w, name, verb, status, options)
	local run = w:beside(name, verb, options)
	local exit = run:exit(20)
	assert.equal(status or exit, exit, run:log())
	return ((run:stdout() .. run:log()):gsub("%s+", " "))
end

-- Its grace period is over.
local function dead(name)
	return { name, state = "dead", since = os.time() - 60 }
end

describe("approve", function()
	world.it("holds up a joining node's eviction under `run`, and is recorded", function(w)
		local hook <close> = webhook(w, "change freeze")
		w:founded "a b c"
		w:must_put("a", "key", "value")
		w:lead("a", "a b c") -- the next command does not wait for an election
		w:kill "c"
		w:list { "a", "b", dead "c", "d", desired = 3 }
		assert.matches("^remove: .*approve function would be asked first", command(w, "d", "plan", 0))
		for _, verb in ipairs { "plan", "status", "diagnose", "check" } do
			assert.not_matches("calling the webhook", command(w, "d", verb))
		end

		local denied, granted = w.root .. "/denied", w.root .. "/granted"
		assert.matches("gave up after 1 s: the removal of c .* is not approved: change freeze",
			command(w, "d", "run", 3, { "--timeout", "1", "--record", denied }))
		assert.matches(":8080/", world.read(denied .. "/exchanges.jsonl"))
		hook:set("/", "hang")
		assert.matches("gave up after 1 s: waiting for the policy's approve", command(w, "d", "run", 3, { "--timeout", "1" }))
		assert.equal(3, #w:members("a").all)

		hook:set("/", "yes")
		local replayed = command(w, "d", "plan", 3, { "--replay", denied })
		assert.matches("^wait: .*change freeze", replayed)
		assert.not_matches("calling the webhook", replayed)
		w:boot("d", { "--record", granted })
		w:converge "a b d"
		w:must_get("d", "key", "value")
		local again = testing.replay(granted, testing.load(w:machine("d").dir .. "/policy.lua"))
		for i, plan in ipairs(testing.replay(granted)) do assert.equal(plan.reason, again[i].reason) end
		assert.same({ "wait", "remove" }, { again[1].action, again[2].action })
	end)

	world.it("is awaited by `evict`, which observes again, and is skipped by --member", function(w)
		local hook <close> = webhook(w, "change freeze")
		w:founded "a b c d"
		w:kill "d"
		w:list { "a", "b", "c", "d", lag = 0.1 }
		local list = w.root .. "/list.json"
		local revive = ("function() return fs.write(%q, %q) end"):format(list, world.read(list))
		w:list { "a", "b", "c", dead "d", lag = 0.1 } -- with a lag, a pass may reuse the last list
		assert.matches("waiting for the policy's approve.*the policy keeps",
			command(w, "a", "evict", 0, { policy = { approve = revive, interval = "100" } }))

		w:list { "a", "b", "c", dead "d" }
		assert.matches("gave up .* not approved: change freeze", command(w, "a", "evict", 3, { "--timeout", "0" }))
		assert.equal(4, #w:members("a").all)
		assert.not_matches("approve", command(w, "a", "evict", 0, { "--member", "d" }))
		w:converge "a b c"

		w:lead("a", "a b c") -- the next command does not wait for an election
		w:kill "c"
		w:list { "a", "b", dead "c" }
		hook:set("/", "yes")
		command(w, "a", "evict", 0, { "--timeout", "0" })
		w:converge "a b"
	end)

	world.it("never blocks a supervisor, which reports the reason and takes a new function on a reload", function(w)
		local hook <close> = webhook(w, "hang")
		assert(fs.mkdir(w.root .. "/store"))
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
		kept.founded(w, "a b c")
		local leader = kept.keeper(w, "a b c")
		local follower, lost = table.unpack(kept.others("a b c", leader))
		local coordinator = w.machines[leader].run
		w:kill(lost)
		w:list { leader, follower, dead(lost), "d", desired = 3 }
		local joiner = kept.keep(w, "d")
		joiner:says "calling the webhook"
		coordinator:says "calling the webhook"
		joiner:kill "TERM"
		assert.equal(0, joiner:exit(5))
		assert.is_true((kept.ready(w, leader)))

		hook:set("/", "change freeze")
		coordinator:kill "HUP"
		coordinator:says("not approved: change freeze", 10)
		kept.keep(w, "d")
		for _, name in ipairs { leader, "d" } do
			world.await_match("change freeze", function() return (kept.get(w, name, "/status") or { body = "" }).body end)
			for _, verb in ipairs { "status", "diagnose" } do
				world.wait(function() -- `status` shows no problem during the first 15 s of a replacement
					local run = w:process("operator", { world.binary, verb, w:machine(name).dir .. "/policy.lua" })
					run:exit()
					return run:stdout():find "change%s+freeze", run:stdout()
				end, 30, verb .. " shows the reason on " .. name, 1)
			end
		end
		assert.is_true((kept.ready(w, leader)))
		assert.equal(3, #w:members(leader).all)
		assert.not_matches("backup before removing", coordinator:log())

		local path = w:machine(leader).dir .. "/policy.lua"
		world.write(path, (world.read(path):gsub('== "yes"', '~= "no"')))
		coordinator:kill "HUP"
		coordinator:says "membership changed: removed member"
		assert.matches("backup before removing", coordinator:log())
		w:converge(("%s %s d"):format(leader, follower))
	end)
end)

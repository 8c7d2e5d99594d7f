-- Addresses that lead to another instance or another cluster, and nodes that cannot see their own data.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

-- From now on, only etcd knows its data directory. The state directory is a new one.
local function hide_data(w)
	w.etcd.data_dir = "false"
	w.policy.state_dir = function(node) return ("%q"):format(node.dir .. "/state") end
	for _, node in pairs(w.machines) do node.env = { ETCD_DATA_DIR = node.data } end
end

local function output_of(run)
	local status = run:exit()
	return status, (run:stdout() .. run:log()):gsub("%s+", " ")
end

-- Starts etcd from a node's last output. Without a leader, it cannot publish its name.
local function start_without_elections(w, name)
	local env, argv = w:env(name), { "env" }
	env.ETCD_DATA_DIR, env.ETCD_LOGGER = w.machines[name].data, "zap"
	env.ETCD_ELECTION_TIMEOUT, env.ETCD_INITIAL_ELECTION_TICK_ADVANCE = "50000", "false"
	for key, value in pairs(env) do table.insert(argv, key .. "=" .. value) end
	table.insert(argv, world.etcd)
	return w:process(name, argv)
end

describe("with etcd.data_dir = false", function()
	world.it("a successor at the dead instance's address joins as a new member", function(w)
		w:founded "a b c"
		w:must_put("a", "key", "value")
		local old = w:members("a").by.c.id
		w:kill "c"
		w:kill "b"
		w:machine("d", { address = w:address "c" })
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		hide_data(w)
		local function exits_without_data()
			assert.matches("cannot fetch cluster info", (select(2, output_of(w:boot "d"))))
			world.invariant(assert.is_falsy, w:has_log "d")
		end
		exits_without_data()
		w:boot "b"
		w:must_work "a"
		exits_without_data() -- the start without quorum has shown nothing
		w:boot "d"
		w:converge "a b d"
		world.invariant(assert.not_equal, old, w:members("a").by.d.id)
		w:must_get("d", "key", "value")
	end)

	world.it("members keep their IDs if their addresses and volumes move to new instances", function(w)
		w:founded "a b c"
		w:must_put("a", "key", "value")
		local before, list = w:members("a").by, { "a" }
		local function move(old, new)
			w:kill(old)
			w:machine(new, { address = w:address(old) }).data = w.machines[old].data
			table.insert(list, { old, state = "dead" })
			hide_data(w)
		end
		move("b", "d")
		move("c", "e")
		w:list { "d", "e", table.unpack(list) }
		w:boot_all "d e"
		w:converge "a d e"

		move("e", "f") -- with the state directory, so that no number of failed starts evicts the member
		world.succeed("cp", "-a", w.machines.e.dir .. "/state", w.machines.f.dir)
		w:list { "d", "f", table.unpack(list) }
		w:must_work "a"
		for _ = 1, 2 do assert.equal(0, (w:ends("f", { "--no-exec" }))) end
		assert.equal("f=" .. w:peer "f", w:env("f").ETCD_INITIAL_CLUSTER)
		w:boot "f"
		w:converge "a d f"
		local after = w:members("a").by
		world.invariant(assert.same, { before.b.id, before.c.id }, { after.d.id, after.f.id })
		w:must_get("f", "key", "value")
	end)

	for _, command in ipairs { "run", "supervise" } do
		world.it("the first advice brings back a follower that has lost its disk, under " .. command, function(w)
			w:founded "a b c"
			w:lead("a", "a b c")
			w:must_put("c", "key", "value")
			w:kill "c"
			w:wipe "c"
			hide_data(w)
			w:boot("c", { verb = command }):says "is out of range"
			local advised = world.wait(function()
				local _, text = output_of(w:beside("c", "diagnose"))
				assert.not_matches("etcd%-bootstrap repair", text)
				local words = { text:match "what to do:.-stop the service[^`]*`etcd%-bootstrap evict (%S+) (%S+) (%S+) (%S+)`[^`]*move `member`" }
				return words[1] and words, text
			end, 30, "the advice")
			w:stop "c"
			assert.equal(0, w:beside("a", "evict", advised):exit())
			assert(os.rename(w.machines.c.data .. "/member", w.root .. "/member"))
			w:boot("c", { verb = command })
			w:converge "a b c"
			w:must_get("c", "key", "value")
		end)
	end

	for names, command in pairs { a = "run", ["a b c"] = "supervise" } do
		world.it(("the advice updates the peer URL of a member of %s that has moved"):format(names), function(w)
			w:founded(names)
			w:must_put("a", "key", "value")
			local id = w:members("a").by.a.id
			hide_data(w)
			assert.equal(0, w:beside("a", "run"):exit())
			w:stop "a"
			w.machines.a.address = w:address "spare"
			w:list(names == "a" and { "a" } or { "a", "b", "c" })
			w:boot("a", { verb = command })
			local advised
			for name in names:gmatch "%S+" do
				local text = world.await_match("stale peer URL", function()
					return select(2, output_of(w:beside(name, "diagnose")))
				end)
				advised = assert(text:match "what to do:[^`]*`(ETCDCTL_[^`]*)`", text)
			end
			world.wait(function() return pcall(world.succeed, "sh", "-c", advised) end, 10, advised)
			w:await_members("a", function(list) return list.by.a.peer == w:peer "a" end, 10, "the new peer URL")
			w:converge(names)
			world.invariant(assert.equal, id, w:members("a").by.a.id)
			w:must_get("a", "key", "value")
			world.wait(function() -- the supervisor lists it until its next pass
				local text = select(2, output_of(w:beside("a", "diagnose")))
				return not text:find "stale", text
			end, 10, "the peer URL is no longer reported")
		end)
	end

	world.it("the advice promotes a learner that has moved, and updates its peer URL", function(w)
		w:founded "a"
		w:list { "a", "b" }
		hide_data(w)
		w:boot "b"
		w:await_members("a", function(list) return list.by.b end, 30, "b has started")
		w:stop "b"
		w.machines.b.address = w:address "spare"
		w:list { "a", "b" }
		w:boot "b"
		local text = world.await_match("stale peer URL", function() return select(2, output_of(w:beside("b", "diagnose"))) end)
		local advised = assert(text:match "`etcd%-bootstrap finish` on b, and run `(ETCDCTL_[^`]*)`", text)
		assert.equal(0, w:beside("b", "finish"):exit())
		world.wait(function() return pcall(world.succeed, "sh", "-c", advised) end, 10, advised)
		w:await_members("a", function(list) return list.by.b.peer == w:peer "b" end, 10, "the new peer URL")
		w:converge "a b"
	end)

	world.it("a node runs as a member of an unknown name only if it has that member's data", function(w)
		w:founded "a b c"
		w:must_put("a", "key", "value")
		local old = w:members("a").by.c.id
		w:kill "c"
		local renamed = w:machine("d", { address = w:address "c" })
		renamed.data = w.machines.c.data
		w:list { "a", "b", "d", complete = false }
		hide_data(w)
		w:boot "d"
		w:converge "a b d"
		assert.equal(old, w:members("a").by.d.id)
		assert.matches(w:peer "a", world.read(renamed.dir .. "/state/memory.json"):gsub("\\/", "/"), 1, true)

		w:kill "d"
		w:machine("e", { address = w:address "c" })
		w:list { "a", "b", "e" }
		hide_data(w)
		local advised
		for _ = 1, 2 do -- the first attempt must not count as a proof of membership
			local status, text = output_of(w:boot "e")
			assert.not_equal(0, status)
			world.invariant(assert.is_falsy, w:has_log "e")
			assert.not_matches('"member"', world.read(w.machines.e.dir .. "/state/journal.json"))
			advised = { text:match "`etcd%-bootstrap evict (%S+) (%S+) (%S+) (%S+)`" }
		end
		assert.equal(0, w:beside("a", "evict", advised):exit())
		w:boot "e"
		w:converge "a b e"
		world.invariant(assert.not_equal, old, w:members("a").by.e.id)
		w:must_get("e", "key", "value")
	end)

	for _, quorum in ipairs { "with", "without" } do
		world.it(("a joiner that was killed before it published its name resumes %s quorum"):format(quorum), function(w)
			w:founded "a b"
			w:list { "a", "b", "c" }
			hide_data(w)
			assert.equal(0, (w:ends("c", { "--no-exec" })))
			w:must_put("a", "key", "value") -- also syncs the commit of the addition
			w:kill "a"
			w:kill "b"
			local peer = start_without_elections(w, "a")
			peer:says "serving peer traffic"
			local joiner = start_without_elections(w, "c")
			world.wait(function() return w:has_log "c" end, 30, "the WAL of c")
			for _, process in ipairs { joiner, peer } do
				process:kill "KILL"
				process:exit()
			end
			for _, name in ipairs { "a", quorum == "with" and "b" or nil } do
				w:boot(name, { etcd = { data_dir = ("%q"):format(w.machines[name].data) } }):says "serving peer traffic"
			end
			if quorum == "with" then w:must_work "a" end
			assert.equal(0, (w:ends("c", { "--no-exec", "--timeout", "10" })))
			assert.not_matches("member_id", world.read(w.machines.c.dir .. "/state/journal.json")) -- requested no removal
			w:boot "c"
			w:must_get("c", "key", "value")
		end)
	end

	world.it("a member restarts although the only running peer is too far behind to list it", function(w)
		w:founded "a b"
		w:stop "a"
		world.succeed("cp", "-a", w.machines.a.data, w.root .. "/earlier")
		w:boot "a"
		w:list { "a", "b", "c" }
		w:machine("c").env = { ETCD_DATA_DIR = w:machine("c").data }
		local hidden = { etcd = { data_dir = "false" }, policy = { state_dir = ("%q"):format(w.root .. "/state") } }
		w:boot("c", hidden)
		w:converge "a b c"
		w:must_put("c", "key", "value")
		for _, name in ipairs { "a", "b", "c" } do w:kill(name) end
		w.machines.a.data = w.root .. "/earlier"
		start_without_elections(w, "a"):says "serving peer traffic"
		w:boot("c", hidden):says "serving peer traffic"
		assert.same({ "existing", "c=" .. w:peer "c" }, { w:env("c").ETCD_INITIAL_CLUSTER_STATE, w:env("c").ETCD_INITIAL_CLUSTER })
		w:boot "b"
		w:must_get("c", "key", "value")
	end)

	world.it("an adopted cluster returns after a reboot of all, by its state directories or its marker", function(w)
		local id = w:founded "a b"
		w:must_put("a", "key", "value")
		hide_data(w)
		local function reboot()
			for _, name in ipairs { "a", "b" } do w:kill(name) end
			w:boot_all "a b"
			world.invariant(assert.equal, id, w:converge "a b")
			for _, name in ipairs { "a", "b" } do assert.equal("existing", w:env(name).ETCD_INITIAL_CLUSTER_STATE) end
			w:must_get("b", "key", "value")
		end
		for _, name in ipairs { "a", "b" } do assert.equal(0, w:beside(name, "run"):exit()) end
		reboot()
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker")
		assert.equal(0, w:beside("a", "finish"):exit())
		for _, node in pairs(w.machines) do world.succeed("rm", "-r", node.dir .. "/state") end
		reboot()

		w:kill "b"
		world.await_match("no quorum", function() return select(2, output_of(w:beside("a", "status"))) end)
		assert.matches("what to do: 1%. no quorum", (select(2, output_of(w:beside("a", "diagnose")))))
		assert.matches("recover needs etcd.data_dir", (select(2, output_of(w:beside("a", "recover")))))
	end)
end)

describe("a neighbour's cluster", function()
	world.it("is ignored at a dead or former member's address, and named if the list has its address", function(w)
		w:founded "a b c"
		w:kill "c"
		w:machine("x", { address = w:address "c" })
		w:list({ "x" }, "x")
		w:boot "x"
		w:converge "x"
		w:list { "a", "b", { "c", state = "dead" }, "d" }
		w:boot "d"
		w:converge "a b d"
		w:list { "a", "b", "d" }
		for _, command in ipairs { "status", "diagnose", "run" } do
			local status, text = output_of(w:beside("a", command))
			assert.equal(0, status, text)
			assert.not_matches("split brain", text)
		end

		w:list({ "s", "t", "b" }, "s")
		local _, text = output_of(w:boot("s", { verb = "diagnose" }))
		assert.matches("may be a neighbour's.*take b out of this node's list", text)
		for _, advice in ipairs { "raise", "leave", "terminate" } do assert.not_matches(advice, text) end
		assert.equal(3, (w:ends("s", { "--timeout", "1" })))
		w:list({ "s" }, "s")
		assert.equal(0, (w:ends("s", { "--no-exec", "--timeout", "10" })))
		w:list({ "t", "a", "b" }, "t") -- with a majority, it is probably this node's own cluster
		assert.equal(3, (w:ends("t", { "--timeout", "0" })))
		w:list({ "t" }, "t")
		world.invariant(assert.equal, 4, (w:ends("t", { "--no-exec", "--timeout", "0" })))
		w:list({ "x", "b" }, "x")
		assert.matches("take b out of the list", (select(2, output_of(w:beside("x", "diagnose")))))
	end)
end)

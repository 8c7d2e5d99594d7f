-- A node that loses its data while its instance list names no other member, on real etcd. With OLD_BINARY, that program
-- creates the cluster and writes the state directories.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local damage = require "spec.integration.damage"
local hex = require "core.etcd".hex
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local tables = require "util.tables"
local world = require "spec.integration.world"

local OTHER_TOKEN = { token = '"other"' }

local function etcdctl(w, ...)
	return world.succeed("etcdctl", "--endpoints", w:client "a", ...)
end

local function member_ids(w)
	return (etcdctl(w, "member", "list"):gsub(",[^\n]*", ""))
end

local function start(w, name, verb, etcd)
	return verb == "run" and w:boot(name, { etcd = etcd }) or kept.keep(w, name, nil, etcd)
end

local function with_old_binary(body)
	local current = world.binary
	world.binary = os.getenv "OLD_BINARY" or current
	body()
	world.binary = current
end

local function lose_data(w)
	w:kill "c"
	world.succeed("rm", "-r", w:machine("c").data .. "/member")
end

local function remove(w, id)
	world.wait(function() return pcall(etcdctl, w, "member", "remove", hex(id)) end, 20, "c is removed")
end

local function repair(w)
	local run = w:beside("c", "repair", { "--yes" })
	return run:exit(), run:log()
end

local function advice(w, etcd)
	local run = w:beside("c", "diagnose", { etcd = etcd })
	run:exit()
	return run:stdout():match "what to do:.*"
end

local function assert_rejoins(w, old_id)
	w:await_members("a", function(list) return list.by.c and list.by.c.id ~= old_id end, 15, "c has rejoined")
	w:converge "a b c"
	w:must_get("c", "key", "value")
end

local function await_record(w)
	world.await_match("/token", function() return etcdctl(w, "get", "", "--prefix", "--keys-only") end)
end

-- The cluster began as c, x and y, which c still lists. Then a and b replaced x and y. Returns the ID of c.
-- With `successors`, the settings of their etcd, a and b are supervised.
local function outdate(w, verb, successors)
	with_old_binary(function()
		w:list({ "c", "x", "y" }, "c")
		w:list { "c", "x", "y" }
		for name in ("c x y"):gmatch "%S+" do start(w, name, name == "c" and verb or "run") end
		w:settle "c x y"
		w:kill "x"
		w:list { "a", "c", { "x", state = "dead" }, "y", desired = 3 }
		start(w, "a", successors and "supervise" or "run", successors)
		w:converge "a c y"
		w:kill "y"
		w:list { "a", "b", "c", { "y", state = "dead" }, desired = 3 }
		start(w, "b", successors and "supervise" or "run", successors)
		w:settle "a b c"
	end)
	w:must_put("a", "key", "value")
	w:must_get("c", "key", "value")
	if verb ~= "run" then
		world.await_match(w:address "b", function() return world.read(w:machine("c").data .. ".state/memory.json") end)
	end
	return w:members("a").by.c.id
end

local function found(w, verb)
	with_old_binary(function()
		if verb == "run" then w:founded "a b c" else kept.founded(w, "a b c") end
	end)
	if verb ~= "run" then await_record(w) end
	w:must_put("a", "key", "value")
	w:must_get("c", "key", "value")
	return w:members("a").by.c.id
end

busted.describe("a node whose list is outdated", function()
	world.it("rejoins under `run` after a repair, the removal of its member, and the loss of its data", function(w)
		local id = outdate(w, "run")
		w:stop "c"
		assert.equal(0, repair(w))
		w:boot "c"
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		w:stop "c"
		remove(w, id)
		w:boot "c"
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		lose_data(w)
		w:boot "c"
		assert_rejoins(w, id)
	end)

	world.it("rejoins once its damaged data is moved as advised, and joins a recovered cluster", function(w)
		local id, data = outdate(w, "supervise"), w:machine("c").data
		w:stop "c"
		world.succeed("rm", "-r", data .. "/member/wal")
		assert.equal(4, w:ends "c")
		assert.matches(("move %s/member away"):format(data), advice(w), 1, true)
		assert(os.rename(data .. "/member", w.root .. "/damaged"))
		w:boot "c"
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		for name in ("c b a"):gmatch "%S+" do w:kill(name) end
		assert.equal(0, w:ends("a", { "--yes", "--override=survivors", verb = "recover" }))
		w:boot "a"
		w:must_work "a"
		for name in ("c b"):gmatch "%S+" do
			assert.equal(0, w:ends(name, { "--rejoin", "--yes", verb = "recover" }))
			w:boot(name)
			assert.equal(0, w:beside(name, "finish"):exit())
		end
		assert_rejoins(w, id)
	end)

	world.it("rejoins under `supervise` after both kinds of repair, and the removal of its member", function(w)
		local id = outdate(w, "supervise")
		w:stop "c"
		damage.zero_page(w:machine("c").data, "key")
		kept.keep(w, "c", { keep = ("{ interval = 0.5, restart = { 0.2, 2 }, listen = '%s:2382', repair = true }")
			:format(w:address "c") })
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		remove(w, id)
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		world.wait(function() return kept.ready(w, "c") end, 20, "c is ready")
		assert.equal(0, w:beside("c", "repair", { "--yes", "--override=repair-needed" }):exit())
		assert_rejoins(w, id)
	end)

	world.it("follows `restore --cluster`, and rejoins although the newer members have another token", function(w)
		history.configure(w)
		local id = outdate(w, "supervise", OTHER_TOKEN)
		kept.settle(w, "a b c")
		local backup = history.back_up(w, "a", "before")
		local restore = w:beside("a", "restore", { backup, "--cluster", "--yes", "--timeout=25", etcd = OTHER_TOKEN })
		assert.equal(0, restore:exit(70))
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		await_record(w)
		lose_data(w)
		kept.keep(w, "c")
		assert_rejoins(w, id)
	end)

	world.it("follows `restore --cluster` without data, although its list was changed and changed back", function(w)
		history.configure(w)
		local id, memory = outdate(w, "supervise", {}), w:machine("c").data .. ".state/memory.json"
		for _, list in ipairs { { "c", "a", "b" }, { "c", "x", "y" } } do
			w:list(list, "c")
			world.wait(function()
				return tables.contains(json.decode(world.read(memory)).listed.peer_urls, w:peer(list[2]))
			end, 20, "c records its list")
		end
		kept.settle(w, "a b c")
		local backup = history.back_up(w, "a", "before")
		for name in ("c b a"):gmatch "%S+" do
			w:kill(name)
			world.succeed("rm", "-r", w:machine(name).data .. "/member")
		end
		for name in ("c b a"):gmatch "%S+" do kept.keep(w, name):says "wait: " end
		assert.equal(0, w:beside("a", "restore", { backup, "--cluster", "--yes", "--timeout=25" }):exit(70))
		assert_rejoins(w, id)
	end)

	world.it("does not join another environment that was restored from its cluster's backup", function(w)
		history.configure(w)
		outdate(w, "supervise", {})
		kept.settle(w, "a b c")
		local backup = history.back_up(w, "a", "before")
		for name in ("c b a"):gmatch "%S+" do w:kill(name) end
		w:wipe "x"
		for name in ("x n"):gmatch "%S+" do
			w:list({ "x", "n" }, name)
			assert.equal(0, w:beside(name, "restore", { backup, etcd = OTHER_TOKEN }):exit())
		end
		for name in ("x n"):gmatch "%S+" do kept.keep(w, name, nil, OTHER_TOKEN) end
		local staging = hex(w:converge "x n")
		world.await_match(staging, function()
			return world.succeed("etcdctl", "--endpoints", w:client "n", "get", "", "--prefix")
		end)
		assert.equal(0, w:beside("c", "recover", { "--rejoin", "--yes" }):exit())
		local run = kept.keep(w, "c")
		world.wait(function() return run:log():find "added member" or run:log():find "%[foreign%-cluster%]" end, 20, "c decides")
		world.invariant(assert.not_matches, "added member", run:log())
	end)

	for _, verb in ipairs { "run", "supervise" } do
		world.it(("does not join a restored copy under `%s` that has only taken a member's address"):format(verb), function(w)
			history.configure(w)
			w:founded "a b c"
			local backup = history.back_up(w, "a", "before")
			for name in ("b a"):gmatch "%S+" do w:kill(name) end
			lose_data(w)
			w:machine("s", { address = w:address "a" })
			w:list({ "s" }, "s")
			assert.equal(0, w:beside("s", "restore", { backup }):exit())
			start(w, "s", verb)
			w:converge "s"
			w:list { "b", "c", desired = 3 }
			local status, run = w:ends("c", { "--timeout=2", "--no-exec" })
			world.invariant(assert.not_matches, "added member", run:log())
			assert.equal(3, status)
		end)
	end

	world.it("stays out with another token, although it has restarted with that and a former list", function(w)
		outdate(w, "supervise")
		w:stop "c"
		start(w, "c", "supervise", OTHER_TOKEN)
		world.wait(function() return kept.ready(w, "c") end, 20, "c is ready")
		local before = member_ids(w)
		lose_data(w)
		w:boot("c", { etcd = OTHER_TOKEN }):says("`etcd.token` has changed", 5)
		world.invariant(assert.equal, before, member_ids(w))
	end)

	world.it("is repaired only if it can rejoin, and stays out once it lists other nodes", function(w)
		local id = found(w, "run")
		local before = member_ids(w)
		w:stop "c"
		for remedy, list in pairs {
			["`discover` list a running member"] = { { "c", address = w:address "z" }, "x", "y" },
			["raise the desired size"] = { "c" },
		} do
			w:list(list, "c")
			local status, log = repair(w)
			assert.same({ 4, {} }, { status, w:asides "c" })
			assert.matches(remedy, log, 1, true)
		end

		w:list({ "c", "x", "y" }, "c")
		w:boot "c"
		w:must_work "c"
		lose_data(w)
		w:boot("c"):says("discovery finds none of its working members", 5)
		world.invariant(assert.equal, before, member_ids(w))
		w:list({ "a", "c", "y" }, "c")
		assert_rejoins(w, id)
	end)
end)

busted.describe("an emptied node that lists only itself", function()
	for _, verb in ipairs { "run", "supervise" } do
		world.it(("leaves a cluster under `%s` alone if it has another token, and can bootstrap its own"):format(verb), function(w)
			found(w, verb)
			local before, state = member_ids(w), w:machine("c").data .. ".state"
			lose_data(w)
			local run = w:boot("c", { "--timeout=2", etcd = OTHER_TOKEN, policy = { discover = "function() return nil, 'down' end" } })
			assert.equal(3, run:exit())
			world.invariant(assert.equal, before, member_ids(w))
			w:list({ "c" }, "c")
			run = start(w, "c", verb, OTHER_TOKEN)
			run:says("move the state directory " .. state .. " away", 5)
			assert.not_matches("rejoin", run:log())
			local steps = advice(w, OTHER_TOKEN)
			assert.matches(state, steps, 1, true)
			assert.not_matches("cannot listen", steps)
			w:stop "c"
			assert(os.rename(state, state .. ".old"))
			start(w, "c", verb, OTHER_TOKEN)
			assert.not_equal(w:members("a").cluster_id, w:converge "c")
			world.invariant(assert.equal, before, member_ids(w))
		end)
	end

	world.it("leaves its cluster alone if the token was changed or removed before the data was lost", function(w)
		found(w, "run")
		local before = member_ids(w)
		for name in ("c b a"):gmatch "%S+" do w:kill(name) end
		w:list({ "c" }, "c")
		start(w, "c", "supervise", OTHER_TOKEN):says("starting etcd", 20)
		w:boot_all "a b"
		w:converge "a b c"
		await_record(w) -- c is the only supervisor, so this is its new token
		lose_data(w)
		for _, etcd in ipairs { OTHER_TOKEN, { token = false } } do
			w:boot("c", { etcd = etcd }):says("move the state directory", 5)
			w:stop "c"
			world.invariant(assert.equal, before, member_ids(w))
		end
	end)

	world.it("rejoins with the same token, with another after a repair, and with authentication", function(w)
		found(w, "supervise")
		w:list({ "c", desired = 3 }, "c")
		local id = w:members("a").by.c.id
		lose_data(w)
		w:boot "c"
		assert_rejoins(w, id)

		id = w:members("a").by.c.id
		w:stop "c"
		w.etcd.token = OTHER_TOKEN.token
		assert.equal(0, repair(w))
		w:boot "c"
		assert_rejoins(w, id)

		etcdctl(w, "user", "add", "root:secret")
		etcdctl(w, "auth", "enable")
		world.write(w.root .. "/password", "secret")
		w.etcd = { token = OTHER_TOKEN.token, user = '"root"', password_file = ("%q"):format(w.root .. "/password") }
		lose_data(w)
		w:boot("c", { etcd = { token = '"third"' } }):says("move the state directory", 5)
		w:stop "c"
		w:boot("c"):says("added member", 15)
		assert.equal(0, w:beside("c", "finish"):exit())
	end)

	world.it("rejoins a cluster that was restored with a new token", function(w)
		found(w, "supervise")
		etcdctl(w, "snapshot", "save", w.root .. "/snapshot.db")
		for name in ("a b c"):gmatch "%S+" do w:kill(name) end
		w.etcd.token = OTHER_TOKEN.token
		for name in ("a b c"):gmatch "%S+" do
			assert.equal(0, w:ends(name, { w.root .. "/snapshot.db", "--aside", "--yes", verb = "restore" }))
		end
		w:boot_all "a b c"
		w:settle "a b c"
		local id = w:members("a").by.c.id
		lose_data(w)
		w:list({ "c", desired = 3 }, "c")
		w:boot "c"
		assert_rejoins(w, id)
	end)

	world.it("rejoins a cluster whose coordinator has joined without a token", function(w)
		w:list({ "c" }, "c")
		w:list { "a", "b", "c" }
		w:boot "c"
		w:must_put("c", "key", "value")
		for _, name in ipairs { "a", "b" } do kept.keep(w, name, nil, { token = false }) end
		w:settle "a b c"
		await_record(w)
		w:kill "c"
		w:boot "c" -- a restart records the members
		w:converge "a b c"
		local id = w:members("a").by.c.id
		lose_data(w)
		w:list({ "c", desired = 3 }, "c")
		w:boot "c"
		assert_rejoins(w, id)
	end)
end)

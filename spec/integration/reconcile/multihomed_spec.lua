-- Members on instances with several addresses, on real etcd. Each cluster is bootstrapped at its machines' own
-- addresses, and the provider then prefers a second one.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local world = require "spec.integration.world"

local function second(w, name)
	return w:address(name .. "-second")
end

local function prefer_second(w, names, ...)
	local entries = { ... }
	for name in names:gmatch "%S+" do
		table.insert(entries, { name, address = second(w, name), others = { w:address(name) } })
	end
	w:list(entries)
end

local function assert_unmoved(w, name)
	local env = w:env(name)
	assert.same({ w:peer(name), w:client(name) }, { env.ETCD_INITIAL_ADVERTISE_PEER_URLS, env.ETCD_ADVERTISE_CLIENT_URLS })
	assert.same({ w:peer(name), w:client(name) }, { env.ETCD_LISTEN_PEER_URLS, env.ETCD_LISTEN_CLIENT_URLS })
end

local function succeed(w, name, command, options)
	local run = w:beside(name, command, options)
	assert.equal(0, run:exit(60), run:log())
	return run:stdout()
end

local function own_state_dirs(w)
	w.policy.state_dir = function(machine) return ("%q"):format(machine.dir .. "/state") end
end

local function lose_state(w, name)
	world.succeed("rm", "-r", w:machine(name).dir .. "/state")
end

busted.describe("a member on an instance with several addresses", function()
	world.it("keeps its address through a restart, a full stop, a lost state directory and a lost disk", function(w)
		own_state_dirs(w)
		local id = w:founded "a b c"
		prefer_second(w, "a b c")
		w:stop "a"
		w:boot "a"
		w:converge("a b c", 30)
		assert_unmoved(w, "a")
		succeed(w, "a", "finish", { "--gate" })

		for name in ("a b c"):gmatch "%S+" do w:stop(name) end
		lose_state(w, "b")
		w:boot "b"
		world.wait(function() return w:exists("b", "state") end, 30, "b is configured")
		w:boot_all "a c"
		w:converge("a b c", 30)

		w:stop "c"
		lose_state(w, "c")
		w:wipe "c"
		w:boot "c"
		assert.equal(id, w:converge "a b c")
		for name in ("a b c"):gmatch "%S+" do assert_unmoved(w, name) end
	end)

	world.it("is found there by a new node and by a host outside the list, also under its own name", function(w)
		w:list { "a" }
		w:boot("a", { etcd = { name = '"first"' } })
		w:must_put("a", "key", "value")
		prefer_second(w, "a")
		assert.equal(w:client "a" .. "\n", succeed(w, "outside", "endpoints",
			{ policy = { discover = ("static { file = %q }"):format(w:machine("a").list) } }))

		prefer_second(w, "a", { "b", others = { second(w, "b") } })
		w:boot "b"
		succeed(w, "b", "finish")
		w:must_get("b", "key", "value")
	end)

	world.it("follows the policy to another address, and leaves an address that its instance has lost", function(w)
		w:founded "a b c"
		prefer_second(w, "a b c")
		w:stop "a"
		w:boot("a", { etcd = { address = ('"%s/32"'):format(second(w, "a")) } })
		w:must_work "a-second"

		w:stop "b"
		w:list { { "a", address = second(w, "a"), others = { w:address "a" } }, { "b", address = second(w, "b") },
			{ "c", address = second(w, "c"), others = { w:address "b", w:address "c" } } }
		w:boot "b"
		w:must_put("b-second", "key", "value")
		w:stop "c"
		w:boot "c"
		w:must_get("c", "key", "value")
		assert_unmoved(w, "c")
	end)

	world.it("follows an edited option of a cloud provider at a restart, and returns when that is undone", function(w)
		w:founded "a b c"
		local function restart(address, other)
			w:list { { "a", address = address, others = other and { other } }, "b", "c", lag = 15 }
			w:stop "a"
			w:boot("a", { prelude = ("-- network: %s\n"):format(not other and address) })
		end
		for _ = 1, 2 do
			restart(second(w, "a"), w:address "a")
			w:must_put("a", "key", "value")
			assert_unmoved(w, "a")
			restart(second(w, "a"))
			w:must_put("a-second", "key", "value")
			-- On loopback, a node does not count an unlisted address as its own, so it has updated its peer URL.
			world.succeed("etcdctl", "--endpoints", w:client "b", "member", "update",
				world.succeed("etcdctl", "--endpoints", w:client "b", "member", "list"):match "(%x+), started, a,",
				"--peer-urls", w:peer "a")
		end
	end)

	world.it("finds its address in the marker if its data is hidden and its state is lost", function(w)
		own_state_dirs(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		w:founded "a"
		succeed(w, "a", "finish")
		w:stop "a"
		lose_state(w, "a")
		w:wipe "a" -- or the node would find the directory in which it last ran
		prefer_second(w, "a")
		succeed(w, "a", "run", { "--no-exec", etcd = { data_dir = "false" }, policy = { found = '"refused"' } })
		assert_unmoved(w, "a")
	end)

	for _, automatic in ipairs { false, true } do
		world.it(("keeps its address through %s restore"):format(automatic and "an automatic" or "a manual"), function(w)
			w.policy.backup = ("{ to = directory { path = %q }, restore = %s }"):format(w.root .. "/store", automatic and '"auto"' or nil)
			w:founded "a b"
			w:must_put("a", "key", "value")
			succeed(w, "a", "backup")
			w:kill "a"
			w:kill "b"
			w:wipe "b"
			prefer_second(w, "a b")
			if automatic then
				w:wipe "a"
			else
				succeed(w, "a", "restore", { "latest", "--aside" })
				succeed(w, "b", "restore", { "latest" })
			end
			w:boot_all "a b"
			w:converge("a b", 90)
			w:must_get("b", "key", "value")
			assert_unmoved(w, "a")
			assert_unmoved(w, "b")
		end)
	end
end)

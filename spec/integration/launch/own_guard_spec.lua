-- What the start guard and the fence expect of each etcd version.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local datadir = require "etcd.storage.datadir"
local fence = require "etcd.storage.fence"
local fs = require "core.fs"
local world = require "spec.integration.world"

for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
	world.it(("etcd %s without peers starts only on a WAL, and never behind the fence"):format(version), function(w)
		local binary, missing = cluster.binary(version)
		if not binary then busted.pending(missing) end
		w.policy.exec = ("{ %q }"):format(binary)
		w:founded "a b c"
		w:must_put("c", "key", "value")
		w:kill "c"
		local place, env, argv = datadir.at(w.machines.c.data), w:env "c", { "env" }
		env.ETCD_INITIAL_CLUSTER_STATE, env.ETCD_INITIAL_CLUSTER = "existing", "c=" .. w:peer "c" .. "/no-data"
		for key, value in pairs(env) do table.insert(argv, key .. "=" .. value) end
		table.insert(argv, binary)
		local function exits_with(text)
			local etcd = w:process("c", argv)
			assert.not_equal(0, etcd:exit())
			assert.matches(text, etcd:log())
		end

		assert(fence.create(place, "replaced"))
		exits_with "invalid datadir"
		assert.equal(0, (w:ends("c", { "--no-exec" }))) -- a permitted start removes the fence
		local etcd = w:process("c", argv)
		w:must_get("c", "key", "value")
		etcd:kill "KILL"
		etcd:exit()

		world.succeed("rm", "-r", place.path .. "/member")
		assert(fence.create(place, "not mounted"))
		exits_with "proxy"
		assert.same({ "proxy" }, fs.list(place.path))
		assert(fence.remove(place))
		exits_with "error setting up initial cluster"
		assert.same({}, fs.list(place.path))
		table.insert(argv, #argv, "ETCD_INITIAL_CLUSTER=c=" .. w:peer "c") -- as a job of 0.7.0 does
		for _ = 1, 2 do exits_with "cannot fetch cluster info" end
		local left = datadir.read(place)
		assert.same({ "empty" }, { left.state, left.interrupted })
		w:boot "c"
		w:must_get("c", "key", "value")
	end)
end

-- The unit from systemd-unit under a real systemd, in set-ups in which it does not see what etcd sees.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

-- The data is on a volume at $NODE/volume, which `mounted` shows at the data directory to one command.
local SCRIPTS = {
	mount = 'mountpoint -q "$ETCD_DATA_DIR" || mount --bind "$NODE/volume" "$ETCD_DATA_DIR"; exec "$@"',
	mounted = [[exec unshare -m sh -ec 'mount --bind "$NODE/volume" "$ETCD_DATA_DIR"; exec "$@"' - "$@"]],
}

-- With `fstab`, the volume is mounted at each boot. With `rerun`, the unit never sees it.
local SETUPS = {
	["a mounted volume"] = { fstab = true },
	["a drop-in that mounts"] = { drop_in = "ExecStartPre=$NODE/mount true" },
	["a drop-in that mounts, and replaces all commands"] = {
		drop_in = "ExecStartPre=\nExecStartPre=$NODE/mount true\nExecStart=\nExecStart=/usr/bin/env $ETCD" },
	["a drop-in with a private mount"] = { drop_in = "ExecStart=\nExecStart=$NODE/mounted $ETCD" },
	["a wrapper that mounts"] = { exec = "mount" },
	["a container"] = { exec = "mounted", rerun = true },
	["a user who cannot read the data"] = { fstab = true, drop_in = "User=nobody\nExecStart=\nExecStart=+$ETCD" },
}

-- Returns a node with its own systemd. `run` and the other commands always see the volume.
local function new_node(w, name, setup)
	local machine = w:machine(name)
	local dir, etcd = machine.dir, world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
	machine.data = dir .. [[/it's a "100%n" ${HOME} ; `id` \ [a]*]]
	for _, path in ipairs { machine.data, dir .. "/volume", dir .. "/units/etcd.service.d" } do
		assert(fs.mkdir(path, { mode = "0700" }))
	end
	local function save(path, text)
		assert(fs.write(dir .. "/" .. path, (text:gsub("%$([%u_]+)", { NODE = dir, ETCD = etcd })), { mode = "0755" }))
	end
	for script, text in pairs(SCRIPTS) do save(script, "#!/bin/sh -e\n" .. text .. "\n") end
	local enter, variable = systemd.boot(w, name, etcd), "ETCD_DATA_DIR=" .. machine.data
	local policy = { finish = "true", output = ('{ [%q] = "systemd-unit" }'):format(dir .. "/units/etcd.service"),
		exec = setup.exec and ("{ %q, %q }"):format(dir .. "/" .. setup.exec, etcd) }
	local node = { volume = dir .. "/volume" }
	function node.command(status, command, ...)
		local run = w:beside(name, command, { policy = policy, wrap = { "env", variable, dir .. "/mounted" }, ... })
		assert.equal(status, run:exit(60), run:log())
		return run:log()
	end
	function node.stop()
		enter("systemctl", "stop", "etcd")
		enter("umount", machine.data)
		if setup.fstab then assert.equal(0, enter("env", variable, dir .. "/mount", "true").status) end
		world.write(dir .. "/log", "")
	end
	function node.start(expected)
		assert.equal(0, enter("systemctl", "start", "--no-block", "etcd").status)
		if expected then world.await_match(expected, function() return world.read(dir .. "/log") end) end
	end
	function node.reboot(expected, settings)
		node.stop()
		save("units/etcd.service.d/test.conf",
			("[Service]\nStandardError=append:$NODE/log\nRestart=no\n%s\n%s\n"):format(setup.drop_in or "", settings or ""))
		assert.equal(0, enter("systemctl", "daemon-reload").status)
		node.start(expected)
	end
	function node.join()
		local log = node.command(0, "run", "--no-exec")
		node.reboot("invalid value", "Environment=ETCD_SNAPSHOT_COUNT=many")
		node.reboot()
		node.command(0, "finish")
		w:must_get(name, "key", "value")
		return log
	end
	return node
end

describe("a generated unit", function()
	for name, setup in pairs(SETUPS) do
		world.it("starts a new node and intact data, but no lost disk, with " .. name, function(w)
			w:founded "a b"
			w:must_put("a", "key", "value")
			w:list { "a", "b", "c" }
			local node = new_node(w, "c", setup)
			assert.equal(setup.exec ~= nil, node.join():find "unguarded" ~= nil)
			if setup.rerun then node.command(0, "run", "--no-exec") end
			node.reboot()
			w:converge "a b c"

			node.stop()
			world.succeed("rm", "-r", node.volume .. "/member")
			node.start "cannot fetch cluster info"
			node.reboot "cannot fetch cluster info"
			world.invariant(assert.is_nil, (fs.stat(node.volume .. "/member/wal")))
			assert.equal(setup.exec ~= nil or (setup.drop_in or ""):find "ExecStart=" ~= nil, node.join():find "unguarded" ~= nil)
			w:stop "c" -- removes its cgroup
		end)
	end

	world.it("waits for a late mount before its first start", function(w)
		w:list { "a" }
		local setup = {}
		local node = new_node(w, "a", setup)
		node.command(0, "run", "--no-exec")
		node.reboot "never seen.*proxy.*never seen"
		world.invariant(assert.is_nil, (fs.stat(w.machines.a.data .. "/member")))
		world.succeed("rm", "-r", node.volume .. "/member") -- as if `run` had been called before the mount
		setup.fstab = true
		node.reboot()
		w:must_put("a", "key", "value")
		w:stop "a"
	end)

	world.it("leaves a lost disk as evidence against an empty cluster", function(w)
		w:list { "a" }
		local node = new_node(w, "a", { fstab = true })
		node.command(0, "run", "--no-exec")
		node.reboot()
		w:must_put("a", "key", "value")
		node.stop()
		world.succeed("rm", "-r", node.volume .. "/member")
		node.start "cannot fetch cluster info"
		assert.matches("previous%-cluster", node.command(4, "run", "--no-exec", "--timeout", "1"))
		w:stop "a"
	end)

	world.it("does not start a replaced cluster's data once `run` has refused, even without a reload", function(w)
		w:founded "a b"
		w:must_put("a", "key", "value")
		w:list { "a", "b", "c" }
		local node = new_node(w, "c", SETUPS["a container"])
		node.join()
		node.stop()
		w:kill "b"
		w:kill "a"
		local recover = w:boot("a", { verb = "recover", "--yes", "--override", "survivors",
			policy = { output = ('{ [%q] = "upstart" }'):format(w.root .. "/etcd.conf") } })
		assert.equal(0, recover:exit(), recover:log())
		assert.matches("other nodes' generated jobs start etcd without `run`.*%-%-rejoin", recover:log())
		w:boot "a"
		w:converge "a"

		node.command(4, "run", "--no-exec")
		node.start "member and proxy"
		assert.matches("now run `etcd%-bootstrap run", node.command(0, "recover", "--rejoin", "--yes"))
		assert.is_nil((fs.stat(node.volume .. "/proxy")))
		node.join()
		w:stop "c"
	end)
end)

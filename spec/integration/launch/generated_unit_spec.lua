-- How a node with a generated unit joins and rejoins, under a real systemd. guard_table_spec.lua has the other events.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local job_node = require "spec.integration.launch.job_node"
local world = require "spec.integration.world"

local SETUPS = {
	["a mounted volume"] = {},
	["a drop-in that mounts"] = { mounts = true, drop_in = "ExecStartPre=$NODE/attach true" },
	["a drop-in that mounts, and replaces all commands"] = { mounts = true,
		drop_in = "ExecStartPre=\nExecStartPre=$NODE/attach true\nExecStart=\nExecStart=$ETCD --logger=zap" },
	["a drop-in with a private mount"] = { mounts = true, drop_in = "ExecStart=\nExecStart=$NODE/private $ETCD --logger=zap" },
	["a wrapper that mounts"] = { mounts = true, exec = "$NODE/attach $ETCD" },
	["a container"] = { mounts = true, exec = "$NODE/private $ETCD", rerun = true },
	["a user who cannot read the data"] = { drop_in = "User=nobody\nExecStart=\nExecStart=+$ETCD --logger=zap" },
}

local OWN_PEERS = "$NODE/container --env-file $NODE/output $ETCD"

-- Each command runs on another mount, and creates the data directory `etcd` there or on the volume.
local WITHIN = "cd $NODE/volume; mkdir -m 0700 v3; ln -s v3 etcd"
local OUT = "mkdir -m 0700 $NODE/v3; ln -s $NODE/v3 $NODE/volume/etcd"
local LINKS = {
	["to the volume"] = { "ln -s $POINT etcd" },
	["from `member` to the volume"] = { "mkdir -m 0700 etcd; ln -s $POINT etcd/member" },
	["within the volume"] = { WITHIN, on_volume = true },
	["within the volume, and a drop-in that clears EnvironmentFile="] = { WITHIN, on_volume = true, drop_in = "EnvironmentFile=" },
	["that a drop-in creates at each start"] = { WITHIN, on_volume = true,
		drop_in = "ExecStartPre=ln -sfn v3 $NODE/volume/etcd\nExecStopPost=rm -f $NODE/volume/etcd" },
	["that alone is lost, and --env-file"] = { WITHIN, on_volume = true, lost = "etcd", exec = OWN_PEERS, output = "docker" },
	["out of the volume"] = { OUT, on_volume = true },
	["out of the volume, and --env-file"] = { OUT, on_volume = true, exec = OWN_PEERS, output = "docker" },
	["out of a volume that a wrapper mounts"] = { OUT, on_volume = true, mounts = true, exec = "$NODE/attach-if-empty $ETCD" },
	["out of a volume that a drop-in mounts, and --env-file"] = { OUT, on_volume = true, mounts = true, early = true,
		drop_in = "ExecStartPre=$NODE/attach-if-empty true", exec = OWN_PEERS, output = "docker" },
}

-- In each, etcd would get its peers.
local SKIPPED_MOUNTS = {
	["--env-file"] = { exec = OWN_PEERS, output = "docker" },
	["--env-file, and a WAL volume"] = { exec = OWN_PEERS, output = "docker", volume = "wal" },
	["--env-file, and a link out of the volume"] = { OUT, exec = OWN_PEERS, output = "docker" },
	["a read-only /etc"] = { read_only = true },
	["a read-only /etc, and a link out of the volume"] = { OUT, read_only = true },
}

-- In each, the fence keeps a drop-in that `run` has not seen from mounting the volume.
local FENCED_MOUNTS = {
	["the first start on a volume above the data directory"] = { volume = "above" },
	["a reboot with a volume in /etc/fstab"] = { fstab = true, started = true },
	["a reboot with --env-file"] = { exec = OWN_PEERS, output = "docker", started = true },
}

-- The first attempt fails on an invalid setting. Returns the log of `run`.
local function join(node)
	local log = node:command(0, "run", "--no-exec")
	node:load "Environment=ETCD_SNAPSHOT_COUNT=many"
	assert.equal("down", node:reboot())
	assert.matches("invalid value", node:log())
	node:load()
	assert.equal("created", node:reboot())
	node:command(0, "finish")
	node.world:must_get(node.name, "key", "value")
	return log
end

local function lose_disk(node)
	node:power_off()
	world.succeed("rm", "-r", node.volume .. "/member")
end

local function third_node(w, setup)
	w:founded "a b"
	w:must_put("a", "key", "value")
	w:list { "a", "b", "c" }
	return job_node.new(w, "c", setup)
end

local function only_node(w, setup)
	w:list { "a" }
	local node = job_node.new(w, "a", setup or {})
	node:command(0, "run", "--no-exec")
	node:load()
	return node
end

describe("a generated unit", function()
	for name, setup in pairs(SETUPS) do
		world.it("joins, and joins again after a lost disk, with " .. name, function(w)
			local node = third_node(w, setup)
			assert.equal(setup.exec ~= nil, join(node):find "unguarded" ~= nil)
			if setup.rerun then node:command(0, "run", "--no-exec") end
			node:load()
			assert.equal("opened", node:reboot())
			w:converge "a b c"

			lose_disk(node)
			for _ = 1, 2 do world.invariant(assert.equal, "down", node:reboot()) end
			assert.same({}, fs.list(node.volume))
			assert.equal(setup.exec ~= nil or (setup.drop_in or ""):find "ExecStart=" ~= nil, join(node):find "unguarded" ~= nil)
			w:stop "c" -- removes its cgroup
		end)
	end

	world.it("keeps the old member's unit off a new claim if /etc is read-only", function(w)
		w:list { "a", "b", "c" }
		local node = job_node.new(w, "c", { read_only = true, mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true" })
		w:boot_all "a b"
		node:command(0, "run", "--no-exec")
		node:load()
		node:reboot()
		w:settle "a b c"
		w:must_put("a", "key", "value")
		lose_disk(node)
		local old = world.read(node.job)
		node:command(0, "run", "--no-exec")
		world.write(node.job, old)
		world.invariant(assert.equal, "down", node:reboot())
		join(node)
		w:stop "c"
	end)

	world.it("does not run a command with its own peers before a volume in /etc/fstab is mounted", function(w)
		local node = only_node(w, { fstab = true, exec = OWN_PEERS, output = "docker" })
		assert.equal("created", node:reboot())
		node:power_off()
		node:save("container", node:expand "#!/bin/sh\ntouch $NODE/started; exit 1")
		assert.equal("down", node:start())
		assert.is_nil((fs.stat(node.dir .. "/started")))
		w:stop "a"
	end)

	world.it("makes its first start on a volume that covers the claim", function(w)
		local node = only_node(w)
		world.invariant(assert.equal, "down", node:start())
		assert.matches("found no WAL.*proxy", node:log())
		lose_disk(node) -- as if `run` had been called before the mount
		assert.equal("created", node:reboot())
		w:must_put("a", "key", "value")
		w:stop "a"
	end)

	for name, setting in pairs { keeps = "", clears = "EnvironmentFile=" } do
		world.it(("makes its first start if a drop-in mounts over the claim, and %s EnvironmentFile="):format(name), function(w)
			local node = only_node(w, { mounts = true, early = true, drop_in = "ExecStartPre=$NODE/attach true\n" .. setting })
			assert(os.rename(node.volume .. "/member", node.point .. "/member"))
			assert.equal("created", node:start())
			w:stop "a"
		end)
	end

	world.it("keeps the fence while its record is empty, as it is when ExecStartPost= rewrites it", function(w)
		local node = only_node(w, { volume = "wal", exec = OWN_PEERS, output = "docker" })
		assert.equal("created", node:reboot())
		w:must_put("a", "key", "value")
		node:power_off()
		node:load "ExecStartPre=/bin/sh -c 'truncate -s 0 /etc/etcd-start-guard/*'"
		world.invariant(assert.equal, "down", node:start())
		assert.matches("member and proxy", node:log())
		w:stop "a"
	end)

	for name, link in pairs(LINKS) do
		world.it("starts only on its volume, with a link " .. name, function(w)
			w:list { "a" }
			local node = job_node.new(w, "a", link)
			local other = node.point .. " with a longer path"
			node:must("sh", "-ec", 'mkdir "$0"; mount --bind "$0" "$0"; cd "$0"; ' .. node:expand(link[1]), other)
			w.machines.a.data = (link.on_volume and node.point or other) .. "/etcd"
			node:command(0, "run", "--no-exec")
			node:load()
			if not link.mounts then world.invariant(assert.equal, "down", node:start()) end
			assert.same({}, fs.list(node.point))
			assert.equal("created", node:reboot())
			w:must_put("a", "key", "value")
			assert.equal("opened", node:reboot())
			node:power_off()
			world.succeed("find", node.volume, "-mindepth", "1", "-name", link.lost or "*", "-delete")
			world.invariant(assert.equal, "down", node:reboot())
			w:stop "a"
		end)
	end

	for name, setup in pairs(SKIPPED_MOUNTS) do
		world.it("stays down if a drop-in has skipped its mount, with " .. name, function(w)
			w:list { "a" }
			setup.mounts, setup.early, setup.drop_in = true, true, "ExecStartPre=$NODE/attach-if-empty true"
			local node = job_node.new(w, "a", setup)
			if setup[1] then
				node:must("sh", "-ec", node:expand(setup[1]))
				w.machines.a.data = node.point .. "/etcd"
			end
			node:command(0, "run", "--no-exec")
			node:load()
			for _, result in ipairs { "created", "opened" } do
				node:power_off()
				world.write(node.point .. "/stray", "")
				world.invariant(assert.equal, "down", node:start())
				assert(fs.remove(node.point .. "/stray"))
				assert.equal(result, node:reboot())
				w:must_put("a", "key", "value")
			end
			w:stop "a"
		end)
	end

	for name, setup in pairs(FENCED_MOUNTS) do
		world.it("names the fence and the remedy in the journal if a later drop-in cannot mount, at " .. name, function(w)
			setup.mounts, setup.drop_in = true, "ExecStartPre=$NODE/attach-if-empty true"
			local node = only_node(w, setup)
			if setup.started then
				node:must(node.dir .. "/attach", "true")
				assert.equal("created", node:start())
				w:must_put("a", "key", "value")
			end
			node:must("systemctl", "start", "systemd-journald")
			node:load "StandardError=journal"
			assert.equal("down", node:reboot())
			local line = world.wait(function()
				return node:must("journalctl", "-o", "cat"):match "[^\n]*created the fence[^\n]*"
			end, 10, "the journal names the fence")
			assert.matches(w.machines.a.data .. "/proxy", line, 1, true)
			assert.matches("mount it, repeat etcd-bootstrap run --no-exec, and reload", line, 1, true)

			node:command(0, "run", "--no-exec") -- sees the volume
			node:load()
			assert.equal(setup.started and "opened" or "created", node:reboot())
			if not setup.started then w:must_put("a", "key", "value") end
			assert.equal("opened", node:reboot())
			w:must_get("a", "key", "value")
			w:stop "a"
		end)
	end

	world.it("is guarded with a PATH that lacks the guard's programs, and passes that PATH on", function(w)
		local node = only_node(w, { mounts = true, early = true,
			drop_in = "Environment=PATH=/opt/etcd\nExecStartPre=env PATH=/usr/bin:/bin $NODE/attach-if-empty true" })
		assert.equal("created", node:reboot())
		w:must_put("a", "key", "value")
		assert.equal("opened", node:reboot())
		node:must("sh", "-c", "grep -qzx PATH=/opt/etcd /proc/$(systemctl show --value -p MainPID etcd)/environ")
		lose_disk(node)
		world.invariant(assert.equal, "down", node:reboot())
		w:stop "a"
	end)

	world.it("leaves no claim behind a linked WAL directory, which etcd replaces", function(w)
		w:list { "a" }
		local node = job_node.new(w, "a", { volume = "wal" })
		w.machines.a.wal = node.dir .. "/link"
		world.succeed("ln", "-s", node.point, w.machines.a.wal)
		local log = node:command(0, "run", "--no-exec")
		node:load()
		assert.equal("created", node:reboot())
		w:must_put("a", "key", "value")
		world.invariant(assert.same, {}, fs.list(node.volume))
		assert.matches("the WAL will not be in " .. node.point, log, 1, true)
		assert.equal("opened", node:reboot())
		w:stop "a"
	end)

	world.it("leaves a lost disk as evidence against an empty cluster", function(w)
		local node = only_node(w)
		node:reboot()
		w:must_put("a", "key", "value")
		lose_disk(node)
		assert.equal("down", node:reboot())
		assert.matches("previous%-cluster", node:command(4, "run", "--no-exec", "--timeout", "1"))
		w:stop "a"
	end)

	world.it("does not start a replaced cluster's data once `run` has refused, even without a reload", function(w)
		local node = third_node(w, SETUPS["a container"])
		join(node)
		node:power_off()
		w:kill "b"
		w:kill "a"
		local recover = w:boot("a", { verb = "recover", "--yes", "--override", "survivors",
			policy = { output = ('{ [%q] = "upstart" }'):format(w.root .. "/etcd.conf") } })
		assert.equal(0, recover:exit(), recover:log())
		assert.matches("other nodes' generated jobs start etcd without `run`.*%-%-rejoin", recover:log())
		w:boot "a"
		w:converge "a"

		node:command(4, "run", "--no-exec")
		assert.equal("down", node:start())
		assert.matches("member and proxy", node:log())
		assert.matches("now run `etcd%-bootstrap run", node:command(0, "recover", "--rejoin", "--yes"))
		assert.is_nil((fs.stat(node.volume .. "/proxy")))
		join(node)
		w:stop "c"
	end)
end)

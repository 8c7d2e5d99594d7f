-- The Ansible role and the place of a node's data. Each test has one host, so no peer can bring the data back.
-- Invariant: neither a play nor a reboot creates an empty cluster because the data was moved or is not mounted.
-- SPDX-License-Identifier: MIT
local ansible = require "spec.integration.lifecycle.ansible"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local HOSTS = { "etcd1" }
local MOVE = manual.block("guides/ansible.md", "realpath /var/lib/etcd")
-- The unit gives the bare mount point to etcd, so permissions do not keep a node from starting without the volume.
local MOUNT = "mkdir -p /srv/disk /var/lib/etcd; mount --bind /srv/disk /var/lib/etcd\n"
local STOP = "systemctl stop etcd-bootstrap\n"

local function create(control, script)
	control:launch "etcd1"
	control.node.etcd1:run(script or "")
	control:inventory(HOSTS)
	control:play()
	control:verify(HOSTS)
	return control.node.etcd1
end

local function reboot(control)
	control.node.etcd1:shut_down()
	control:power_on "etcd1"
end

-- Plays with and without the variable after a reboot has unmounted the volume, and then mounts it.
local function miss_volume(control, reason)
	local node = control.node.etcd1
	reboot(control)
	node:run "etcd-bootstrap pause; etcd-bootstrap resume"
	control:play("-e etcd_bootstrap_timeout=1", 2)
	control:refused("-e etcd_bootstrap_data_dir=/var/lib/etcd", "from /var/lib/etcd/data to /var/lib/etcd")
	world.invariant(assert.not_matches, "ready to serve client requests", node:journal())
	assert.matches(reason, node:journal())
	node:run(MOUNT .. "systemctl start etcd-bootstrap")
	control:verify(HOSTS)
end

describe("the Ansible role", function()
	ansible.it("keeps moved data through a reboot, a forgotten variable and a wrong one, in any order", function(control)
		local node = create(control)
		node:run(MOVE)
		local events = {
			function() reboot(control) end,
			function() control:play() end,
			function()
				control:refused("-e etcd_bootstrap_data_dir=/srv/ectd", "from /srv/etcd to /srv/ectd")
				node:run "systemctl start etcd-bootstrap"
			end,
		}
		while events[1] do
			node:run(STOP)
			table.remove(events, math.random(#events))()
			node:run "etcd-bootstrap finish"
			control:verify(HOSTS)
		end
		control:play "-e etcd_bootstrap_data_dir=/srv/etcd"
		assert.matches("ETCD_DATA_DIR=/srv/etcd\0", node:run "cat /proc/$(pidof etcd)/environ", 1, true)

		node:run((MOVE:gsub("/srv/etcd", "/srv/second")))
		control:play "-e etcd_bootstrap_data_dir=/srv/second"
		node:run "rm -r /srv/etcd"
		reboot(control)
		node:run "etcd-bootstrap finish"
		control:verify(HOSTS)
	end)

	ansible.it("waits for a volume that is not in /etc/fstab", function(control)
		control.vars.etcd_bootstrap_data_dir = "/var/lib/etcd/data"
		local node = create(control, MOUNT)
		node:run "rm /var/lib/etcd-bootstrap/verified.sha256" -- as after an interrupted first play
		world.succeed("rm", control.dir .. "/pki/production.created") -- as on a colleague's machine
		miss_volume(control, "/var/lib/etcd held etcd's data at the last start and is not mounted")
	end)

	ansible.it("gives etcd its data directory, but not the target of a link that etcd has made", function(control)
		control.vars.etcd_bootstrap_data_dir = "/srv/link/etcd"
		local node = create(control, "mkdir /srv/private; install -d -o 379 /srv/own; ln -s own /srv/link")
		for _, script in ipairs {
			"rm -r /srv/own/etcd; runuser -u etcd -- ln -s /srv/private /srv/own/etcd",
			"rm /srv/link; mkdir /srv/link; ln -s /srv/own/etcd /srv/link/etcd",
		} do
			node:run(STOP .. script .. "\nsystemctl start --no-block etcd-bootstrap")
			world.await_match("^[1-9]", function() return node:run "systemctl show -P MainPID etcd-bootstrap" end)
			world.invariant(assert.equal, "root\n", node:run "stat -c %U /srv/private")
		end
	end)

	ansible.it("keeps a state directory beside the data, even while its volume is not mounted", function(control)
		control.vars.etcd_bootstrap_data_dir = "/var/lib/etcd/data"
		local node = create(control, MOUNT .. "install -d -o 379 -m 0700 /var/lib/etcd/data.state")
		miss_volume(control, "/var/lib/etcd/data and its state are missing; mount their volume%. If it is lost")
		node:run "test -e /var/lib/etcd/data.state/memory.json -a ! -e /var/lib/etcd.state/memory.json"

		node:run((MOVE:gsub("/var/lib/etcd%)", "/var/lib/etcd/data)"):gsub("/srv/etcd", "/var/lib/etcd/moved")))
		node:run "cmp /var/lib/etcd/data.state/memory.json /var/lib/etcd.state/memory.json"
		control:play "-e etcd_bootstrap_data_dir=/var/lib/etcd/moved"
		assert.matches('state_dir = "/var/lib/etcd.state"', node:run "cat /etc/etcd-bootstrap.lua", 1, true)
		control:verify(HOSTS)
	end)

	ansible.it("creates a new cluster once both default directories are deleted, as in 0.7.0", function(control)
		local node = create(control)
		node:run(STOP .. "rm -r /var/lib/etcd /var/lib/etcd.state")
		control:play()
		node:run "test -d /var/lib/etcd/member/wal"

		node:run(STOP .. "rm -r /var/lib/etcd*")
		control:play "-e etcd_bootstrap_data_dir=/srv/etcd"
		node:run "test -d /srv/etcd/member/wal"
	end)
end)

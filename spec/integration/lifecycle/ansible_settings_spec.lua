-- The Ansible role's variables and tags, and clusters that it has not created itself.
-- SPDX-License-Identifier: MIT
local ansible = require "spec.integration.lifecycle.ansible"
local manual = require "spec.integration.lifecycle.manual"
local world = require "spec.integration.world"

local GUIDE = "guides/ansible.md"

local BY_HAND = [[
return { discover = static { "10.0.0.11" }, etcd = { token = "production", data_dir = "/srv/etcd" }, exec = { "etcd" } }
]]

-- The package is known only once a task with the role's tag has run, and the removal runs only on request.
local TAGGED = [[
- hosts: etcd
  become: true
  gather_facts: false
  pre_tasks:
    - { set_fact: { downloaded: etcd-bootstrap.deb }, tags: etcd }
  roles:
    - { role: etcd_bootstrap, etcd_bootstrap_package: "{{ downloaded }}", for_a_template: 1, tags: etcd,
        when: downloaded | length > 0 }
    - { role: etcd_bootstrap, etcd_bootstrap_remove: etcd1, tags: [never, remove] }
]]

describe("the Ansible role", function()
	ansible.it("runs from a checkout, with the guide's settings, and moves the data and the CA", function(control)
		local hosts, node = { "etcd1", "etcd2" }, control.node
		control:use_checkout()
		control:launch(table.unpack(hosts))
		control:inventory(hosts)
		world.write(control.dir .. "/settings.yml", manual.block(GUIDE, "etcd_bootstrap_etcd_settings"))
		local function play(arguments, status) return control:play("-e @settings.yml " .. (arguments or ""), status) end

		control:refused("-e etcd_bootstrap_data_dir=/home/etcd", "the service's sandbox")
		control:refused("-e etcd_bootstrap_etcd_settings=text", "Validation of arguments failed")
		assert.matches("has no backups[^\n]*\n}\n[^T]*PLAY RECAP", play())
		control:verify(hosts)
		assert.matches("ETCD_QUOTA_BACKEND_BYTES=8589934592", node.etcd1:run "cat /proc/$(pidof etcd)/environ")
		node.etcd1:run "test -d /srv/etcd/member && systemctl show -P RequiresMountsFor etcd-bootstrap | grep /srv/etcd"
		assert.matches("etcd_bootstrap_quorum 1", world.succeed("curl", "-sf", "http://10.0.0.11:2382/metrics"))
		control:refused("", "the data directory from /srv/etcd to /var/lib/etcd")

		node.etcd2:run "systemctl stop etcd-bootstrap; mv /srv/etcd /srv/new"
		node.etcd1:run "systemctl stop etcd-bootstrap"
		control:refused("-e etcd_bootstrap_data_dir=/srv/wrong --limit etcd2", "from /srv/etcd to /srv/wrong")
		world.succeed("mkdir", control.dir .. "/host_vars")
		world.write(control.dir .. "/host_vars/etcd2.yml", "etcd_bootstrap_data_dir: /srv/new/\n")
		world.succeed("sh", "-ec", [[cd "$0"; mv settings.yml group_vars/all.yml; echo {} >settings.yml]], control.dir)
		play()
		control:verify(hosts)

		control.vars.etcd_bootstrap_cert_names, control.vars.etcd_bootstrap_metrics_listen = { "lb" }, "0.0.0.0:2383"
		local certificates = control:tls_files(hosts)
		assert.same({}, control:stopped_by(hosts, function()
			assert.matches("Read the state", play "--tags etcd_bootstrap_membership --skip-tags etcd_bootstrap_update")
			assert.same(certificates, control:tls_files(hosts))
			assert.matches("The service would restart", play "--skip-tags etcd_bootstrap_update")
			assert.not_same(certificates, control:tls_files(hosts))
		end))

		local function prepare(text)
			world.succeed("env", "-C", control.dir .. "/pki", "PATH=/usr/bin:" .. world.binary:match "^(.*)/",
				"sh", "-ec", manual.block(GUIDE, text))
		end
		prepare "cert ca new"
		assert.same(hosts, control:stopped_by(hosts, play))
		prepare "mkdir new/old"
		control.vars.etcd_bootstrap_cert_names = nil
		assert.same({}, control:stopped_by(hosts, play))
		control:verify(hosts)
		assert.matches("DNS:lb", node.etcd1:run "openssl x509 -in /etc/etcd/pki/node.crt -noout -text")
		prepare "cp new/ca.crt"
		assert.same(hosts, control:stopped_by(hosts, play))
		control:verify(hosts)
	end)

	ansible.it("takes over a node only with its data directory and scheme, and keeps its policy", function(control)
		control:launch "etcd1"
		control:inventory { "etcd1" }
		local node = control.node.etcd1
		node:run("apt-get update\n" .. manual.DEB .. manual.save("/etc/etcd-bootstrap.lua", BY_HAND)
			.. manual.save("/etc/etcd/nodes.json", '["10.0.0.11"]\n') .. [[install -d -o etcd -m 0700 /srv/etcd /srv/etcd.state
			systemctl start etcd-bootstrap; etcdctl put kept yes]])
		world.succeed(world.binary, "cert", "ca", control.dir .. "/pki")

		control:refused("--check", "directory from /srv/etcd to /var/lib/etcd, and the client URL from http on port 2379")
		control:refused("-e etcd_bootstrap_data_dir=/srv/etcd", "change the client URL from http on port 2379 to https")
		node:run "systemctl stop etcd-bootstrap"
		control:refused("", "change the data directory from /srv/etcd to /var/lib/etcd%.")
		node:run "systemctl start etcd-bootstrap"

		world.write(control.dir .. "/own.lua.j2", (BY_HAND:gsub('"10.0.0.11"', 'file = "/etc/etcd/nodes.json"')))
		assert.matches("has no backups", control:play "-e etcd_bootstrap_template=own.lua.j2")
		assert.equal(BY_HAND, node:run "cat /etc/etcd-bootstrap.lua.~1~")
		world.invariant(assert.equal, "yes\n", node:run "etcdctl get kept --print-value-only")
	end)

	ansible.it("shares a cluster with the role of 0.7.0", function(control)
		control:launch "etcd1"
		control:inventory { "etcd1" }
		control.vars.etcd_bootstrap_package = control.dir .. "/etcd-bootstrap.deb"
		world.succeed("sh", "-ec", 'git archive --prefix old/ 2cd1d6fc:examples/ansible | tar -x -C "$0"', control.dir)
		local function play(playbook)
			control.playbook = playbook
			return control:play()
		end
		play "old/site.yml"
		assert.same({}, control:stopped_by({ "etcd1" }, function()
			ansible.assert_unchanged(play "site.yml")
			control:reissue("10.0.0.11", "node", 40 * 86400)
			play "site.yml"
			ansible.assert_unchanged(play "old/site.yml")
		end))
		control:verify { "etcd1" }

		world.succeed("sh", "-ec", [[cd "$0"; own=collections/ansible_collections/example/etcd; mkdir -p $own; cp -r roles $own
			sed 's/- etcd_bootstrap$/- example.etcd.etcd_bootstrap/' site.yml >collected.yml]], control.dir)
		assert.matches("example.etcd.etcd_bootstrap : Read the status", play "collected.yml", 1, true)

		world.write(control.dir .. "/tagged.yml", TAGGED)
		control.playbook = "tagged.yml"
		for arguments, runs in pairs { [""] = 1, ["--tags other"] = 0, ["--skip-tags always"] = 1, ["--tags etcd"] = 1 } do
			local output = control:play("--check " .. arguments)
			assert.equal(runs, select(2, output:gsub("Read the state of the host", "")), arguments)
		end

		world.write(control.dir .. "/own.lua.j2", (world.read(control.dir .. "/old/roles/etcd_bootstrap/templates/default.lua.j2")
			:gsub("data_dir =", "peer_port = 12380, %0")))
		control.vars.etcd_bootstrap_template = "own.lua.j2"
		play "site.yml"
		assert.matches(":12380", control.node.etcd1:run "cat /proc/$(pidof etcd)/environ")

		world.write(control.dir .. "/own.lua.j2", (world.read(control.dir .. "/own.lua.j2"):gsub('scheme = "https", p', 'scheme = "http", p')))
		control:refused("", "change the client URL from https on port 2379 to http on port 2379")
	end)
end)

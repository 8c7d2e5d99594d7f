-- The Ansible role on bare hosts. ansible_events.lua has the changes to a running cluster.
-- SPDX-License-Identifier: MIT
local ansible = require "spec.integration.lifecycle.ansible"
local fs = require "core.fs"
local world = require "spec.integration.world"

describe("the Ansible role", function()
	ansible.it("turns three bare hosts into a cluster, and then changes nothing", function(control)
		local hosts, node = { "etcd1", "etcd2", "etcd3" }, control.node
		control:launch(table.unpack(hosts))
		node.etcd3:run((world.read "docs/guides/production.md":match "`(useradd .-)`":gsub("379", "321")))
		for _, name in ipairs(hosts) do node[name]:run "install -d -m 0777 /srv/backups" end
		control.vars.etcd_bootstrap_backup_directory = "/srv/backups"
		control.vars.etcd_bootstrap_token = [[é"]\]]

		assert.matches("changed=[1-9]", control:play "--check")
		assert.matches("a new cluster needs all hosts", control:play("--limit etcd1", 2))
		assert.matches("is not an address of this host", control:play("-e etcd_bootstrap_address=10.0.0.11", 2))
		assert.is_nil(fs.stat(control.dir .. "/pki"))
		node.etcd1:run "! getent passwd etcd && test ! -e /etc/etcd"

		assert.not_matches("has no backups", control:play())
		control:verify(hosts)
		local ca_key = world.read(control.dir .. "/pki/ca.key"):match "\n.-\n(.-)\n"
		for name, uid in pairs { etcd1 = "379\n", etcd2 = "379\n", etcd3 = "321\n" } do
			assert.equal(uid, node[name]:run "id -u etcd")
			assert.equal("enabled\n", node[name]:run "systemctl is-enabled etcd-bootstrap")
			assert.equal("root etcd 640\n", node[name]:run "stat -c '%U %G %a' /etc/etcd/pki/node.key")
			assert.not_matches("Starting etcd.service", node[name]:journal(), 1, true)
			assert.equal("", node[name]:run(("grep -rlF %q /etc /home /root /tmp /var/lib/etcd* || true"):format(ca_key)))
		end
		world.await_match("%.db", function()
			return node.etcd1:run "ls /srv/backups" .. node.etcd2:run "ls /srv/backups" .. node.etcd3:run "ls /srv/backups"
		end)

		assert.same({}, control:stopped_by(hosts, function()
			ansible.assert_unchanged(control:play())
			ansible.assert_unchanged(control:play "--check --limit etcd1")
			assert.matches("The service would restart", control:play "--check --limit etcd1 -e etcd_bootstrap_token=other")
			assert.matches("etcd1 keeps its TLS files", control:play "-e etcd_bootstrap_pki=$PWD/lost")
			assert.is_nil(fs.stat(control.dir .. "/lost/ca.key"))
			assert.matches("a host that stays", control:play("-e etcd_bootstrap_remove=etcd1,etcd2,etcd3", 2))
			assert.matches("To remove etcd3, include it", control:play("-e etcd_bootstrap_remove=etcd3 --limit etcd1", 2))
			assert.matches("ectd3 is neither", control:play("-e etcd_bootstrap_remove=ectd3", 2))

			control:inventory { "etcd1", "etcd2" }
			assert.matches("10.0.0.13 is still a member", control:play("-e etcd_bootstrap_remove=10.0.0.13", 2))
			control:inventory(hosts)
			node.etcd2:run "echo damaged >/etc/etcd/nodes.json"
			assert.matches("Cannot read /etc/etcd/nodes.json on etcd2", control:play("", 2))
			node.etcd2:run "rm /etc/etcd/nodes.json"
			control:play()

			local output = control:play("--limit etcd1 -e etcd_bootstrap_key=pki/client.key", 2)
			assert.matches("\nfatal: [^\n]*does not match", output)
			assert.not_matches("\nfatal: [^\n]*\"cmd\"", output)
			assert.equal(world.read(control.dir .. "/pki/10.0.0.11.key"), node.etcd1:run "cat /etc/etcd/pki/node.key")
		end))
		control:verify(hosts)
	end)

	ansible.it("manages fewer than three hosts, with the user's certificates and template", function(control)
		local hosts, pki = { "etcd1", "etcd2" }, control.dir .. "/pki"
		world.succeed("sh", "-ec", [["$0" cert ca "$1"; "$0" cert client client "$1"
			"$0" cert node own 10.0.0.11 10.0.0.12 "$1"; rm "$1/ca.key"]], world.binary, pki)
		control.vars.etcd_bootstrap_create_certificates = false
		control.vars.etcd_bootstrap_package = "etcd-bootstrap.deb"
		control.vars.etcd_bootstrap_cert, control.vars.etcd_bootstrap_key = "pki/own.crt", "pki/own.key"
		control:launch(table.unpack(hosts))
		control:inventory { "etcd1" }
		control:template ""
		control:play()
		control:verify { "etcd1" }

		control:inventory { "etcd2" }
		assert.matches("would create an empty one", control:play("", 2))
		control:inventory(hosts)
		control.node.etcd1:run "systemctl stop etcd-bootstrap"
		assert.matches("nothing can be removed", control:play("-e etcd_bootstrap_remove=etcd1", 2))
		-- The mark of an earlier removal does not keep a stopped cluster from starting.
		control.node.etcd1:run [[echo '["10.0.0.11", {"address": "10.0.0.19", "state": "dead"}]' >/etc/etcd/nodes.json]]
		control:play "--limit etcd1"
		control:verify { "etcd1" }
		control.node.etcd2:run [[mkdir /etc/etcd; echo '["10.0.0.12"]' >/etc/etcd/nodes.json]]
		assert.matches("belong to different clusters", control:play("", 2))
		control.node.etcd2:run "rm -r /etc/etcd"
		control:template 'ETCD_SNAPSHOT_COUNT = "5000",'
		assert.same({ "etcd1" }, control:stopped_by({ "etcd1" }, function() control:play() end))
		control:verify(hosts)

		control:template "{{1,2},{3}}"
		assert.matches("Cannot render the template own.lua.j2: line %d+: unexpected '}'", control:play("", 2))
		control:template 'ETCD_QUOTA_BACKEND_BYTES = "8192",' -- the supervisor keeps the previous quota
		assert.same({ "etcd1" }, control:stopped_by(hosts, function()
			assert.matches("started without these changes: [^\n]*ETCD_QUOTA_BACKEND_BYTES", control:play("", 2))
		end))
		control:verify(hosts)
	end)
end)

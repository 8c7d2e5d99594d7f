-- The user data of the cloud templates, run by cloud-init, and the migration guide. AWS is moto.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local lifecycle = require "spec.integration.lifecycle.lifecycle"
local manual = require "spec.integration.lifecycle.manual"
local on_aws = require "spec.integration.lifecycle.on_aws"
local release = require "spec.release.release"
local terraform = require "spec.integration.terraform"
local world = require "spec.integration.world"

local CFN_SIGNAL = manual.save("/usr/bin/cfn-signal", '#!/bin/sh\nlogger "cfn-signal $*."\n') .. "chmod +x /usr/bin/cfn-signal\n"

local function check_token(node, token)
	assert.equal(token or "etcd-cluster", node:await '"initial%-cluster%-token":"([^"]*)%-%x+"')
end

describe("a cluster boots and reboots from", function()
	lifecycle.it("examples/cloud-init.yaml", {
		image = manual.ETCD, events = lifecycle.REBOOT, check = check_token,
		prepare = function(node)
			local deb = release.deb(release.host_arch)
			node:seed((world.read "examples/cloud-init.yaml":gsub("url=%S+", "url=file:///mnt/dist/" .. deb:match "[^/]+$")
				:gsub("sha256=%S+", "sha256=" .. world.succeed("sha256sum", deb):match "%x+")))
		end,
	})
end)

local function stack(path, image, token)
	return on_aws(function(_, c)
		return c.moto:stack("etcd", world.read(path),
			{ Image = "ami-12c6146b", Vpc = c.moto.vpc, Subnets = c.moto.subnet, Token = token }).Group
	end, {
		image = image .. CFN_SIGNAL,
		check = function(node)
			assert.equal("--exit-code 0 --stack etcd --resource Group --region eu-west-1", node:await "cfn%-signal ([^\n]*)%.")
			check_token(node, token)
		end,
	})
end

cloud.describe("a cluster on AWS boots and reboots from", function(it)
	for _, path in ipairs { "examples/cloudformation.yaml", "examples/cloudformation-supervised.yaml" } do
		it(path .. " with the deb", stack(path, manual.DEB))
		it(path .. " with the tarball and a token", stack(path, manual.TARBALL, "Prod_1.eu-west"))
	end

	it("examples/cloudformation.yaml with Debian's unit left enabled",
		stack("examples/cloudformation.yaml", manual.DEB .. "systemctl unmask etcd; systemctl enable etcd\n"))

	it("examples/terraform with a token and other etcd settings", on_aws(function(w, c)
		if terraform.missing then pending(terraform.missing) end
		return terraform.apply(w, c, { token = "Prod_1.eu-west", extra_policy = 'etcd = { data_dir = "/var/lib/etcd" },' })
			.autoscaling_group.value
	end, { check = function(node) check_token(node, "Prod_1.eu-west") end }))
end)

-- Starts etcd as root, with the variables that sky-uk's tool writes.
local OLD_ETCD = [[
#!/bin/sh -a
ETCD_NAME=$(hostname) ETCD_DATA_DIR=/var/lib/etcd ETCD_INITIAL_CLUSTER_STATE=new ETCD_INITIAL_CLUSTER=%s
url=http://$(hostname -I | cut -d ' ' -f 1)
ETCD_INITIAL_ADVERTISE_PEER_URLS=$url:2380 ETCD_LISTEN_PEER_URLS=$url:2380
ETCD_ADVERTISE_CLIENT_URLS=$url:2379 ETCD_LISTEN_CLIENT_URLS=$url:2379,http://127.0.0.1:2379
exec etcd
]]

local MIGRATION = "guides/migration.md"

-- Returns the guide's file of settings, for the command in a tool's section with some further flags.
local function settings_for(policy, more)
	local flags = manual.block(MIGRATION, "run " .. policy):match " (%-%- [^\n]*)"
	return (manual.file(MIGRATION, "/etc/etcd-bootstrap.env"):gsub("POLICY=%S+", "POLICY=" .. policy)
		:gsub('FLAGS=%b""', ('FLAGS="%s %s"'):format(flags, more or "")))
end

-- Returns a test that starts a cluster with the script `manager.old`, and then switches each node as the guide says.
local function migration(manager, settings)
	local deployment = { image = manager.image, events = { "reboot_all", "lost_disk" } }
	function deployment.check(node)
		node:await "ready to serve client requests"
		local output = node:run("export $(systemctl show-environment | grep ^AWS_)\n" .. settings
			.. manual.block(MIGRATION, " plan ") .. manager.switch)
		assert.matches("start: etcd is already running on this node", output)
		node:await '"member%-initialized":true'
	end
	return on_aws(function(_, c)
		local group, members = c:group("etcd", { desired = 3 })[1].group, {}
		for i, one in ipairs(c.moto:members(group)) do members[i] = ("%s=http://%s:2380"):format(one.id, one.address) end
		deployment.setup = manual.save("/opt/old-etcd", OLD_ETCD:format(table.concat(members, ",")))
			.. "chmod +x /opt/old-etcd\n" .. manager.old
		return group
	end, deployment)
end

cloud.describe("the migration guide takes over a cluster on AWS under", function(it)
	local unit, job = "/etc/systemd/system/etcd.service", "/etc/init/etcd.conf"
	local systemd = {
		old = "systemctl unmask etcd\n" .. manual.save(unit, "[Service]\nExecStart=/opt/old-etcd\n")
			.. "systemctl daemon-reload; systemctl start etcd",
		switch = manual.block(MIGRATION, "systemctl stop"),
	}
	local upstart = {
		image = manual.UPSTART, old = manual.save(job, "exec /opt/old-etcd\n") .. "initctl start etcd",
		switch = manual.file("guides/systemd-and-upstart.md", job) .. manual.block(MIGRATION, "initctl stop"),
	}

	it("systemd, from sky-uk's tool", migration(systemd, manual.file(MIGRATION, "/etc/etcd-bootstrap.env")))

	it("systemd, from etcd-aws-cluster without -o",
		migration(systemd, (settings_for "etcd-aws-cluster.lua":gsub("%-o %S+ ", ""))))

	it("systemd, from etcd-discovery",
		migration(systemd, settings_for("etcd-discovery.lua", "-private-addresses -private-hostnames=false")))

	it("upstart, from etcd-aws-cluster", migration(upstart, settings_for "etcd-aws-cluster.lua"))
end)

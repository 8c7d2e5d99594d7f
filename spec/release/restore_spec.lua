-- Each package restores a backup of real etcd with its own etcdutl.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local json = require "core.json"
local release = require "spec.release.release"
local world = require "spec.integration.world"

-- Extracts a package. Returns a function that runs its binary on node a, through a symlink, with only that link,
-- etcd, chown and rm on PATH.
local function install(w, format, version)
	local etcd, missing = cluster.binary(version)
	etcd = release.run { "sh", "-c", 'command -v "$0"', etcd or busted.pending(missing) }:match "[^\n]+"
	local prefix, path = release.extract(format, release.host_arch, w.root .. "/another root"), w.root .. "/path"
	assert(fs.mkdir(path))
	release.run { "ln", "-s", prefix .. "/bin/etcd-bootstrap", "/bin/chown", "/bin/rm", path }
	release.run { "ln", "-s", etcd, path .. "/etcd" }
	w.policy.exec = ('{ %q, "--logger=zap" }'):format(etcd)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
	local wrap = { "sh", "-c", 'PATH=$0; shift; exec etcd-bootstrap "$@"', path }
	return function(status, command, ...)
		local run = w:beside("a", command, { wrap = wrap, ... })
		assert.equal(status, run:exit(60), run:log())
		assert.not_matches("requires etcdutl", run:log())
		return run:stdout()
	end
end

local function assert_restores(w, command)
	w:founded "a"
	w:must_put("a", "k", "saved")
	command(0, "backup")
	command(0, "check")
	command(0, "backup", "--verify", "latest", "--replay")
	w:kill "a"
	w:wipe "a"
	command(0, "restore", "latest")
	w:boot "a"
	w:converge "a"
	w:must_get("a", "k", "saved")
	w:must_put("a", "k", "new")
	assert.is_true(tonumber(cluster.status(w:client "a").header.revision) > 1000000000)
end

describe("the packaged etcdutl", function()
	for _, case in ipairs { { "deb", "3.4" }, { "rpm", "3.5" }, { "tarball", "3.6" }, { "deb", "3.7" } } do
		world.it(("of the %s restores a backup of etcd %s"):format(table.unpack(case)), function(w)
			assert_restores(w, install(w, table.unpack(case)))
		end)
	end

	world.it("restores a backup that is too new for the etcdutl on PATH", function(w)
		local command = install(w, "tarball", "3.7")
		local outdated = '#!/bin/sh\n[ "$1" = version ] && echo etcdutl version: 3.6.0\n'
		assert(fs.write(w.root .. "/path/etcdutl", outdated, { mode = "0755" }))
		assert_restores(w, command)
	end)

	world.it("for arm64 restores a backup under qemu", function(w)
		local command = install(w, "tarball", "3.7")
		local program = release.extract("tarball", "aarch64", w.root .. "/arm64") .. "/libexec/etcd-bootstrap/etcdutl"
		local wrapper = ('#!/bin/sh\nexec /usr/bin/qemu-aarch64-static %q "$@"\n'):format(program)
		assert(fs.write(w.root .. "/another root/usr/libexec/etcd-bootstrap/etcdutl", wrapper, { mode = "0755" }))
		assert_restores(w, command)
	end)

	world.it("is named in the commands that diagnose prints after a loss of quorum", function(w)
		local command = install(w, "tarball", "3.6")
		w:founded "a b"
		w:kill "b"
		w:list { "a", { "b", state = "dead" } }
		world.wait(function() return not w:health "a" end, 30, "a has no leader")
		local commands = json.decode(command(3, "diagnose", "--json")).restore.machines[1].commands
		assert.matches("^'/.*/another root/usr/libexec/etcd%-bootstrap/etcdutl' snapshot restore ", commands[3])
	end)
end)

-- What the image's entrypoint executes. It runs in a small root, with a stand-in for etcd-bootstrap.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local STAND_IN = [[
#!/bin/sh
echo "$@" $(env | grep -E '^(ETCD|VSPHERE)_' | sort) | sed 's,/usr/[^ ]*/,,'
case $* in run*exec=etcd*) : >/var/run/etcd-bootstrap.conf ;; esac
]]

local CONTAINER = [[
cp tools/packaging/entrypoint "$0"; cd "$0"
mkdir -p usr proc dev run/secrets var volume; ln -s usr/bin usr/lib usr/lib64 .; ln -s ../run var/run
for dir in usr proc dev; do mount --rbind /$dir $dir; done
[ -z "$MOUNT" ] || mount --bind volume ".$MOUNT"
chroot . env -i PATH=/stub:/usr/bin ETCD_BOOTSTRAP_FLAGS="$FLAGS" VMWARE_CREDENTIALS="$LOGIN" /entrypoint "$@" 2>&1 | cat
]]

describe("the image's entrypoint", function()
	local root
	before_each(function() root = scratch.new() end)
	after_each(function() root:remove() end)

	local function start(env, ...)
		if proc.run { "unshare", "--mount", "true", timeout = 30 }.status ~= 0 then pending "no rights to unshare" end
		root:write("stub/etcd-bootstrap", STAND_IN, "0755")
		local result = proc.run { env = env, timeout = 60, "unshare", "--mount", "sh", "-ec", CONTAINER, root.dir, ... }
		assert.equal("", result.stderr)
		return result.stdout
	end

	local function with_etcd(rest)
		return ("run sky-uk.lua --set exec=etcd -- %s\nfinish sky-uk.lua --set exec=etcd -- %s\n"):format(rest, rest)
	end

	for _, flags in ipairs { "-cloud aws -domain-name etcd-one", "aws -r noop", "-vmware-password -oh -vmware-role *" } do
		it("executes etcd for " .. flags, function()
			assert.equal(with_etcd(flags), start { FLAGS = flags, MOUNT = "/run/secrets" })
		end)
	end

	for _, flag in ipairs { "-o f", "-o=f", "-of", "--o f", "-Xo f", "-output-file f", "--output-file=f" } do
		it("only writes the file for " .. flag, function()
			assert.equal("run sky-uk.lua -- aws " .. flag .. "\n", start { FLAGS = "aws " .. flag })
		end)
	end

	for _, mount in ipairs { "/run", "/var/run" } do
		it("only writes the file if a directory is mounted at " .. mount, function()
			assert.equal("run sky-uk.lua -- aws\n", start { FLAGS = "aws", MOUNT = mount })
		end)
	end

	it("passes etcd's flags on as variables", function()
		assert.equal(with_etcd "aws ETCD_DATA_DIR=/a $b ETCD_NAME=x=y ETCD_PRE_VOTE=true",
			start({ FLAGS = "aws" }, "--data-dir", "/a $b", "--pre-vote", "-name=x=y"))
	end)

	it("warns of each flag that etcd does not know, and continues", function()
		assert.equal(0, proc.run { "sh", "-ec", 'install -D "$(command -v etcd)" "$0/stub/etcd"', root.dir, timeout = 30 }.status)
		local warning = "entrypoint: warning: etcd has no flag %s and will ignore it; check the container's arguments\n"
		assert.equal(warning:format "--data-dri" .. warning:format "-nmae"
			.. with_etcd "aws ETCD_DATA_DRI=/a ETCD_NAME=b ETCD_NMAE=c ETCD_PRE_VOTE=true",
			start({ FLAGS = "aws" }, "--data-dri", "/a", "--pre-vote", "--name=b", "-nmae=c"))
	end)

	it("refuses an argument that is no flag", function()
		assert.matches('^entrypoint: expected a flag.*"b"\n$', start({ FLAGS = "aws" }, "--name=a", "b"))
	end)

	it("passes the vSphere password in the environment", function()
		root:write("login", "VMWARE_USERNAME=u\nVMWARE_PASSWORD=p\n")
		assert.equal(with_etcd "vmware -vmware-username u VSPHERE_PASSWORD=p", start { FLAGS = "vmware", LOGIN = "/login" })
	end)

	it("prefers a command to the flags", function()
		assert.equal("status ETCD_BOOTSTRAP_FLAGS=aws\n", start({ FLAGS = "aws" }, "status"))
	end)

	it("supervises by default", function()
		assert.matches("^supervise /etc/etcd%-bootstrap%.lua", start {})
	end)
end)
